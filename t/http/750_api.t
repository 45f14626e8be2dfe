#!/usr/bin/perl
# Shows that transactions, snapshot reads, append, attributes, history and locks behave alike over
# HTTP and gRPC, at any node and within each user's rights. Every HTTP exchange is also checked against the
# OpenAPI description. The checks are in t/lib/api_client.py.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Api;
use Cairn::Cluster qw(bin);

my $api     = Cairn::Api->new;
my $cluster = $api->cluster;
$api->converse(
    [ 't/lib/api_client.py', bin('cairn'), $api->addresses ],
    pause  => sub { $cluster->pause($_)  for 2, 3 },
    resume => sub { $cluster->resume($_) for 2, 3 },
    # A clean exit lets a sanitized build report leaks.
    stop => sub { is($cluster->stop($_), 0, "node $_ stops cleanly") for $cluster->nodes },
);
done_testing;
