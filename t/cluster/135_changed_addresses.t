#!/usr/bin/perl
# Shows that two members that have both changed their addresses find each other through a third
# node, although the control group has no primary until they do and so cannot record the addresses.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until free_ports);

my $cluster = Cairn::Cluster->new(nodes => 4, args => [ '--partitions', '16' ]);
$cluster->wait_ready;
is(($cluster->cairn('put', 'a', '1'))[0], 0, 'a key is written');

# n3 misses an entry of the control group. Only n1 or n2 can be elected, with each other's vote.
$cluster->kill9(3);
$cluster->stop(1);
$cluster->start(1, '--zone', 'east');
wait_until('the zone to be recorded', sub { ($cluster->cairn('--timeout', '2s', 'node', 'list', '-o', 'json'))[1] =~ /east/ });
$cluster->kill9($_) for 1, 2, 4;

# They keep the old bootstrap list, so neither is told the other's address.
$cluster->{how} = [ '--bootstrap', $cluster->bootstrap ];
@{ $cluster->{ports} }[ 0, 1 ] = free_ports(2);
$cluster->start($_, '--advertise', $cluster->address($_)) for 1, 2, 3;

for my $n (1, 2) {
    my $address = $cluster->address($n);
    my $is_recorded = sub { $cluster->log_text(3) =~ /event=node_moved name=n$n from=\S+ to=\Q$address\E/ };
    ok(eval { wait_until("n$n in the topology", $is_recorded, 40) }, "the topology gets the address of n$n")
      or diag $cluster->log_text($n);
}
$cluster->wait_ready;
is(($cluster->cairn('get', 'a'))[1], '1', 'and all partitions are served');
done_testing;
