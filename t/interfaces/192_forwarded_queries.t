#!/usr/bin/perl
# Shows that a query uses indexes if a node forwards it, by the rows that the nodes examine, and that
# its results are right. Every node advertises a wrong address, so clients reach only the first.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(free_ports run_command wait_until);
use Cairn::Postgres;
use Cairn::Upgrade qw(counters_of);
use Cairn::Short qw(sql);
use List::Util qw(sum);
use Test::More;

my ($http, @wrong) = free_ports(4);
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->address(1), options => "timeout '30s'");

# Nodes do not forward requests for row locks, so the rows are written before the addresses change.
is(sql(<<'SQL'), '', 'tables');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), email text, v int, w int) SERVER cairn
    OPTIONS (prefix 't/', format 'json');
CREATE TABLE here AS SELECT i AS id, 'user' || i AS email, i * 7 % 6001 AS v, i % 10 AS w
    FROM generate_series(1, 6000) i;
INSERT INTO t TABLE here;
CREATE INDEX ON t (email);
CREATE INDEX ON t (v);
SQL
$cluster->stop($_) for $cluster->nodes;
$cluster->start($_, '--advertise', "127.0.0.1:$wrong[$_ - 1]", $_ == 1 ? ('--http', "127.0.0.1:$http") : ())
    for $cluster->nodes;
$cluster->wait_ready;

sub cairn { return (run_command([ Cairn::Cluster::bin('cairn'), '--endpoints', $cluster->address(1), '--timeout', '30s', @_ ]))[1] }

# Returns a counter of the nodes that clients cannot reach.
sub far { my ($name) = @_; return sum map { counters_of($cluster, $_)->{$name} } 2, 3 }

wait_until('the topology to have the wrong addresses', sub {
    my $list = cairn(qw(node list -o json));
    return !grep { $list !~ /:$_\b/ } @wrong;
});
wait_until('the other nodes to lead partitions', sub {
    my $before = far('scans');
    cairn(qw(scan t/ --limit 1));
    return far('scans') > $before;
}, 60);

for (
    [ 1,    "SELECT * FROM TABLE WHERE email = 'user77'" ],
    [ 100,  'SELECT count(*), sum(w) FROM TABLE WHERE v BETWEEN 101 AND 200' ],
    [ 1000, 'SELECT id FROM TABLE ORDER BY v DESC LIMIT 5' ],
    [ 1000, 'SELECT min(v), max(v) FROM TABLE' ],
    [ 1000, 'SELECT count(*), sum(v) FROM TABLE WHERE id BETWEEN 1001 AND 2000' ],
    ) {
    my ($most, $query) = @$_;
    is(sql($query =~ s/TABLE/t/r), sql($query =~ s/TABLE/here/r), $query);
    my $plan = sql('EXPLAIN ANALYZE ' . $query =~ s/TABLE/t/r);
    cmp_ok(sum($plan =~ /Node Rows Examined: (\d+)/g) || 6000, '<=', $most, 'examines few rows') or diag $plan;
}

for my $query ('SELECT w, count(*), sum(v) FROM TABLE GROUP BY w ORDER BY w',
    'SELECT id FROM TABLE WHERE w = 3 ORDER BY id', 'SELECT id FROM TABLE WHERE w = 9 AND id > 5700',
    'SELECT id FROM TABLE ORDER BY w DESC, id LIMIT 20', 'SELECT id FROM TABLE WHERE v > 3000 ORDER BY id') {
    is(sql($query =~ s/TABLE/t/r), sql($query =~ s/TABLE/here/r), "in several pages: $query");
}

# The fields of the KeyRange are 1 (prefix) and 95 (where).
sub grpc_scan {
    my $range = pack 'C C/a* a2 C/a*', 10, 't/', "\xfa\x05", 'email = "user77"';
    return (run_command([ qw(curl -s --http2-prior-knowledge -H content-type:application/grpc --data-binary @-),
        "http://127.0.0.1:$http/cairn.v1.KV/Scan" ], input => pack 'C N/a*', 0, $range))[1];
}

for my $client ([ gRPC => \&grpc_scan ],
    [ 'the command line', sub { cairn(qw(scan t/ --where), 'email = "user77"') } ],
    [ 'HTTP', sub { (run_command([ qw(curl -sG --data-urlencode), 'where=email = "user77"', "http://127.0.0.1:$http/v1/kv?prefix=t/" ]))[1] } ]) {
    my $before = far('index_scans');
    is(join(' ', $client->[1]->() =~ m{\bt/(\d+)}g), 77, "$client->[0] finds a row");
    cmp_ok(far('index_scans'), '>', $before, 'through the indexes of the other nodes');
}

done_testing;
