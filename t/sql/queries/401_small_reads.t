#!/usr/bin/perl
# Shows which SELECTs and mgets are validated instead of taking a read snapshot, by the nodes'
# counters, and that their results are exact while rows move between partitions. It also covers users
# with grants.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use POSIX ();
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

# A node that a busy machine stalls must not count as failed, because validations fail during an
# election. PostgreSQL starts while the nodes wait for their first one.
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
$cluster->start($_) for $cluster->nodes;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
$cluster->wait_settled;

# Returns the sum of a counter over the nodes.
sub counter {
    my ($name) = @_;
    my $sum = 0;
    $sum += $_ for map { $cluster->node_status($_) =~ /"$name": ?(\d+)/ } $cluster->nodes;
    return $sum;
}

# Returns the output of a statement in a new session, and whether it took a read snapshot.
sub ask {
    my ($sql) = @_;
    my $before = counter('snapshots');
    my $result = $postgres->value($sql) =~ tr/\n/ /r;
    return ($result, counter('snapshots') > $before ? 'snapshot' : 'none');
}

is($postgres->value(<<'SQL'), '', 'tables');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn
    OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE w (id text OPTIONS (key '1') COLLATE "C" NOT NULL, v int) SERVER cairn
    OPTIONS (prefix 'w/', format 'json');
INSERT INTO t SELECT g, g FROM generate_series(1, 3000) g;
INSERT INTO w VALUES ('a', 1), ('b', 2), ('c', 3);
CREATE TABLE here AS SELECT g AS v FROM generate_series(1, 3) g;
CREATE FUNCTION first_v() RETURNS int STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN (SELECT v FROM t WHERE id = 1); END';
ANALYZE t, w, here;
SQL

for (
    ['none', '1 2',    'SELECT v FROM t WHERE id IN (1, 2, 9999) ORDER BY v'],
    ['none', '1275',   'SELECT sum(v) FROM t WHERE id BETWEEN 1 AND 50'],
    ['none', '1500500', 'SELECT sum(v) FROM t WHERE id BETWEEN 1001 AND 2000'],
    ['none', '1 2 3',  'SELECT v FROM w'],
    ['none', '3',      'SELECT count(*) FROM w'],
    ['none', '2',      'SELECT v FROM w LIMIT 1 OFFSET 1'],
    ['none', '3000',   'SELECT v FROM t WHERE id BETWEEN 2900 AND 3100 ORDER BY v DESC LIMIT 1'],
    ['none', '1 3 4',  "BEGIN; DELETE FROM w WHERE id = 'b'; INSERT INTO w VALUES ('d', 4); SELECT v FROM w; ROLLBACK"],
    ['snapshot', '3000', 'SELECT count(v) FROM (SELECT v FROM t OFFSET 0) s'],
    ['snapshot', '3',  'SELECT count(*) FROM w JOIN t ON t.id = w.v'],
    ['snapshot', '2 3 4', 'SELECT v + first_v() FROM w'],
    ['snapshot', '1 2 3', 'BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT v FROM w; COMMIT'],
    ['snapshot', '1 2 3', 'BEGIN; DECLARE c CURSOR FOR SELECT v FROM w; FETCH ALL c; COMMIT'],
    ['snapshot', '1 2 3', 'SELECT (SELECT count(*) FROM w WHERE w.v <= here.v) FROM here'],
    ) {
    my ($way, $expected, $sql) = @$_;
    is_deeply([ask($sql)], [$expected, $way], "$way: $sql");
}

subtest 'a stable condition below LIMIT' => sub {
    $postgres->value(<<'SQL');
CREATE FOREIGN TABLE ranked (id int OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 'ranked/', format 'json', rows '100000');
CREATE TABLE native AS SELECT g AS id, g AS v FROM generate_series(1, 20) g;
INSERT INTO ranked TABLE native;
CREATE INDEX ON ranked (id);
CREATE INDEX ON native (id);
SQL
    my $begin = "SET enable_sort = off; SET my.floor = 0; SELECT";
    my $rest  = "FROM ranked WHERE v > current_setting('my.floor')::int ORDER BY id LIMIT 3";
    my $raise = "set_config('my.floor', (id + 2)::text, false)";
    is_deeply([ask("$begin id $rest")], ['1 2 3', 'none'], 'needs no snapshot');
    for ("id, $raise $rest", "id, $raise FROM (SELECT id $rest) s", "id, (SELECT $raise) $rest", "id FROM (SELECT id $rest) s, $raise") {
        is((ask("$begin $_"))[0], (ask("$begin $_" =~ s/ranked/native/r))[0], "may change between rows: $_");
    }
};

