#!/usr/bin/perl
# Counts the round trips of an indexed lookup on 128 partitions, by EXPLAIN and by the nodes'
# counters. It takes one while its table is unchanged, and is validated after a write. A range of
# integers is treated alike.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

# An election costs a validation, so a node that a busy machine stalls must not count as failed.
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0,
    args => [qw(--partitions 128 --election-timeout-ms 3000)]);
$cluster->start($_) for $cluster->nodes;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
$cluster->wait_settled;

my $lookup = 'SELECT id FROM t WHERE v = 70';
my $tables = <<'SQL';
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn
    OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE u (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn
    OPTIONS (prefix 'u/', format 'json');
SQL
my $rows = 'INSERT INTO t SELECT g, 10 * g FROM generate_series(1, 500) g; ANALYZE t';
is($postgres->value("$tables $rows; CREATE INDEX ON t (v)"), '', 'tables');

# Returns the sums of the nodes' counters.
sub counters {
    my %sums;
    for my $status (map { $cluster->node_status($_) } $cluster->nodes) {
        $sums{$_} += ($status =~ /"$_": ?(\d+)/)[0] for qw(index_scans validations snapshots);
    }
    return \%sums;
}

my $session = $postgres->session;

# EXPLAIN counts waits. A row that arrives before the other nodes' responses would split one in two.
sub round_trips {
    my ($trips) = $session->ask('EXPLAIN ANALYZE SELECT id FROM t WHERE v = 75') =~ /Round Trips: (\d+)/;
    return $trips;
}

is(round_trips(), 2, "a session's first lookup is validated");
wait_until('the client to know all primaries', sub { round_trips() == 1 });
my $before = counters();
is(join(' ', map { round_trips() } 1 .. 5), '1 1 1 1 1', 'later ones take one round trip');
is($session->ask($lookup), "7\n", 'a lookup finds its row');
is_deeply(counters(), { %$before, index_scans => $before->{index_scans} + 6 * 3 },
    'each with one request to each node');

$postgres->value('INSERT INTO u VALUES (1, 70), (2, 70)');
is(round_trips(), 1, 'a write to another table changes nothing');

$postgres->value('INSERT INTO t VALUES (1000, 1)');
$before = counters();
is($session->ask('SELECT sum(v) FROM t WHERE id BETWEEN 100 AND 299'), "399000\n", 'a range');
is_deeply(counters(), $before, 'needs no validation after a write to a longer key');

$postgres->value('UPDATE t SET v = 80 WHERE id = 7');
is(join(' ', map { round_trips() } 1 .. 2), '2 1', 'a write to the table costs one validation');
$postgres->value('UPDATE t SET v = CASE id WHEN 7 THEN 71 ELSE 70 END WHERE id IN (7, 9)');
is($session->ask($lookup), "9\n", "another session's commit is seen at once");
is($session->ask("BEGIN; DELETE FROM t WHERE id = 9; INSERT INTO t VALUES (0, 70); $lookup; COMMIT"),
    "0\n", "so are the transaction's own writes");
$session->close;

done_testing;
