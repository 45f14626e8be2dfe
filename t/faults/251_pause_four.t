#!/usr/bin/perl
# Shows that pausing one of four nodes (SIGSTOP) causes a delay but no errors. Each partition keeps
# its majority, so programs on a mount, scans and transactions wait once, for about as long as an
# election takes. With four nodes, not every node has a replica of each partition, so some learn of
# a new primary only by asking.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command wait_until bin);
use Cairn::Mount qw(write_bytes read_bytes names);
use Cairn::Timing qw(timing_ok);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 4, args => ['--partitions', '32']);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'soft');    # no call may reach the default timeout
my $number = 0;

# Returns the steps of one round. Each has a name, for reporting a failure.
sub work {
    my $name = 'file' . $number++;
    return (
        ['write', sub { write_bytes($mount->path($name), $name) }],
        ['mv', sub { rename($mount->path($name), $mount->path("$name.moved")) || "error: $!" }],
        ['read', sub { my $got = read_bytes($mount->path("$name.moved")); $got eq $name || $got }],
        ['stat', sub { !-e $mount->path("$name.absent") || 'exists' }],
        ['mkdir', sub { mkdir($mount->path("$name.folder")) || "error: $!" }],
        ['ls', sub { names($mount->path) =~ /\b$name\.moved\b/ || 'not listed' }],
        ['scan', sub { my ($exit, $out, $err) = $cluster->cairn('scan', "$name."); $exit == 0 && $out =~ /moved/ || "exit $exit: $err" }],
        ['snapshot', sub { my ($exit, $out, $err) = $cluster->cairn('scan', '--snapshot', "$name."); $exit == 0 && $out =~ /moved/ || "exit $exit: $err" }],
    );
}

# Runs rounds for this many seconds. Returns the errors and the steps' durations, longest first.
sub go_on {
    my ($seconds) = @_;
    my (@errors, @took);
    my $begin = time;
    while (time - $begin < $seconds) {
        for my $step (work()) {
            my $before = time;
            my $said = $step->[1]->();
            push @took, [time - $before, sprintf('%s at %.1f s', $step->[0], $before - $begin)];
            push @errors, "$took[-1][1]: $said" if $said ne '1';
        }
    }
    @took = sort { $b->[0] <=> $a->[0] } @took;
    return (\@errors, \@took);
}

sub longest { return join ', ', map { sprintf '%.2f s for %s', @$_ } grep { defined } @{ $_[0] }[0 .. 4] }

for my $sleeper (2, 4) {
    $cluster->wait_settled;
    my ($errors, $usual) = go_on(2);
    is_deeply($errors, [], 'all is well');
    $cluster->pause($sleeper);
    ($errors, my $took) = go_on(8);
    is_deeply($errors, [], "no error while n$sleeper stands still");
    timing_ok($took->[0][0], '<', 3 + $usual->[0][0], 'nor a long wait: ' . longest($took));
    my $slow = grep { $_->[0] > 1 + $usual->[0][0] } @$took;
    timing_ok($slow, '<', 4, "and few waits of more than a second: $slow of " . @$took);
    $cluster->resume($sleeper);
    ($errors) = go_on(2);
    is_deeply($errors, [], 'nor when it wakes');
}
is($mount->unmount, 0, 'unmounted');
done_testing;
