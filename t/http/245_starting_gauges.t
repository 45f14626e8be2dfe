#!/usr/bin/perl
# Shows that a node which waits for its cluster serves no gauge that it has not measured.
#
# Tier: short
use strict;
use warnings;
use HTTP::Tiny;
use Test::More;
use Cairn::Cluster qw(free_ports wait_until);

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 2)]);
my $page;

sub scrape_until {
    my ($pattern) = @_;
    my $http = HTTP::Tiny->new(no_proxy => '127.0.0.1');
    return wait_until("$pattern", sub { ($page = $http->get("http://127.0.0.1:$port/metrics")->{content}) =~ $pattern });
}

$cluster->start(1, '--http', "127.0.0.1:$port");
scrape_until(qr/^cairn_ready 0$/m);
unlike($page, qr/^cairn_$_ /m, "no $_ yet") for qw(client_certificate_expiry_time_seconds disk_room_bytes disk_full store_keys);

$cluster->start($_) for 2, 3;
scrape_until(qr/^cairn_ready 1$/m);
like($page, qr/^cairn_$_ 0$/m, "a measured $_ of 0 is served") for qw(store_full replicas_without_room);

done_testing;
