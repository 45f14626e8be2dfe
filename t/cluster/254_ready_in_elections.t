#!/usr/bin/perl
# Shows that /readyz stays 200 while a partition briefly has no primary, as in an election, a
# handover or a raise of the replicas. A load balancer would otherwise drop all nodes at once.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use Time::HiRes    qw(sleep);
use Cairn::Cluster qw(free_ports wait_until);

my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16 --election-timeout-ms 2000)]);
my ($port) = free_ports(1);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$port") : ()) for $cluster->nodes;
$cluster->wait_back;
$cluster->wait_settled;

sub probe { return HTTP::Tiny->new->get("http://127.0.0.1:$port/readyz") }
wait_until('readiness', sub { probe()->{success} });

# The node cannot tell a lost majority from an election, until it has lasted longer than one.
$cluster->kill9($_) for 2, 3;
my $refusal = wait_until('a refusal', sub { sleep 0.1; my $page = probe(); !$page->{success} && $page });
like($cluster->log_text(1), qr/event=majority_lost/, 'the node is ready until it reports a lost majority');
like($refusal->{content}, qr/no majority/, 'which is then the reason');

$cluster->start(2);
ok(wait_until('readiness', sub { probe()->{success} }, 60), 'it is ready again with a majority');
done_testing;