subtest 'more rows than the planner expects' => sub {
    $postgres->value("ALTER FOREIGN TABLE t OPTIONS (ADD rows '10')");
    is_deeply([ask('SELECT count(v), sum(v) FROM (SELECT v FROM t OFFSET 0) s')],
        ['3000|4501500', 'snapshot'], 'are read again from a snapshot, each once');
    my $session = $postgres->session;
    my @ways    = map {
        my $before = counter('snapshots');
        $session->ask($_);
        counter('snapshots') > $before ? 'snapshot' : 'none';
    } 'SELECT count(v) FROM (SELECT v FROM t OFFSET 0) s', ('SELECT v FROM t WHERE id IN (1, 2)') x 2;
    is("@ways", 'snapshot snapshot none', 'and the next query on the table does not try');
    $session->close;
    $postgres->value('ALTER FOREIGN TABLE t OPTIONS (DROP rows)');
};

subtest 'a query that stops early' => sub {
    $cluster->cairn('put', 'w/z', '{"v": "no number"}');
    like($postgres->value('SELECT v FROM w'), qr/ERROR/, 'the last row is invalid');
    is($postgres->value($_), '1', "not reached by $_")
        for 'SELECT v FROM w LIMIT 1', 'SELECT v FROM w WHERE v + 0 * random() > 0 LIMIT 1',
        'SELECT 1 WHERE EXISTS (SELECT FROM w WHERE v + 0 * random() > 0)';
    $cluster->cairn('del', 'w/z');
};

subtest 'mget --snapshot' => sub {
    my ($snapshots, $validations) = map { counter($_) } qw(snapshots validations);
    my ($exit, $out) = $cluster->cairn(qw(mget --snapshot w/a w/none w/c));
    is("$exit $out" =~ s/\t.*//gr, "3 w/a\nw/c\n", 'prints the keys that exist');
    is(counter('snapshots'), $snapshots, 'without a snapshot');
    cmp_ok(counter('validations'), '>', $validations, 'but with a validation');
    ($exit, $out) = $cluster->cairn(qw(mget --snapshot), map {"t/$_"} 1 .. 65);
    is($out =~ tr/\n//, 65, 'more than 64 keys are read');
    is(counter('snapshots'), $snapshots + 1, 'from a snapshot');
};

subtest 'a row that keeps moving' => sub {
    $postgres->value("TRUNCATE w; INSERT INTO w VALUES ('0', 1)");
    my $mover = fork // die "fork: $!";
    if ($mover == 0) {
        my $session = $postgres->session;
        $session->ask("UPDATE w SET id = '${\(($_ + 1) % 8)}' WHERE id = '${\($_ % 8)}'") for 0 .. 299;
        $session->close;
        POSIX::_exit(0);
    }
    my ($session, %seen) = $postgres->session;
    my $keys = join ', ', map {"'$_'"} 0 .. 7;
    do {
        $seen{ $session->ask($_) }++
            for 'SELECT v FROM w', 'SELECT count(*) FROM w', "SELECT v FROM w WHERE id IN ($keys)";
    } until waitpid $mover, POSIX::WNOHANG;
    $session->close;
    is_deeply([keys %seen], ["1\n"], 'is seen exactly once by every query');
    is($postgres->value('SELECT id FROM w'), 300 % 8, 'and did move');
    note counter('validations_failed'), ' of ', counter('validations'), ' validations failed';
};

subtest 'a user with grants' => sub {
    my $folder = $cluster->folder;
    $cluster->cairn(qw(put u/a/1 plain));
    my $links = join '', map {qq({"key":"$_","value":"x","link":"00000000000000aa"}\n)} qw(u/a/2 u/b/1);
    is(($cluster->cairn('import', '-', { input => $links }))[0], 0, 'a hard link across its grant');
    $cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    my (undef, $token) = $cluster->cairn('--token-file', "$folder/root", qw(user add alice --read u/a/));
    chomp $token;
    is($postgres->value(<<SQL), '', 'a server for that user');
CREATE SERVER limited FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '@{[ $cluster->endpoints ]}');
CREATE USER MAPPING FOR CURRENT_USER SERVER limited OPTIONS (token '$token');
CREATE FOREIGN TABLE seen (key text COLLATE "C" NOT NULL, value text) SERVER limited;
SQL
    is_deeply([ask("SELECT key, length(value) FROM seen WHERE key LIKE 'u/a/%'")],
        ['u/a/1|5 u/a/2|1', 'none'], 'validates what it may read, with the linked inode');
    is_deeply([ask("SELECT key FROM seen WHERE key IN ('u/a/1', 'u/a/2')")],
        ['u/a/1 u/a/2', 'none'], 'also single keys');
    is_deeply([ask("SELECT key FROM seen WHERE key LIKE 'u/%'")],
        ['u/a/1 u/a/2', 'snapshot'], 'but not a range that it may read only in part');
};

done_testing;
