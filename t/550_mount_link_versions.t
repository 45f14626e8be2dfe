#!/usr/bin/perl
# Shows that a version matches only the file that it was read from, also if a hard link takes the
# key's place or leaves it. Each case first writes to two files until their stored versions are equal.
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(free_ports run_command);
use Cairn::Mount qw(write_bytes xattr);
use IO::Handle;
use JSON::PP qw(decode_json);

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
sub inodes { return grep { /^\.cairn-links\/\w+$/ } split /\n/, cairn('ls', '-R', '.cairn-links/') }

# Makes a file with hard links, and returns the key of its inode.
sub make_linked {
    my ($name) = @_;
    my %known = map { $_ => 1 } inodes();
    sh("printf linked >$name && ln $name $name.2");
    return (grep { !$known{$_} } inodes())[0];
}

# Keys in one partition get equal versions from one transaction. Otherwise the lower one catches up.
sub level {
    my @keys = @_;
    txn(join '', map { "put $_ level\n" } @keys);
    my @versions = map { version($_) } @keys;
    for (1 .. 1000) {
        return if $versions[0] == $versions[1];
        my $lower = $versions[0] < $versions[1] ? 0 : 1;
        $versions[$lower] = cairn('put', $keys[$lower], 'level');
    }
    die "@keys do not reach one version";
}

sub refuses {
    my ($case, $key, $version) = @_;
    my $before = version($key);
    my @if     = ('--if-version', $version);
    is(txn("if $key version $version\nput moved 1\n"), 'exit 4', "$case: a transaction's condition fails");
    is(cairn('put', $key, 'stale', @if), 'exit 4', "$case: so does a put");
    is(cairn('put', $key, @if, { input => $large }), 'exit 4', "$case: a large put");
    is(cairn('del', $key, @if), 'exit 4', "$case: a delete");
    is(version($key), $before, "$case: the file is unchanged");
}

my $inode = make_linked('a');
cairn('put', 'plain', 'old');
level('plain', $inode);
my $version = version('plain');
sh('mv a.2 plain');
is(version($inode), $version, 'a link has replaced a key of the same version');
refuses('plain key, then link', 'plain', $version);

my ($first, $second) = map { make_linked($_) } qw(b c);
level($first, $second);
$version = version('b');
sh('mv c.2 b');
is(version($first), version($second), 'a link has replaced a link to an inode of the same version');
refuses('link, then other link', 'b', $version);

# The link must be in another partition than its inode, so that a later put can get the same version.
$inode = make_linked('d');
my ($key) = grep { !decode_json(txn("put $_ 1\nput $inode 1\n"))->{version} } map { "e$_" } 1 .. 4;
for (1 .. 10) {    # a log entry that is not a put makes the key skip a version
    level($key, $inode);
    cairn('put', $inode, 'ahead') for 1 .. 12;
    sh("ln -f d $key");
    $version = version($key);
    cairn('del', $key);
    my $stored = version($inode);
    1 while cairn('put', $key, 'plain') < $stored;
    last if version($key) == $stored;
}
is(version($key), version($inode), 'a key has replaced a link to an inode of the same version');
refuses('link, then plain key', $key, $version);

# The current version still matches, whichever way it was obtained.
make_linked('f');
$version = version('f');
is(version('f.2'), $version, 'all links show one version');
cmp_ok($version, '<', 2**53, 'which is exact as a double');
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
my (undef, $events) = run_command([ 'sh', '-c', "curl -sN 'http://$http/v1/watch?key=g&initial=1' --max-time 1" ]);
my $modified = decode_json(cairn(qw(-o json get g)))->{modified_at};
like($events, qr/"version":$version,.*"modified_at":"\Q$modified"/, 'a watch lists the time of the last write');

# A descriptor writes through a link, and then a plain file with a lower version takes the name.
write_bytes("$root/log", 'one');
open my $log, '>>', "$root/log" or die "log: $!";
link $other->path('log'), $other->path('log.2') or die "link: $!";
syswrite $log, 'two';
ok($log->sync && close $log, 'a descriptor writes to a file that another host has linked');
cairn('del', 'log');
write_bytes($other->path('log'), 'a longer successor');
is_deeply([ map { -s "$root/$_" } qw(log log.2) ], [ 18, 6 ], 'and its host sees the next file of that name');

done_testing;
