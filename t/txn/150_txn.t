#!/usr/bin/perl
# Shows that transactions are atomic: several processes transfer money while each node in turn is killed.
# Every atomic read of all accounts must find the same sum, and no lock may be left behind.
#
# Tier: short, sanitized
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until bin);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(try_cairn);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
sub txn { my ($text, @options) = @_; return try_cairn('txn', @options, { input => $text }) }

my ($accounts, $each) = (50, 100);
txn(join '', map { "put account/$_ $each\n" } 0 .. $accounts - 1);

# Reads all accounts atomically, in the `else` branch of a condition that is never true.
sub sum {
    my ($code, $text, $why) = txn("if nobody present\n" . join '', map { "else account/$_\n" } 0 .. $accounts - 1);
    return "exit $code: $why" if $code ne '4';
    my $sum = 0;
    $sum += $_ for $text =~ /\t(\d+)$/mg;
    return $sum;
}
is(sum(), $accounts * $each, 'the sum before');

# The transfers run at full speed around each kill and restart, and slowly in between.
my $calm = $cluster->folder . '/calm';
sub calm_down { open my $file, '>', $calm or die "$calm: $!" }

my $seconds = 16;
my @banks = map {
    my $seed = $_;
    my $pid = fork // die;
    if (!$pid) {
        open STDOUT, '>', $cluster->folder . "/bank$seed.out" or POSIX::_exit(126);
        exec(($ENV{BUILD} // 'build') . '/t/bank', $cluster->endpoints, $accounts, $seconds, $seed, $calm) or POSIX::_exit(127);
    }
    $pid;
} 1 .. 4;
my ($end, $wrong, $seen, $victim) = (time + $seconds - 2, 0, 0, 0);
while (time < $end) {
    $victim = $victim % 3 + 1;
    $cluster->kill9($victim);
    sleep 0.2;
    calm_down();
    sleep 0.7;
    unlink $calm or die "$calm: $!";
    sleep 0.1;
    $cluster->start($victim);
    $cluster->wait_ready;
    my $sum = sum();
    next if $sum =~ /^exit 5/;    # the accounts kept changing until the timeout
    $seen++;
    $wrong++, diag $sum if $sum ne $accounts * $each;
}
$cluster->wait_back;
calm_down();
my $done = 0;
for my $seed (1 .. 4) {
    waitpid $banks[ $seed - 1 ], 0;
    is($?, 0, "bank $seed ends well");
    open my $file, '<', $cluster->folder . "/bank$seed.out" or die;
    my $line = <$file> // '';
    note $line;
    $done += $1 if $line =~ /^done (\d+)/;
}
is($wrong, 0, "all $seen sums that were seen are right");
cmp_ok($done, '>', 100, "$done transfers were made");
is(sum(), $accounts * $each, 'the sum in the end');

my ($failed, $longest) = (0, 0);
for (0 .. $accounts - 1) {
    my $began = time;
    $failed += (try_cairn('put', "account/$_", 0))[0] ne '0';
    $longest = time - $began if time - $began > $longest;
}
is($failed, 0, 'no lock is left');
timing_ok($longest, '<', 2, 'and none was waited for');

done_testing;
