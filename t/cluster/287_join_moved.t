#!/usr/bin/perl
# Shows that a node can join even if the control group's primary changes its address after the new
# node has learned it. Only that primary can admit a node.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(free_ports wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
$cluster->wait_settled;
my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
my ($control) = grep { !$_->{group} } @{ decode_json($out) };
my ($leader, $other, $asked) = map { $_->{node} =~ /(\d)/ } @{ $control->{replicas} };

# Without a majority the node cannot be admitted, but it learns who the members are.
$cluster->kill9($_) for $leader, $other;
$cluster->{count} = 4;
push @{ $cluster->{ports} }, free_ports(1);
{
    local $cluster->{how} = [ '--join', $cluster->address($asked) ];
    $cluster->start(4);
}
ok(eval { wait_until('it to be told', sub { $cluster->log_text(4) =~ /waiting for .*\bn$leader / }, 60) }, 'the new node hears of all others') or diag $cluster->log_text(4);

# The first member of a group is the first to ask for votes.
$cluster->kill9($asked);
$cluster->{ports}[$leader - 1] = (free_ports(1))[0];
$cluster->start($_) for $leader, $other;
ok(eval { wait_until('it to join', sub { $cluster->log_text(4) =~ /event=joined/ }, 30) }, 'it is taken in by one that has moved') or diag $cluster->log_text(4);
$cluster->start($asked);
done_testing;
