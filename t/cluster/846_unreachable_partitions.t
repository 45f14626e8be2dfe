#!/usr/bin/perl
# Shows that a node reports lost partitions of which it has no replica, and that a node without
# replicas is ready only while it can forward requests.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use Cairn::Cluster qw(wait_until free_ports);

my ($port)  = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --replicas 1)]);
my $http    = HTTP::Tiny->new(timeout => 20, proxy => undef, http_proxy => undef);

# Waits for the status of /readyz and the values of three gauges.
sub becomes {
    my ($expected, $name) = @_;
    my $last;
    my $look = sub {
        my $metrics = $http->get("http://127.0.0.1:$port/metrics")->{content};
        $last = join ' ', $http->get("http://127.0.0.1:$port/readyz")->{status},
            map { $metrics =~ /^cairn_$_ (\d+)/m ? $1 : 'none' }
            qw(partitions_unreachable control_group_without_majority clock_offset_seconds);
        return $last eq $expected;
    };
    eval { wait_until($name, $look, 60) };
    return is($last, $expected, $name);
}

$cluster->join_node(2, qw(--weight 0 --http), "127.0.0.1:$port");
becomes('200 0 0 0', 'a node without replicas is ready');
$cluster->kill9(1);
becomes('503 16 1 none', 'until the partitions are gone');
$cluster->start(1);
becomes('200 0 0 0', 'and again when they are back');
done_testing;
