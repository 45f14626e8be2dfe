#!/usr/bin/perl
# Shows that no value exhausts a node with 512 MiB or ends a watch: 100 watches over HTTP, gRPC and
# Python follow values of up to 2 GiB, and the other routes that return values answer or refuse. The
# limit counts each node's heap, and a node that exceeds it aborts. The checks are in
# t/lib/watch/large_watches.py.
#
# Tier: slow, alone
use strict;
use warnings;
use List::Util qw(max);
use Test::More;
use Cairn::Python;
use Cairn::Api;
use Cairn::Cluster qw(bin);
use Cairn::Short qw(slurp);
use Cairn::Timing qw(timing_ok);

my $api = Cairn::Api->new(args => [qw(--partitions 8 --memory-bytes 512MiB)],
    launcher => [ 'prlimit', '--core=0', '--data=' . (512 << 20) ]);
my $cluster = $api->cluster;
my ($http)  = $api->addresses;
my $probes  = $cluster->folder . '/probes';
my $prober  = open my $output, '-|', 'sh', '-c', 'exec curl "$@" >"$0"', $probes, qw(-sN --rate 20/s -o /dev/null -w),
    '%{http_code} %{time_total}\n', "http://$http/healthz#[1-10000]" or die "curl: $!";
$api->converse([ 't/lib/watch/large_watches.py', bin('cairn'), $cluster->pid(1), $http ]);
kill 'TERM', $prober;
close $output;

my @probes = slurp($probes) =~ /^(.*)\n/mg;
ok(@probes > 0 && !grep({ !/^200 / } @probes), '/healthz has answered throughout');
timing_ok(max(map { (split)[1] } @probes), '<', 1, 'each time within a second');
is($cluster->stop($_), 0, "node $_ has survived") for $cluster->nodes;
done_testing;
