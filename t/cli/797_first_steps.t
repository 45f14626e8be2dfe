#!/usr/bin/perl
# What a newcomer meets first: plain `cairn` and its --help, `ls` without Cairn's own keys, `sync` meant
# as an upload, etcd's commands, and `dev up` with a mount that fails. Scripts keep their output and exit
# codes.
#
# Tier: short
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use List::Util qw(uniq);
use Test::More;
use Cairn::Cluster qw(bin free_ports run_command);
use Cairn::Mount qw(can_mount write_bytes);

my $cluster = Cairn::Cluster->new(standalone => 1);
my $temp    = tempdir(CLEANUP => 1);
$ENV{PATH}            = abs_path(bin('cairn')) =~ s{/cairn$}{:$ENV{PATH}}r;
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

# Both return the exit code and all that the command prints.
sub piped       { return join ' ', (run_command([ 'sh', '-c', "cd $temp; exec 2>&1; $_[0]" ], timeout => 180))[ 0, 1 ] }
sub on_terminal { return piped("script -qec '$_[0]' /dev/null") =~ s/\r//gr }

my $short = on_terminal('cairn');
like($short, qr/^2 usage: .*`cairn help` lists all/s, 'plain cairn names the full help');
is(scalar(() = $short =~ /^  \w+  /mg), 12, 'and shows a dozen commands');
ok($short =~ tr/\n// < 24 && $short !~ /^.{81}/m, 'on one screen');
my $help = piped('cairn help') =~ s/^0 //r;
is(piped('cairn'), "2 $help", 'a script gets all commands');
is(on_terminal('cairn help'), "0 $help", 'and so does `cairn help` on a terminal');

my $summary = piped('cairn --help');
like($summary, qr{^0 usage: .*^  cairn help COMMAND .*^  cairn help  .*docs/README\.md}ms, '--help leads to the rest');
cmp_ok($summary =~ tr/\n//, '<=', 50, 'in at most 50 lines');
unlike($summary =~ s/[\x80-\xbf]//gr, qr/^.{81}/m, 'of 80 columns');
is(on_terminal("cairn $_"), $summary, "$_ is the same on a terminal") for qw(--help -h);
my @commands = @{ decode_json(piped('cairn help -o json') =~ s/^0 //r)->{commands} };
my ($groups) = $summary =~ /^Commands:\n(.*?\n)\n/ms;
my @listed   = map {
    my (undef, $group, $words) = split /  +/;
    map {"$group: $_"} split ' ', $words;
} split /\n/, $groups =~ s/\n {3,}/ /gr;
is_deeply(\@listed, [ uniq map { "$_->{group}: " . $_->{name} =~ s/ .*//r } @commands ], 'it names each command in its group');
my $explained = piped(join ';', map {"cairn help $_"} uniq map {s/.*: //r} @listed);
is_deeply([ grep { $explained !~ /usage: cairn \[GLOBAL OPTIONS\] $_\s/ } map { $_->{name} } @commands ], [],
    'and the help of those words explains every command');
is_deeply([ grep { index($help, "\n  $_  ") < 0 } $summary =~ /^  (-.*?)  /mg ], [], 'its options are global ones');

like(piped('cairn snapshot save x.db'), qr/^2 .*did you mean backup\?/, "etcd's backup command");

piped("cairn put $_ x") for qw(.cairn-locks/0/ .cairn-xattrs/00000001/ .cairn-mine a/1 b);
my $all = "0 .cairn-locks/\n.cairn-mine\n.cairn-xattrs/\na/\nb\n";
is(on_terminal('cairn ls'), "0 .cairn-mine\na/\nb\n", "a terminal does not list Cairn's own directories");
is(on_terminal('cairn ls -R --limit 2'), "0 .cairn-mine\na/1\n", 'and they do not count toward the limit');
is(on_terminal('cairn ls -a'), $all, 'unless --all is given');
is(on_terminal('cairn ls .cairn-x'), "0 .cairn-xattrs/\n", 'or a prefix');
is(piped('cairn ls'), $all, 'a script gets them');

mkdir "$temp/$_" for qw(site a);
like(on_terminal('exec cairn sync --once ./site web/'), qr/^2 .*only downloads.*cairn import/, 'sync refuses an upload');
ok(!-e "$temp/web", 'and creates nothing');
like(piped('cairn sync --once ./site mirror'), qr/^0 cairn: warning: .*only downloads/, 'a script gets a warning');
like(piped('cairn sync --once site web'), qr/^0 cairn: warning: .*only downloads/, 'what may be a prefix gets a warning');
unlike(piped($_), qr/^[^0]|downloads/, "but not: $_")
    for 'cairn sync --once site site', 'cairn sync --once a copy', 'cairn sync --once -- ./site other';

SKIP: {
    skip 'needs /dev/fuse and root', 4 if !can_mount() || $> != 0;
    my ($port) = free_ports(1);
    chmod 0755, $temp;
    mkdir "$temp/.cairn";
    write_bytes("$temp/.cairn/mnt", '');    # a file is no mount point
    my $out = piped('cairn dev up --nodes 1 --mount --pg --port-base ' . (30000 + $port % 2000));
    like($out, qr/^1 .*mnt: not a directory.*^cairn: cairn-fuse exited/ms, 'dev up fails if the mount does');
    like($out, qr/^  postgres .* running/m, 'but starts PostgreSQL');
    like($out, qr/^  n1 .* running.*cairn dev down/ms, 'and says what runs, and how to stop it');
    like(piped('cairn dev destroy'), qr/^0 /, 'destroy');
}

done_testing;
