#!/usr/bin/perl
# Shows many watchers at once, ten of which receive each put. One watcher is paused, and a node is
# killed and restarted. Every watcher must receive exactly what was written, and the daemons' memory
# must stay small.
#
# For the full measurement, set WATCHERS=1000 WATCHERS_PUTS=500 WATCHERS_SECONDS=30. The default is
# a smaller run of the same test.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(run_command wait_until);

my $program = ($ENV{BUILD} // 'build') . '/t/watchers';
my $watchers = $ENV{WATCHERS} // 200;
my $puts = $ENV{WATCHERS_PUTS} // 100;
my $seconds = $ENV{WATCHERS_SECONDS} // 6;
my $groups = $watchers / 10;

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
$cluster->wait_settled;

sub memory {
    my ($node) = @_;
    open my $status, '<', '/proc/' . ($cluster->pid($node) // return 0) . '/status' or return 0;
    my ($size) = map { /^VmRSS:\s+(\d+)/ ? $1 : () } <$status>;
    return ($size // 0) / 1024;
}

# Do the same writes without watchers first, so that only the watchers' cost is measured.
is((run_command([$program, $cluster->endpoints, 0, $groups, $puts * 2, $seconds / 2]))[0], 0, 'writes alone');
my %before = map { $_ => memory($_) } $cluster->nodes;
my $victim = $cluster->primary_of('w/000/0');
my %most;

# Run in a separate session. The kernel divides CPU time among sessions, and the nodes need their
# share.
open my $out, '-|', 'setsid', '--wait', $program, $cluster->endpoints, $watchers, $groups, $puts, $seconds or die;
my ($alone) = readline($out) =~ /^alone (\d+)/;
like(readline($out), qr/^ready $watchers$/, "$watchers watchers");
kill 'STOP', $alone;
my $until = time + $seconds * 0.8;
sleep $seconds * 0.2;
$cluster->kill9($victim);
sleep $seconds * 0.2;
$cluster->start($victim);
while (time < $until) {
    for (grep { $_ != $victim } $cluster->nodes) {
        my $size = memory($_);
        $most{$_} = $size if $size > ($most{$_} // 0);
    }
    sleep 0.1;
}
is(readline($out), "written\n", 'all is written, though one watcher stood still and a node was killed');
kill 'CONT', $alone;
my $summary = readline($out) // '';
close $out;
is($? >> 8, 0, 'each stream is what was written, key by key');
like($summary, qr/ wrong 0$/, 'none lacks a change or has one twice');
diag $summary if $ENV{WATCHERS};
cmp_ok($most{$_} - $before{$_}, '<=', 64, sprintf "node $_ has grown by %.0f MiB", $most{$_} - $before{$_}) for sort keys %most;
done_testing;
