#!/usr/bin/perl
# Shows what an HTTP client gets while nodes end: a put finds the next primary, a node stops although
# a connection is open, and without a majority the response says whether to try again.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use IO::Socket::INET;
use Cairn::Cluster qw(free_ports);

# The gateway gives up after 5 seconds. A stall between two of these elections takes less.
my @ports = free_ports(3);
my $cluster = Cairn::Cluster->new(start => 0, timeout => '30s', args => [qw(--partitions 16 --election-timeout-ms 400)]);
$cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_back;

# Puts the key r through a node. Returns the whole response.
sub put {
    my ($n) = @_;
    my $socket = IO::Socket::INET->new("127.0.0.1:$ports[$n - 1]") or die "connect: $!";
    print $socket "PUT /v1/kv/r HTTP/1.1\r\nHost: x.localhost\r\nConnection: close\r\nContent-Length: 1\r\n\r\n1";
    local $/;
    return scalar readline $socket;
}

like(put($_), qr{^HTTP/1\.1 204 }, "n$_ takes a put") for $cluster->nodes;
my $primary = $cluster->primary_of('r');
my ($other, $last) = grep { $_ != $primary } $cluster->nodes;
$cluster->kill9($primary);
like(put($other), qr{^HTTP/1\.1 204 }, 'a put finds the next primary');
my $idle = IO::Socket::INET->new("127.0.0.1:$ports[$other - 1]") or die "connect: $!";
is($cluster->stop($other), 0, 'SIGTERM ends a node with an idle connection');
like(put($last), qr{\AHTTP/1\.1 (503 .*^retry-after: [1-9]|504 .*^cairn-outcome: unknown\r\n)}ms,
    'without a majority, the client is told to retry, or that the outcome is unknown');

done_testing;
