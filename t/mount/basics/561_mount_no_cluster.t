#!/usr/bin/perl
# Shows a mount with a directory of 3,000 files, and then without its cluster: calls that wait can be
# interrupted, they fail after the timeout with -o soft, and the mount works again when the cluster is back.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes names error_of);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(transcript);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s');
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $root = $mount->root;

# The output of a shell command in the mount, followed by "exit N" if it fails.
sub sh {
    my ($command) = @_;
    return transcript(['sh', '-c', "cd $root && $command"], timeout => 120);
}

is(write_bytes("$root/f", "newer\n"), 1, 'a file is stored');

# --- Big directories
{
    my $count = 3000;
    my ($status, $out, $err) = run_command(['sh', '-c', "cd $root && mkdir many && cd many && seq 1 $count | split -l 1 -a 4 -d - k"], timeout => 120);
    is($status, 0, "$count files made by split") or diag $err;
    is(sh('ls many | wc -l'), "$count\n", 'all are listed');
    my $start = time;
    is(sh('ls -l many | grep -c "^-"'), "$count\n", 'with attributes');
    timing_ok(time - $start, '<', 20, sprintf 'ls -l took %.2f s', time - $start);
    is(sh('rm -r many && ls -d many 2>/dev/null || echo gone'), "gone\n", 'rm -r of it');
}

# --- The cluster doesn't answer
{
    my $patient = Cairn::Mount->new(source => $cluster->endpoints);
    $cluster->pause($_) for $cluster->nodes;
    my $start = time;
    for my $command ("cat " . $patient->path('f'), "ls " . $patient->root, "echo x > " . $patient->path('f')) {
        my ($exit) = run_command(['timeout', '-k', '20', '-s', 'TERM', '0.3', 'sh', '-c', "exec $command"]);
        is($exit, 124, "'" . ($command =~ s/ .*//r) . "' that waits can be interrupted");
    }
    timing_ok(time - $start, '<', 10, sprintf 'at once (%.1f s)', time - $start);
    $cluster->resume($_) for $cluster->nodes;
    wait_until('the cluster to go on', sub { read_bytes($patient->path('f')) eq "newer\n" });
    is($patient->unmount, 0, 'umount');
}

# --- The cluster goes. The timeout outlasts a stall and an election.
my $hasty = Cairn::Mount->new(source => $cluster->endpoints, options => 'soft,timeout=6s');
wait_until('the mount to have read the file', sub { names($hasty->root) !~ /^error/ && read_bytes($hasty->path('f')) eq "newer\n" });
$cluster->kill9($_) for $cluster->nodes;
sleep 1;    # until its leases end, the mount rightly answers from its cache
my $start = time;
is(error_of(sub { open my $f, '<', $hasty->path('f') }), 'EIO', 'no cluster: EIO');
timing_ok(time - $start, '<', 10, sprintf 'within the timeout (%.1f s)', time - $start);
$start = time;
is(error_of(sub { opendir my $d, $hasty->root or return 0; my @all = readdir $d; @all > 0 }), 'EIO', 'for listings too');
timing_ok(time - $start, '<', 10, sprintf 'within the timeout (%.1f s)', time - $start);
my ($exit, undef, $err) = run_command([bin('cairn-fuse'), '-o', 'timeout=1s', $cluster->endpoints, tempdir(CLEANUP => 1)]);
is($exit, 5, 'a mount of an unreachable cluster: exit 5') or diag $err;
like($err, qr/^cairn-fuse: .*\(ERR_\w+\)$/m, 'with a line that says so');
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_back;
wait_until('the mount to work again', sub { read_bytes($hasty->path('f')) eq "newer\n" });
pass('when the cluster is back, so is the mount');
is(write_bytes($hasty->path('f'), "again\n"), 1, 'for writing too');
is($hasty->unmount, 0, 'umount');

is(read_bytes("$root/f"), "again\n", 'a mount that was idle meanwhile works too');
is($mount->unmount, 0, 'umount');

done_testing;
