#!/usr/bin/perl
# Shows that money moved between 100 keys by four HTTP and four gRPC clients always sums up in a
# snapshot read, while nodes are killed, and that each transfer is applied exactly as reported. The
# clients are in t/lib/api_bank.py. CAIRN_BANK_SECONDS sets the duration (8).
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Api;
use Cairn::Seed;

my $api     = Cairn::Api->new;
my $cluster = $api->cluster;
my $victim  = int rand 3;
$api->converse(
    [ 't/lib/api_bank.py', $ENV{CAIRN_BANK_SECONDS} // 8, $api->addresses ],
    kill    => sub { $victim = $victim % 3 + 1; $cluster->kill9($victim) },
    restart => sub { $api->start($victim); $cluster->wait_back($victim) },
);
done_testing;
