#!/usr/bin/perl
# Shows that the status reports a change of members only once it is committed. Until then a failure
# can undo it, so `cairn health` must not count on it. Slow disks prolong each step of a move.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(cairn);

my $cluster = Cairn::Cluster->new(nodes => 4, shims => 1, timeout => '60s', args => [qw(--partitions 1)]);
$cluster->wait_settled;

my @holders = map { $_->{node} } @{ decode_json(cairn(qw(partition list -o json)))->[1]{replicas} };
my %holds   = map { $_ => 1 } @holders;
my ($free)  = grep { !$holds{$_} } map {"n$_"} $cluster->nodes;

# Returns what the partition's primary reports, or nothing during an election.
sub report {
    my ($group) = grep { $_->{group} == 1 && $_->{members} }
        map { @{ $_->{groups} // [] } } @{ decode_json(cairn(qw(status -o json)))->{nodes} };
    return $group;
}

sub members_in { return join ' ', sort @{ $_[0]{members} } }

my $before = wait_until('a primary', \&report, 60);
$cluster->disk_delay($_, 0.3) for $cluster->nodes;
cairn(qw(partition move 1), $holders[-1], $free);
my $after = wait_until('the move', sub {
    my $now = report();
    return $now && @{ $now->{members} } == 3 && members_in($now) ne members_in($before) && $now;
}, 120);
cmp_ok($after->{commit_index} - $before->{commit_index}, '>=', 2,
    'a move is reported as finished only when its addition and its removal are committed');
done_testing;
