#!/usr/bin/perl
# Shows read snapshots across all partitions, first on the command line. Then it sums accounts while
# other clients transfer money between them, primaries are killed, and a node that takes snapshots
# is paused.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(try_cairn);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);

# --- The command line

try_cairn('mput', { input => join '', map { "folder/$_\t$_\n" } 1 .. 300 });
is((try_cairn('scan', '--snapshot', 'folder/', '--limit', 2))[1], "folder/1\t1\nfolder/10\t10\n", 'scan --snapshot');
is(scalar(() = (try_cairn('scan', '--snapshot', '--reverse', 'folder/'))[1] =~ /\n/g), 300, 'all pages of it');
is((try_cairn('ls', '--snapshot'))[1], "folder/\n", 'ls --snapshot');
is((try_cairn('mget', '--snapshot', 'folder/1', 'folder/2'))[1], "folder/1\t1\nfolder/2\t2\n", 'mget --snapshot');
my ($exit, undef, $err) = try_cairn('scan', '--snapshot', '--consistency', 'stale');
is($exit, 2, 'a snapshot is not stale');
like($err, qr/--snapshot/, 'and that is said');

# --- Sums

my ($accounts, $each, $seconds) = (50, 100, 16);
try_cairn('txn', { input => join '', map { "put account/$_ $each\n" } 0 .. $accounts - 1 });

sub run_beside {
    my ($name, @arguments) = @_;
    my $pid = fork // die;
    return $pid if $pid;
    open STDOUT, '>', $cluster->folder . "/$name.out" or POSIX::_exit(126);
    my ($program) = $name =~ /^([a-z]+)/;
    exec(($ENV{BUILD} // 'build') . "/t/$program", $cluster->endpoints, @arguments) or POSIX::_exit(127);
}

sub said {
    my ($name, $pid) = @_;
    waitpid $pid, 0;
    is($?, 0, "$name ends well");
    open my $file, '<', $cluster->folder . "/$name.out" or die;
    my $line = <$file> // '';
    note "$name: $line";
    return $line =~ /(\w+) (\d+)/g;
}

my %bank = map { ("bank$_" => run_beside("bank$_", $accounts, $seconds, $_)) } 1 .. 3;
my %reader = map { ("snapshots$_" => run_beside("snapshots$_", $accounts, $accounts * $each, $seconds, 10)) } 1 .. 2;
my $end = time + $seconds - 6;
for my $round (1 .. 100) {
    last if time > $end;
    my $victim = $round % 3 + 1;
    if ($round % 2) {
        $cluster->kill9($victim);
        sleep 0.8;
        $cluster->start($victim);
        $cluster->wait_ready;
    } else {
        $cluster->pause($victim);
        sleep 0.8;
        $cluster->resume($victim);
    }
    sleep 1;
}
my $transfers = 0;
for my $name (sort keys %bank) {
    my %got = said($name, $bank{$name});
    $transfers += $got{done};
}
cmp_ok($transfers, '>', 100, "$transfers transfers were made");
for my $name (sort keys %reader) {
    my %got = said($name, $reader{$name});
    is($got{wrong}, 0, "all $got{seen} sums were right");
    cmp_ok($got{seen}, '>', 20, 'and there were some');
}

# --- After the snapshots have been released

my ($status) = (try_cairn('status', 'n1', '-o', 'json'))[1];
like($status, qr/"snapshots"/, 'they are counted');
my $begin = time;
is((try_cairn('scan', '--snapshot', 'folder/', '--limit', 1))[0], 0, 'one more, all nodes being there');
timing_ok(time - $begin, '<', 3, 'is there soon');

done_testing;
