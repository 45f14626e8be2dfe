#!/usr/bin/perl
# Shows that the nodes compute count(*) correctly: over several responses, with directories and
# unrelated keys among the rows, and with the transaction's own writes.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Postgres;
use Test::More;

my $rows     = 150_000; # more than a node scans for one response
my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
sub value { return $postgres->value("SET client_min_messages = error; $_[0]"); }

is(value(<<SQL), '', 'the table is filled');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 'c/t/', format 'json');
INSERT INTO t SELECT i, i FROM generate_series(1, $rows) i;
SQL
is(value('SELECT count(*) FROM t'), $rows, 'all are counted');
my $sizes = 'ALTER FOREIGN TABLE t ADD size int OPTIONS (role \'size\'); SELECT count(*), sum(size) FROM';
is(value("BEGIN; $sizes t"), value("BEGIN; $sizes (SELECT * FROM t OFFSET 0) t"), 'and the sizes of their values are added');
like(value("BEGIN; $sizes t" =~ s/SELECT/EXPLAIN SELECT/r), qr/Aggregate: count.*, sum.size/, 'by the nodes');
is(value("SELECT count(*) FROM kv WHERE key LIKE 'c/t/1%'"), value("SELECT count(*) FROM t WHERE id::text LIKE '1%'"), 'a range is, too');
like(value('EXPLAIN (ANALYZE) SELECT count(*) FROM t'), qr/Aggregate: count.*Round Trips: \d\n/s, 'in few round trips');

$cluster->cairn('put', 'c/t/' . $_, '{}') for '007', 'x', '5/y', '2147483648';
is(value('SELECT count(*) FROM t'), $rows, 'keys that are no rows are not');
is(value("SELECT count(*) FROM kv WHERE key LIKE 'c/%'"), $rows + 4, 'but they are keys');
is(value('SELECT count(*) FROM t, generate_series(1, 2)'), 2 * $rows, 'a join that looks at no column has as many rows');

my $own = 'BEGIN; DELETE FROM t WHERE id IN (1, 2, 3); INSERT INTO t VALUES (200001, 1), (3, 3)';
is(value("$own; SELECT count(*) FROM t"), $rows - 1, 'own writes count');
is(value("$own; DELETE FROM t WHERE id BETWEEN 1000 AND 1099; SELECT count(*) FROM t"), $rows - 101, 'many as well');
is(value("$own; SAVEPOINT a; DELETE FROM t WHERE id = 7; ROLLBACK TO a; SELECT count(*) FROM t"), $rows - 1, 'and those that were taken back do not');

# Nodes cache a repeated count by partition and state. The count must still follow every change, and
# each transaction must see its own snapshot.
my $both   = 'SELECT count(*) = (SELECT count(id) FROM (SELECT * FROM t OFFSET 0) x) FROM t';
my $reader = $postgres->session;
my $seen   = 0;
for my $round (1 .. 12) {
    my ($from, $more) = ($round * 5000, 3 + $round);
    $reader->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 FROM t WHERE id = 1');
    my $before = value('SELECT count(*) FROM t');
    value(($round % 3 ? "DELETE FROM t WHERE id BETWEEN $from AND $from + $more" : "INSERT INTO t SELECT 300000 + $from + i, i FROM generate_series(0, $more) i"));
    $seen += value('SELECT count(*) FROM t') == $before + ($round % 3 ? -1 : 1) * ($more + 1) && value($both) eq 't' && $reader->ask('SELECT count(*) FROM t') =~ /^$before$/m;
    $reader->ask('COMMIT');
}
is($seen, 12, 'counts follow changes, in transactions of one moment as well');
$cluster->cairn('put', '--ttl', '1s', 'c/t/900001', '{}');
my $with = value('SELECT count(*) FROM t');
wait_until('the end of a key', sub { value('SELECT count(*) FROM t') == $with - 1 });
is(value($both), 't', 'and the end of keys');

SKIP: {
    skip 'no /dev/fuse here', 1 unless -e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    mkdir $mount->path('links');
    write_bytes($mount->path('links', 1), 'hello');
    link $mount->path('links', 1), $mount->path('links', 2) or diag $!;
    value("CREATE FOREIGN TABLE links (id int OPTIONS (key '1'), value text OPTIONS (role 'document'), size int OPTIONS (role 'size')) SERVER cairn OPTIONS (prefix 'links/', format 'json')");
    is(value('SELECT count(*), sum(size) FROM links'), '2|10', 'both names of a file have its size');
    is(value('SELECT count(*) FROM kv'), value('SELECT count(value || key) FROM kv'), 'over all keys as many are counted as there are rows');
    value("DELETE FROM kv WHERE key NOT LIKE 'links/%'");
    is(value(q{SELECT string_agg(value, ' ') FROM kv WHERE key IN ('links/1', 'links/2')}), 'hello hello', 'and who deletes all others leaves them whole');
}
done_testing;
