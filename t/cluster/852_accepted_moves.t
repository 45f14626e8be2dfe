#!/usr/bin/perl
# Shows that no move is hidden after a command has returned: a drain plans its moves before it is
# acknowledged, `partition move --wait` also waits for the control group, and a client that was idle
# reports the newest topology.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use Cairn::Cluster qw(wait_until free_ports);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(cairn);

my $cluster = Cairn::Cluster->new(nodes => 6, timeout => '60s', args => [qw(--partitions 4)]);
$cluster->wait_settled;

sub status { return decode_json(cairn(@_, qw(status -o json))) }
sub planned { return map { $_->{node} } map { @{ $_->{replicas} } } @_ }

my @holders = planned(status()->{partitions}[0]);
my %holds   = map { $_ => 1 } @holders;
my ($free)  = grep { !$holds{$_} } map {"n$_"} $cluster->nodes;
my $left    = pop @holders;
cairn(qw(partition move --wait 0), $left, $free);
my $members = wait_until('a primary', sub { status()->{partitions}[0]{members} }, 60);
is_deeply([ sort @$members ], [ sort @holders, $free ], 'the control group has moved when --wait returns');

# The node that has left the control group is the last to hear of a new topology.
cairn(qw(node drain --no-wait n3));
my $status = status('--endpoints', $cluster->address(substr $left, 1));
is(scalar(grep { $_ eq 'n3' } planned(@{ $status->{partitions} })), 0, 'an accepted drain has planned its moves');

# The status page keeps its client between requests.
my ($port) = free_ports(1);
my $single = Cairn::Cluster->new(nodes => 1, args => [ qw(--partitions 1 --http), "127.0.0.1:$port" ]);
my $http   = HTTP::Tiny->new(timeout => 60, proxy => undef, http_proxy => undef);
sub epoch_on_page { return decode_json($http->get("http://127.0.0.1:$port/v1/status")->{content})->{epoch} }

my $before = wait_until('the page', sub { eval { epoch_on_page() } }, 60);
$single->cairn(qw(topology pause));
sleep 2;    # the page is cached for a shorter time
cmp_ok(epoch_on_page(), '>', $before, 'the first status after a change shows it');
done_testing;
