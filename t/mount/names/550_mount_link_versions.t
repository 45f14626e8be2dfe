#!/usr/bin/perl
# Shows that all interfaces report one version for a file with hard links, and accept it as a
# condition. The mount's simulator covers links that replace a file of the same version.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(free_ports run_command);
use Cairn::Mount qw(write_bytes xattr);
use IO::Handle;
use Cairn::Json qw(decode_json);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $http    = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(nodes => 1, args => [ qw(--partitions 16 --http), $http ]);
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $root  = $mount->root;
my $large = 'x' x (9 << 20);

sub cairn { my ($exit, $out, $err) = $cluster->cairn(@_); return $exit ? "exit $exit" : $out =~ s/\n\z//r }
sub txn { return cairn('-o', 'json', 'txn', { input => $_[0] }) }
sub version { return (cairn('get', $_[0], '--meta') =~ /version\s+(\d+)/)[0] }
sub sh { my ($exit, $out, $err) = run_command([ 'sh', '-c', "cd $root && $_[0]" ]); die $err if $exit }
sub make_linked { sh("printf linked >$_[0] && ln $_[0] $_[0].2") }

# The current version matches, whichever way it was obtained.
make_linked('f');
my $version = version('f');
is(version('f.2'), $version, 'all links show one version');
is(version((grep { /^\.cairn-links\/\w+$/ } split /\n/, cairn('ls', '-R', '.cairn-links/'))[0]), $version,
    "which is the inode's");
is(xattr($other->path('f'), 'user.cairn.version'), $version, 'the mount shows it too');
$version = cairn('put', 'f', 'new', '--if-version', $version);
is(version('f.2'), $version, 'a put returns the new one');
$version = cairn('put', 'f', '--if-version', $version, { input => $large });
is(version('f.2'), $version, 'so does a large put');
$version = decode_json(txn("if f version $version\nput f small\n"))->{version};
is(version('f.2'), $version, 'and a transaction');
is(cairn('del', 'f', '--if-version', $version), 1, 'a delete accepts it');

# The log, a refusal and a watch's listing describe the file, not the link's own record.
make_linked('g');
cairn(qw(history keep g --for 1h));
$version = cairn('put', 'g', 'newer');
is(decode_json(cairn(qw(-o jsonl log g --limit 1)))->{version}, $version, 'the log shows the version of a write');
for my $case ([ 'PUT', 'If-None-Match: *' ], [ 'PUT', 'If-Match: "1"' ], [ 'DELETE', 'If-Match: "1"' ]) {
    my (undef, $head) = run_command([ qw(curl -si -X), $case->[0], '-H', $case->[1], "http://$http/v1/kv/g" ]);
    like($head, qr/^HTTP\S+ 412 .*^etag: "$version"/msi, "412 for @$case has the current version");
}
my $curl = open my $watch, '-|', qw(curl -sN --max-time 60), "http://$http/v1/watch?key=g&initial=1" or die "curl: $!";
my $events = do { local $/ = '"kind":"ready"'; readline $watch };
kill 'TERM', $curl;
close $watch;
my $modified = decode_json(cairn(qw(-o json get g)))->{modified_at};
like($events, qr/"version":$version,.*"modified_at":"\Q$modified"/, 'a watch lists the time of the last write');

# A descriptor writes through a link, and then a plain file with a lower version takes the name.
write_bytes("$root/log", 'one');
open my $log, '>>', "$root/log" or die "log: $!";
link $other->path('log'), $other->path('log.2') or die "link: $!";
syswrite $log, 'two';
ok($log->sync, 'a descriptor writes to a file that another host has linked');
is(xattr("$root/log", 'user.cairn.version'), version('log'), 'and its host shows the stored version');
close $log or die "close: $!";
cairn('del', 'log');
write_bytes($other->path('log'), 'a longer successor');
is_deeply([ map { -s "$root/$_" } qw(log log.2) ], [ 18, 6 ], 'and its host sees the next file of that name');

done_testing;
