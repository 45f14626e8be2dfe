#!/usr/bin/perl
# Shows `cairn sync`, which mirrors the keys below a prefix into a local directory. It covers file
# names (the same as on a mount), atomic replacement of files, files that other programs put there,
# symbolic links that point outside, hard links, outages, a killed process, and programs that use
# inotify.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Find qw(find);
use File::Temp qw(tempdir);
use POSIX ();
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until bin);
use Cairn::Short qw(try_cairn);

my $folder = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
$cluster->wait_settled;

my ($owner, $running) = ($$);
END { kill 'KILL', $running if $running && $$ == $owner }

sub start {
    my (@arguments) = @_;
    my $pid = fork // die;
    if ($pid == 0) {
        open STDOUT, '>>', "$folder/out" or die;
        open STDERR, '>>', "$folder/err" or die;
        exec bin('cairn'), '--endpoints', $cluster->endpoints, 'sync', @arguments or die;
    }
    return $running = $pid;
}

sub slurp { open my $in, '<:raw', $_[0] or return undef; local $/; return readline($in) // '' }

# Returns the mirror's files with their contents, and its directories with undef. The journal is
# left out.
sub tree {
    my ($root) = @_;
    my %found;
    find({ no_chdir => 1, wanted => sub {
        my $name = substr $File::Find::name, length $root;
        $found{$name} = -l $File::Find::name ? 'link' : -d _ ? undef : slurp($File::Find::name) if $name ne '' && $name !~ /\.cairn-sync/;
    } }, $root);
    return \%found;
}

sub becomes {
    my ($root, $expected, $name) = @_;
    my $until = time + 15;
    sleep 0.05 while time < $until && !eq_hash(tree($root), $expected);
    is_deeply(tree($root), $expected, $name);
}

# --- The initial copy

my $m = "$folder/m";
try_cairn('put', 'cfg/a', 'one');
try_cairn('put', 'cfg/d/b', 'two');
try_cairn('put', 'cfg/d', 'both');
try_cairn('put', 'cfg/x/../../out', 'dots');
try_cairn('put', 'cfg/link/passwd', 'evil');
try_cairn('put', 'cfg/mine', 'theirs');
try_cairn('put', 'other', 'no');
mkdir $m;
mkdir "$folder/outside";
symlink "$folder/outside", "$m/link";
open my $mine, '>', "$m/mine" or die;
print $mine 'mine';
close $mine;

is((try_cairn('sync', '--once', 'cfg', $m))[0], 0, 'once: ends when all is there');
my %expected = ('/a' => 'one', '/d' => undef, '/d/b' => 'two', '/d/%V' => 'both', '/link' => 'link', '/mine' => 'mine',
    '/x' => undef, '/x/%2E%2E' => undef, '/x/%2E%2E/%2E%2E' => undef, '/x/%2E%2E/%2E%2E/out' => 'dots');
is_deeply(tree($m), \%expected, 'names as in a mount; what others put there stays');
is_deeply([ glob "$folder/outside/*" ], [], 'no link leads out');

# --- Later changes

my $pid = start('cfg', $m, '--exec', 'echo "changed $CAIRN_CHANGES"');
try_cairn('put', 'cfg/a', 'new');
try_cairn('put', 'cfg/deep/er/key', 'x');
$expected{'/a'} = 'new';
@expected{qw(/deep /deep/er /deep/er/key)} = (undef, undef, 'x');
becomes($m, \%expected, 'changes come');
wait_until('the command', sub { (slurp("$folder/out") // '') =~ /changed \d/ });
try_cairn('del', 'cfg/deep/er/key', 'cfg/d/b', 'cfg/x/../../out');
delete @expected{ grep { m{^/(deep|x|d/)} } keys %expected };
$expected{'/d'} = 'both';
becomes($m, \%expected, 'folders go with their last key, and one that was a key is a file again');
isnt((try_cairn('sync', '--once', 'cfg', $m))[0], 0, 'two at once are refused');

# A reader sees the old or the new contents, never a partial file.
my $large = 'x' x 3_000_000;
my $reader = fork // die;
if ($reader == 0) {
    my $torn = 0;
    while (!-e "$folder/written" && getppid == $owner) {
        my $size = length(slurp("$m/a") // '');
        $torn++ if $size != 3 && $size != 3_000_000;
    }
    POSIX::_exit($torn ? 1 : 0);
}
for my $value (($large, 'new') x 3) {
    try_cairn('put', 'cfg/a', '-', { input => $value });
    wait_until('the file to change', sub { (-s "$m/a" // 0) == length $value });
}
mkdir "$folder/written" or die "written: $!";
waitpid $reader, 0;
is($?, 0, 'files appear whole');
becomes($m, \%expected, 'and the last one stays');

# --- Hard links, whose writes the watch does not report

my $links = join '', map {qq({"key":"$_","value":"one","link":"00000000000000aa"}\n)} qw(cfg/linked outside);
is((try_cairn('import', '-', { input => $links }))[0], 0, 'a file with a second name outside the prefix');
$expected{'/linked'} = 'one';
becomes($m, \%expected, 'it is mirrored');
for my $write ([ 'cfg/linked', 'two' ], [ 'outside', 'three' ]) {
    try_cairn('put', @$write);
    $expected{'/linked'} = $write->[1];
    becomes($m, \%expected, "and so is a write through $write->[0]");
}
like((try_cairn(qw(watch --initial --limit 1 --key cfg/linked)))[2], qr{cfg/linked is a hard link}, '`cairn watch` warns that it misses them');
try_cairn('del', 'cfg/linked');
try_cairn('put', 'outside', 'four');
delete $expected{'/linked'};
becomes($m, \%expected, 'the deleted link goes');

# --- An outage, and a killed process

$cluster->kill9($_) for $cluster->nodes;
wait_until('it says so', sub { (slurp("$folder/err") // '') =~ /cluster is unreachable/ });
is_deeply(tree($m), \%expected, 'without the cluster the last state stays');
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
try_cairn('put', 'cfg/after', 'y');
$expected{'/after'} = 'y';
becomes($m, \%expected, 'and it goes on');
kill 'KILL', $pid;
waitpid $pid, 0;
try_cairn('del', 'cfg/after');
try_cairn('put', 'cfg/a', 'last');
unlink "$m/d";
delete $expected{'/after'};
$expected{'/a'} = 'last';
$pid = start('cfg', $m);
becomes($m, \%expected, 'the next one removes and mends what has changed meanwhile');
kill 'TERM', $pid;
waitpid $pid, 0;
is($?, 0, 'SIGTERM ends it with exit 0');
$running = 0;

is((try_cairn('sync', '--once', '--take-over', 'cfg', $m))[0], 0, 'what is in the way is replaced if that is wanted');
is(slurp("$m/mine"), 'theirs', 'and only then');
is((try_cairn('sync', 'cfg', '/dev/null'))[0], 1, 'a file is no folder');

# --- Files and directories that change places between two runs

my $swapped = "$folder/swapped";
my $store   = sub {
    try_cairn(qw(del --prefix swap/));
    try_cairn(qw(import -), { input => join '', map { m{/$} ? qq({"key":"swap/$_","value":"","directory":true}\n) : qq({"key":"swap/$_","value":"x"}\n) } @_ });
    return join '', try_cairn(qw(sync --once swap/), $swapped, '--exec', 'echo reload');
};
$store->(qw(a b/ b/f c c/f d d/f e/f/g));
rmdir "$swapped/e/f" if unlink "$swapped/e/f/g";    # as a crash leaves it, before the journal is written
my @keys = qw(a/ a/f b c h/f);
is($store->(@keys), "0reload\n", 'a file has become a directory, and a directory a file');
is_deeply(tree($swapped), { '/a' => undef, '/a/f' => 'x', '/b' => 'x', '/c' => 'x', '/h' => undef, '/h/f' => 'x' },
    'nothing is left of the old ones');
is($store->(@keys), '0', 'the next run changes nothing');

done_testing;
