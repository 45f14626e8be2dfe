#!/usr/bin/perl
# Shows that the nodes look up the keys of a range of integers themselves, by the rows that they
# examine, and that the results equal a local table's: in pages, snapshots and the past, with the
# transaction's own writes, locks and grants. Writes to longer keys cost such a read no snapshot.
# 622_random_where.t has random ranges.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Upgrade qw(counters_of);
use Cairn::Short qw(sql);
use List::Util qw(sum);
use Test::More;

# A node that a busy machine stalls must not count as failed, because validations fail during an
# election. PostgreSQL starts while the nodes wait for their first one.
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0,
    args => [qw(--partitions 16 --election-timeout-ms 3000)]);
$cluster->start($_) for $cluster->nodes;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
$cluster->wait_settled;

sub counter { my ($name) = @_; return sum map { counters_of($cluster, $_)->{$name} } $cluster->nodes }

sub table {
    my ($name, $options, $server) = @_;
    return "CREATE FOREIGN TABLE $name (id bigint OPTIONS (key '1'), v int, pad text) SERVER "
        . ($server // 'cairn') . " OPTIONS (prefix 't/', format 'json'$options)";
}

# Runs the statements on a foreign table and on the local one, for which TABLE stands.
sub same {
    my ($table, $name, @statements) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($foreign, $local) = map { my $to = $_; sql(map {s/TABLE/$to/gr} @statements) } $table, 'here';
    return is($foreign, $local =~ /ERROR/ ? 'no error' : $local, $name);
}

my ($MIN, $MAX) = ('(-9223372036854775807 - 1)', '9223372036854775807');
my $FILL = 'SELECT i, i % 100 FROM generate_series(-300, 3000) i WHERE i % 10 <> 7 UNION ALL '
    . "SELECT i, 1 FROM generate_series(10001, 11000) i UNION ALL VALUES ($MIN, 2), ($MAX, 3)";
is(sql(table('t', ", rows '100000'"), table('paged', ", fetch_size '7'"), table('small', ", rows '10'"),
    "CREATE TABLE here (id bigint PRIMARY KEY, v int, pad text)",
    "INSERT INTO here $FILL", 'INSERT INTO t TABLE here'), '', 'tables');
my $RANGE = 'id BETWEEN 1001 AND 2000';
my $SUM   = "SELECT count(*), sum(v) FROM TABLE WHERE $RANGE";

subtest 'the plan' => sub {
    my $plan = sql('EXPLAIN ANALYZE ' . $SUM =~ s/TABLE/t/r);
    like($plan, qr/Key Numbers: 1001 to 2000$/m, 'names the numbers');
    like($plan, qr/Node Rows Examined: 900\n\s*Node Rows Sent: 0$/m, 'which the nodes read and sum');
    my $before = counter('scans');
    sql($SUM =~ s/TABLE/t/r);
    cmp_ok(counter('scans') - $before, '<=', 3, 'in one request to each');
    for (
        [ t     => '1 AND 128',   0 ], [ t     => '1 AND 129',     1 ],
        [ t     => '1 AND 8192',  1 ], [ t     => '1 AND 8193',    0 ],
        [ small => '1 AND 2048',  1 ], [ small => '1 AND 2049',    0 ],
        [ t     => '2000 AND 1',  0 ], [ t     => "$MIN AND $MAX", 0 ],
        [ t     => '1 AND 500 OR id BETWEEN 1001 AND 1400', 0 ],
        ) {
        my ($table, $bounds, $is_numbered) = @$_;
        my $query = "SELECT count(*), sum(v) FROM TABLE WHERE id BETWEEN $bounds";
        is(0 + (sql("EXPLAIN $query" =~ s/TABLE/$table/r) =~ /Key Numbers/), $is_numbered, "$table, $bounds");
        same($table, 'has the right result', $query);
    }
};

subtest 'results' => sub {
    for my $bounds ('-250 AND 1200', '-300 AND -100', "$MIN AND $MIN + 500", "$MAX - 500 AND $MAX",
        '5000 AND 6000') {
        my $from = "FROM TABLE WHERE id BETWEEN $bounds";
        same($_, "$_, $bounds", "SELECT id, v $from ORDER BY id", "SELECT count(*) $from",
            "SELECT id $from AND v = 5 ORDER BY id", "SELECT id $from ORDER BY v DESC, id LIMIT 4",
            "SELECT v, max(id) $from GROUP BY v ORDER BY v") for qw(t paged);
    }
    is(sql('SELECT id FROM paged WHERE id BETWEEN -20 AND 200'),
        sql('SELECT id FROM here WHERE id BETWEEN -20 AND 200 ORDER BY id::text COLLATE "C"'),
        'rows come in the order of their keys');
    same('t', 'parameters', 'SET plan_cache_mode = force_generic_plan',
        'PREPARE p AS SELECT sum(v) FROM TABLE WHERE id > $1 AND id < $2',
        map {"EXECUTE p($_)"} '1, 1000', '5, 9', '-200, 200', 'NULL, 300');
    same('t', 'a range for each outer row', 'SELECT g, (SELECT sum(v) FROM TABLE WHERE id BETWEEN g AND g + 200) '
        . 'FROM generate_series(-400, 1200, 400) g');
    same('t', 'own writes', 'BEGIN', 'DELETE FROM TABLE WHERE id BETWEEN 1100 AND 1400 AND v < 50',
        'INSERT INTO TABLE VALUES (1007, 1000), (15000, 1000)', "UPDATE TABLE SET v = v + 1 WHERE $RANGE",
        $SUM, "SELECT id, v FROM TABLE WHERE $RANGE ORDER BY v DESC, id LIMIT 3", 'ROLLBACK');
    my @odd = map {"t/$_"} qw(01500 1500.bak 1500/1 +1500);
    $cluster->cairn('mput', { input => join '', map {qq($_\t{"v":1}\n)} @odd });
    same('t', 'keys that are no plain numbers are not read', $SUM);
    $cluster->cairn('del', $_) for @odd;
    sql(map {"UPDATE $_ SET pad = repeat('x', 9 << 20) WHERE id = 1500"} qw(t here));
    same('t', 'a large value', $SUM, "SELECT id, length(pad) FROM TABLE WHERE $RANGE AND pad > ''");
    sql(map {"UPDATE $_ SET pad = NULL WHERE id = 1500"} qw(t here));
};

subtest 'snapshots and the past' => sub {
    my ($then, $session) = (sql($SUM =~ s/TABLE/t/r), $postgres->session);
    sql("SELECT cairn_history_keep('t/', '1 hour', 1000000000)", "SELECT cairn_snapshot_create('first')");
    $session->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t WHERE id = 1');
    sql(map { ("DELETE FROM $_ WHERE id = 1010", "UPDATE $_ SET v = 500 WHERE id = 1020",
        "INSERT INTO $_ VALUES (1017, 7), (1027, 7)") } qw(t here));
    for my $table (qw(t paged)) {
        my $query = $SUM =~ s/TABLE/$table/r;
        is($session->ask($query), "$then\n", "$table: a read snapshot");
        is(sql("SET cairn.as_of = 'first'", $query), $then, 'the past');
        same($table, 'the present', $SUM);
    }
    $session->close;
};

subtest 'locks' => sub {
    my $session = $postgres->session;
    $session->ask('BEGIN; SELECT FROM t WHERE id BETWEEN 1001 AND 1200 AND v = 11 FOR UPDATE');
    is(sql('SELECT id FROM t WHERE id BETWEEN 1001 AND 1300 AND v = 11 FOR UPDATE SKIP LOCKED'), 1211,
        'FOR UPDATE locks the matching rows');
    $session->ask('ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE');
    $session->ask($SUM =~ s/TABLE/t/r);
    sql('UPDATE t SET v = v WHERE id = 10500');
    is($session->ask('UPDATE t SET v = v WHERE id = 1; COMMIT'), '',
        'a longer key is no conflict in SERIALIZABLE');
    $session->close;
};

# The domain's constraint holds a scan up after it has read its pages, and before it validates them.
subtest 'validation' => sub {
    sql("CREATE DOMAIN gated AS int CHECK (pg_advisory_xact_lock_shared(1)::text = '')",
        table('held', '') =~ s/v int/v gated/r);
    my $gate = $postgres->session;
    for ([ 10500, 0, 'a longer key' ], [ 2000, 1, 'the last key' ], [ 1037, 1, 'a new key' ]) {
        my ($id, $snapshots, $name) = @$_;
        my ($reader, $before) = ($postgres->session, counter('snapshots'));
        my $pid = $reader->ask('SELECT pg_backend_pid()');
        $gate->ask('SELECT pg_advisory_lock(1)');
        $reader->send("SELECT sum(v) FROM (SELECT v FROM held WHERE $RANGE OFFSET 0) s");
        $postgres->wait_locked($pid);
        $cluster->cairn('put', "t/$id", '{"v":1234}');
        sql("INSERT INTO here VALUES ($id, 1234) ON CONFLICT (id) DO UPDATE SET v = 1234");
        $gate->ask('SELECT pg_advisory_unlock(1)');
        is($reader->receive, sql("SELECT sum(v) FROM here WHERE $RANGE") . "\n", "a write of $name");
        is(0 + (counter('snapshots') > $before), $snapshots, "costs $snapshots read snapshots");
        $reader->close;
    }
    $gate->close;
    my $reader = $postgres->session;
    for ([ 10500, 0 ], [ 1500, 1 ]) {
        my ($id, $validations) = @$_;
        $reader->ask($SUM =~ s/TABLE/t/r);
        $cluster->cairn('put', "t/$id", '{"v":0}');
        my $before = counter('validations');
        $reader->ask($SUM =~ s/TABLE/t/r);
        is(0 + (counter('validations') > $before), $validations,
            "after a write of $id, the next query needs $validations validations");
    }
    $reader->close;
};

subtest 'grants' => sub {
    my $folder = $cluster->folder;
    $cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    my (undef, $token) = $cluster->cairn('--token-file', "$folder/root",
        qw(user add alice --raw-prefix --read t/11 --read t/19));
    chomp $token;
    sql("CREATE SERVER limited FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '@{[ $cluster->endpoints ]}')",
        "CREATE USER MAPPING FOR CURRENT_USER SERVER limited OPTIONS (token '$token')", table('seen', '', 'limited'));
    my $query = "SELECT count(*), sum(v) FROM seen WHERE $RANGE";
    is(sql($query), sql("SELECT count(*), sum(v) FROM here WHERE $RANGE AND id / 100 IN (11, 19)"),
        'a user reads only the granted keys');
    like(sql('SELECT sum(v) FROM seen WHERE id BETWEEN 2001 AND 3000'), qr/42501/, 'and is refused without any');
};

done_testing;
