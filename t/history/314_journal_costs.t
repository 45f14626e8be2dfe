#!/usr/bin/perl
# Shows that the requests for the newest entries of a log do not grow with the length of history.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::HistoryAdmin qw(total);
use Cairn::Past;

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep k/ --for 1h));

sub requests { return total($cluster, 'requests'); }

# Adds to the history, and returns the number of requests for its last 25 entries.
sub cost_after {
    my ($changes) = @_;
    cairn('mput', { input => "k/busy\tv\n" x $changes });
    cairn('txn', { input => join '', map { "put k/$_ v\n" } 1 .. 25 });
    my $before = requests();
    is(scalar @{ json(qw(log k/ --limit 25)) }, 25, 'the log has the newest entries');
    return requests() - $before;
}

my $short = cost_after(1);
is(cost_after(20_000), $short, '20,000 earlier changes cost no further request');

done_testing;
