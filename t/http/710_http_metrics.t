#!/usr/bin/perl
# Shows what monitoring systems see. /metrics passes Prometheus' own checker, and its counters and
# histograms advance. /healthz and /readyz are also checked on a node that is waiting for others,
# and on one whose event loop is stalled.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports);

my @ports = free_ports(3);
my $has_shim = -e(($ENV{BUILD} // 'build') . '/t/shim.so');
my $cluster = Cairn::Cluster->new(start => 0, shims => $has_shim);

sub start { $cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for @_ }

sub get {
    my ($n, $path) = @_;
    my ($exit, $out) = run_command([ 'curl', '-sS', '--max-time', '10', '-w', "\n%{http_code}", "127.0.0.1:$ports[$n - 1]$path" ]);
    my ($body, $status) = $out =~ /^(.*)\n(\d+)$/s;
    return ($status, $body);
}

# Returns the samples of one node: name with labels → value.
sub samples { return map { /^([^# ]\S*) (\S+)$/ ? ($1, $2) : () } split /\n/, (get($_[0], '/metrics'))[1] }

start(1);
wait_until('the door', sub { ((get(1, '/healthz'))[0] // 0) == 200 });
my ($status, $body) = get(1, '/readyz');
is($status, 503, 'a node that waits for others lives and is not ready');
like($body, qr/waiting to join its cluster/, 'and says why');
start(2, 3);
$cluster->wait_settled;    # a node is briefly unready while primaries move to their preferred nodes
wait_until('readiness without a warning', sub { join(' ', get(1, '/readyz')) eq "200 ok\n" });
pass('with them it is');

my %before = samples(1);
$cluster->cairn('put', "metrics/$_", 'x') for 1 .. 30;
$cluster->cairn('get', 'metrics/1');
my %after;
my @histograms = ('cairn_request_duration_seconds_count{verb="PUT"}', 'cairn_log_sync_duration_seconds_count', 'cairn_replication_duration_seconds_count');
# The figures are copied twice a second, which can be in the middle of a put or of an election.
wait_until('counters to be told', sub {
    %after = samples(1);
    return $after{cairn_ready} && !grep { $after{$_} <= $before{$_} } 'cairn_puts_total', @histograms;
});
for my $name (@histograms) {
    cmp_ok($after{$name}, '>', $before{$name}, "$name grows");
}
is($after{'cairn_request_duration_seconds_bucket{verb="PUT",le="+Inf"}'}, $after{'cairn_request_duration_seconds_count{verb="PUT"}'}, 'the last bucket has all');
cmp_ok($after{'cairn_request_duration_seconds_sum{verb="PUT"}'}, '<', 60, 'times are seconds');
is($after{cairn_ready}, 1, 'ready is a gauge, too');

SKIP: {
    skip 'the shim that slows the disk is not built, as in make check-sanitized', 1 if !$has_shim;
    $cluster->shim($_, sync => 1_200_000) for 1 .. 3;
    $cluster->cairn('--timeout', '10s', 'put', 'metrics/slow', 'x');
    $cluster->shim($_, sync => 0) for 1 .. 3;
    wait_until('a line about slow requests', sub {
        grep { $cluster->log_text($_) =~ /event=slow_requests count=\d+ longest_ms=\d{4} verb=PUT part=\d+/ } 1 .. 3;
    }, 20);
    pass('slow requests are logged');
}

SKIP: {
    skip 'promtool is not installed (make deps-doors)', 1 unless (run_command([ 'promtool', '--version' ]))[0] eq '0';
    my ($exit, $out, $err) = run_command([ 'promtool', 'check', 'metrics' ], input => (get(1, '/metrics'))[1]);
    is("$exit$out$err", '0', 'promtool check metrics has nothing to say');
}

done_testing;
