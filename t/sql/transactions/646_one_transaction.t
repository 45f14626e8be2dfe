#!/usr/bin/perl
# Shows that a PostgreSQL transaction is one Cairn transaction, whichever roles take part; that Cairn
# commits after everything that can fail with a retryable error; that each PostgreSQL snapshot has
# one Cairn snapshot; and that SERIALIZABLE checks keys and ranges. Where a local table can show the
# right result, the same statements run on one.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
is($postgres->value(<<"SQL"), '', 'tables');
CREATE EXTENSION postgres_fdw;
CREATE EXTENSION dblink;
CREATE SERVER loop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '$ENV{PGHOST}', dbname 'postgres');
CREATE USER MAPPING FOR CURRENT_USER SERVER loop;
CREATE ROLE app;
CREATE SCHEMA ours CREATE TABLE n (id int PRIMARY KEY, v int);
CREATE SCHEMA native CREATE TABLE n (id int PRIMARY KEY, v int) CREATE TABLE t (id int PRIMARY KEY, v int);
CREATE FOREIGN TABLE ours.t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE TABLE remote (n int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE FOREIGN TABLE far (n int) SERVER loop OPTIONS (table_name 'remote');
CREATE VIEW ours.w AS SELECT * FROM ours.t;
CREATE VIEW native.w AS SELECT * FROM native.t;
GRANT USAGE ON SCHEMA ours, native TO app;
GRANT ALL ON ALL TABLES IN SCHEMA ours, native TO app;
CREATE FUNCTION bump(i int) RETURNS int SECURITY DEFINER LANGUAGE plpgsql AS
    'BEGIN UPDATE t SET v = v + 1 WHERE id = i RETURNING v INTO i; RETURN i; END';
CREATE FUNCTION stable(i int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v FROM t WHERE id = i); END';
CREATE FUNCTION stable_loop(i int) RETURNS int STABLE LANGUAGE plpgsql AS
    'BEGIN FOR i IN SELECT v FROM t WHERE id = i LOOP RETURN i; END LOOP; END';
CREATE FUNCTION volatile(i int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v FROM t WHERE id = i); END';
SET check_function_bodies = off;
CREATE FUNCTION stable_sql(i int) RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM t WHERE id = i';
-- Another session moves 5 from row 1 to row 2. Returns 0.
CREATE FUNCTION transfer() RETURNS int LANGUAGE plpgsql AS \$\$ BEGIN
    PERFORM dblink_exec('host=$ENV{PGHOST} dbname=postgres',
                        format('UPDATE %I.t SET v = v + CASE id WHEN 1 THEN -5 ELSE 5 END', current_schema));
    RETURN 0;
END \$\$;
CREATE FUNCTION trips() RETURNS numeric LANGUAGE sql AS 'SELECT sum(round_trips) FROM cairn_connections';
SQL

# After this step, the session does not read the list of indexes again for ten seconds.
my $read_indexes = 'DO $$ BEGIN PERFORM FROM cairn_indexes; END $$';

my %sessions = map { $_ => $postgres->session } qw(A B);

# Runs the steps on fresh tables t and n of the schema, each with the rows (1, 10) and (2, 20). A step
# runs in session A, or in B if it starts with "B: ". Returns all rows and SQLSTATEs.
sub outcome {
    my ($schema, @steps) = @_;
    my @answers;
    $_->ask("SET client_min_messages = error; ROLLBACK; RESET ROLE; SET search_path = $schema, public") for values %sessions;
    $sessions{A}->ask("DELETE FROM $_; INSERT INTO $_ VALUES (1, 10), (2, 20)") for qw(t n);
    for my $step (@steps) {
        my ($name, $sql) = $step =~ /^B: (.*)/s ? ('B', $1) : ('A', $step);
        my $answer = $sessions{$name}->ask($sql);
        push @answers, $answer =~ /ERROR:  (\w+)/ ? $1 : split /\n/, $answer;
    }
    return "@answers";
}

sub ours {
    my ($name, $expected, @steps) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    is(outcome('ours', @steps), $expected, $name);
}

sub both {
    my ($name, $expected, @steps) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    is(outcome($_, @steps), $expected, "$name ($_)") for qw(native ours);
}

my $rows         = 'SELECT id, v FROM t ORDER BY id';
my $serializable = 'BEGIN ISOLATION LEVEL SERIALIZABLE';

subtest 'roles' => sub {
    both('a row that was inserted through a view can be deleted from the table', '1|10 2|20',
        'SET ROLE app; BEGIN; INSERT INTO w VALUES (3, 30); DELETE FROM t WHERE id = 3; COMMIT', $rows);
    both('a view, the table and a SECURITY DEFINER function change one row', '13 1|13 2|20',
        'SET ROLE app; BEGIN; UPDATE w SET v = v + 1 WHERE id = 1; UPDATE t SET v = v + 1 WHERE id = 1; SELECT bump(1); COMMIT', $rows);
    both('they share the snapshot', '10 10', 'SET ROLE app; BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT v FROM w WHERE id = 1',
        'B: UPDATE t SET v = 0', 'SELECT v FROM t WHERE id = 1');
    ours('a mapping that is created meanwhile does not split a transaction', '30',
        'SET ROLE app; BEGIN; INSERT INTO t VALUES (3, 30)', "B: CREATE USER MAPPING FOR app SERVER cairn OPTIONS (token 'x')",
        'SELECT v FROM t WHERE id = 3; COMMIT');
    ours('one key cannot be written with two credentials', '0A000 1|10 2|20',
        'SET ROLE app; BEGIN; INSERT INTO w VALUES (3, 1)',
        'INSERT INTO t VALUES (3, 2)', 'COMMIT', $rows);
    ours('nor through two servers with the same endpoints', '0A000 1|10 2|20',
        "BEGIN; CREATE SERVER twin FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '${\ $cluster->endpoints }')",
        "CREATE FOREIGN TABLE twin (key text, value text) SERVER twin OPTIONS (prefix 't/')",
        'UPDATE t SET v = 11 WHERE id = 1', "DELETE FROM twin WHERE key = '1'", 'COMMIT', $rows);
    for my $write ('INSERT INTO t VALUES (3, 30)', 'DELETE FROM t WHERE id = 1') {
        ours("$_ does not miss the other's $write", '0A000', "SET ROLE app; BEGIN; $write", $_)
            for 'TABLE w', 'SELECT count(*) FROM w', 'SELECT v FROM w WHERE id IN (1, 3)', 'SELECT bump(3), bump(1)',
            'DELETE FROM w WHERE v = 30', 'INSERT INTO w VALUES (1, 0), (3, 0) ON CONFLICT DO NOTHING',
            'RESET ROLE; TRUNCATE t', 'RESET ROLE; ALTER TABLE t ADD CHECK (v < 30)',
            "RESET ROLE; CREATE FOREIGN TABLE f (v int) SERVER cairn OPTIONS (prefix 't/', format 'jsonl'); TABLE f";
    }
    ours('writes that a read would not see are no obstacle', '2 20',
        'SET ROLE app; BEGIN; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; SELECT count(*) FROM w',
        'INSERT INTO t SELECT g, (SELECT sum(v) FROM w WHERE v > g) FROM generate_series(3, 4) g', 'SELECT v FROM w WHERE id = 2');
    ours('two keys can', '1|11 2|21', 'SET ROLE app; BEGIN; UPDATE w SET v = 11 WHERE id = 1; UPDATE t SET v = 21 WHERE id = 2; COMMIT', $rows);
    ours('what was read with the one is checked before the other writes', '20 40001 1|10 2|0',
        "SET ROLE app; $serializable; UPDATE w SET v = 11 WHERE id = 1; SELECT v FROM t WHERE id > 1",
        'B: UPDATE t SET v = 0 WHERE id = 2', 'COMMIT', $rows);
    ours('equal credentials are one transaction again', '2',
        "CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token 'x')",
        'SET ROLE app; BEGIN; INSERT INTO w VALUES (3, 1); UPDATE t SET v = v + 1 WHERE id = 3; COMMIT; SELECT v FROM t WHERE id = 3',
        'B: DROP USER MAPPING FOR PUBLIC SERVER cairn; DROP USER MAPPING FOR app SERVER cairn');
};

subtest 'Cairn commits last' => sub {
    both("a failure of PostgreSQL's own SERIALIZABLE check applies nothing", '30 40001 1|10 2|20',
        "$serializable; SELECT sum(v) FROM n", "B: $serializable; UPDATE n SET v = (SELECT sum(v) FROM n) WHERE id = 2",
        'UPDATE n SET v = 1 WHERE id = 1; UPDATE t SET v = 11 WHERE id = 1', 'B: COMMIT', 'COMMIT', $rows);

    # The same conflict, but B commits while A is waiting for Cairn. It is too late to abort A then.
    my $pid = outcome('ours', "$serializable; UPDATE n SET v = (SELECT sum(v) FROM n) WHERE id = 1; UPDATE t SET v = 11 WHERE id = 1",
        "B: $serializable; UPDATE n SET v = (SELECT sum(v) FROM n) WHERE id = 2", 'SELECT pg_backend_pid()');
    $cluster->pause(1);
    $sessions{A}->send('COMMIT');
    $postgres->wait_blocked($pid);
    like($sessions{B}->ask('COMMIT'), qr/ERROR:  40001/, "during Cairn's commit, PostgreSQL aborts the other transaction");
    $cluster->resume(1);
    is($sessions{A}->receive . $sessions{A}->ask('SELECT t.v, n.v FROM t JOIN n USING (id) WHERE id = 1'), "11|30\n", 'and this one commits');

    both('a duplicate is found although its row has gone again', '23505 23505 1|10 2|20',
        q{DO 'BEGIN INSERT INTO t VALUES (1, 0); UPDATE t SET id = 9 WHERE id = 1; END'},
        q{DO 'BEGIN INSERT INTO t VALUES (1, 0); DELETE FROM t WHERE id = 1; END'},
        q{DO 'BEGIN INSERT INTO t VALUES (3, 0); DELETE FROM t WHERE id = 3; END'}, $rows);
    both('a result that the client cannot receive applies nothing', '22P05 1|10 2|20', "SET client_encoding = 'LATIN1'",
        'UPDATE t SET v = 0 WHERE id = 1 RETURNING chr(8364 + v)', 'RESET client_encoding', $rows);
    both("a procedure's statement_timeout continues after its COMMIT", '57014 1|11 2|20', "SET statement_timeout = '1s'",
        q{DO 'BEGIN UPDATE t SET v = 11 WHERE id = 1; COMMIT; PERFORM pg_sleep(30); END'}, 'RESET statement_timeout', $rows);

    # postgres_fdw registers its callback after ours here, so PostgreSQL would call it first.
    ours('a conflict in Cairn rolls back the writes through postgres_fdw', '20 40001 0',
        "$serializable; SELECT v FROM t WHERE id = 2; UPDATE t SET v = 11 WHERE id = 1; INSERT INTO far VALUES (1)",
        'B: UPDATE t SET v = 0 WHERE id = 2', 'COMMIT', 'SELECT count(*) FROM remote');
    ours('a failure of its commit, after ours, is not retryable', '40003 1|11 2|20 22012',
        'BEGIN; UPDATE t SET v = 11 WHERE id = 1; INSERT INTO far VALUES (1), (1)', 'COMMIT', $rows, 'SELECT 1 / 0');
};

subtest 'a warning after the commit is no failure' => sub {
    outcome('ours', "INSERT INTO kv (key, value) VALUES ('t/.1.swp', 'x')");
    my $said = $sessions{A}->ask('SET client_min_messages = warning; UPDATE t SET v = v + 1');
    like($said, qr/WARNING:  22021: skipped 1 record/, 'it keeps its SQLSTATE');
    unlike($said, qr/partially applied/, 'and its hint');
    $sessions{A}->ask("DELETE FROM kv WHERE key = 't/.1.swp'");
};

subtest 'snapshots' => sub {
    both("a STABLE function shares its caller's: $_", '30', "SELECT $_(1) + transfer() + $_(2)") for qw(stable stable_sql stable_loop);
    both('also with a scan of one key', '30', 'SELECT v + transfer() + stable(2) FROM t WHERE id = 1');
    both("also in an expression of PL/pgSQL: $_", '', "DO 'BEGIN ASSERT $_(1) + transfer() + $_(2) = 30; END'") for qw(stable stable_sql);
    both('a VOLATILE function takes its own', '35', 'SELECT volatile(1) + transfer() + volatile(2)');
    ours('but needs none for one key', '10 10 1', $read_indexes, 'SELECT volatile(1)', 'UPDATE n SET v = trips()', 'SELECT volatile(1)', 'SELECT trips() - v FROM n WHERE id = 1');
    both('the next statement takes a new one', '10 0 5', 'BEGIN; SELECT stable(1); SELECT transfer(); SELECT stable(1)');
    both('a cursor takes it at DECLARE', '10 20 10 5',
        'BEGIN; DECLARE scan CURSOR FOR SELECT v FROM t ORDER BY id; DECLARE point CURSOR FOR SELECT v FROM t WHERE id = 1',
        'B: UPDATE t SET v = 5', 'FETCH ALL scan; FETCH point; SELECT v FROM t WHERE id = 1');
    ours('it is released with its statement, also after an error', '30 f 22012 f',
        'BEGIN; SELECT stable(1) + stable(2); SELECT bool_or(is_used) FROM cairn_connections; SAVEPOINT s',
        'SELECT stable(1) / 0', 'ROLLBACK TO s; SELECT bool_or(is_used) FROM cairn_connections');
    my $parallel = q{SELECT FROM pg_settings, set_config(name, 'on', true) WHERE name IN ('force_parallel_mode', 'debug_parallel_query')};
    $sessions{A}->ask("COMMIT; CREATE FUNCTION public.total() RETURNS int STABLE PARALLEL SAFE LANGUAGE sql AS 'SELECT sum(v) FROM t'");
    both('a parallel worker can read', '30', "BEGIN; $parallel; SELECT total()");
    ours("but not where it would be wrong: $_", '0A000', "$_; $parallel; SELECT total()") for 'BEGIN; DELETE FROM t', $serializable;
    is($postgres->value('SET search_path = ours, public; SELECT stable(1) + transfer() + stable(2)'), 30, "also in a session's first statement");
};

subtest 'SERIALIZABLE' => sub {
    both('a transaction that writes only local tables has its reads checked', '10 10 40001',
        "$serializable; SELECT v FROM t WHERE id = 1; UPDATE n SET v = 0 WHERE id = 1",
        "B: $serializable; SELECT v FROM n WHERE id = 1; UPDATE t SET v = 0 WHERE id = 1; COMMIT", 'COMMIT');
    ours('so has one that writes only through postgres_fdw', '10 40001',
        "$serializable; SELECT v FROM t WHERE id = 1; INSERT INTO far VALUES (7)", 'B: UPDATE t SET v = 0', 'COMMIT');
    both('one that writes nothing never fails', '30 10', "$serializable; SELECT sum(v) FROM t; SELECT v FROM t WHERE id = 1",
        'B: UPDATE t SET v = 0', 'COMMIT');
    both('reads count although their savepoint was rolled back', '20 10 40001',
        "$serializable; SAVEPOINT s; SELECT v FROM t WHERE id = 2; ROLLBACK TO s; UPDATE t SET v = 0 WHERE id = 1",
        "B: $serializable; SELECT v FROM t WHERE id = 1; UPDATE t SET v = 0 WHERE id = 2; COMMIT", 'COMMIT');
    both('two transactions cannot each insert what the other has counted', '40001 1|10 2|20 4|2',
        "$serializable; INSERT INTO t SELECT 3, count(*) FROM t", "B: $serializable; INSERT INTO t SELECT 4, count(*) FROM t; COMMIT", 'COMMIT', $rows);
    both('a transaction may write into the range that it has scanned', '1|11 2|21 3|2',
        "$serializable; UPDATE t SET v = v + 1; INSERT INTO t SELECT 3, count(*) FROM t; COMMIT", $rows);

    both("a key that was read as absent is a conflict, not a duplicate: $_", '0 40001',
        "$serializable; SELECT count(*) FROM t WHERE $_",
        "B: $serializable; INSERT INTO t SELECT 3, count(*) FROM t WHERE $_; COMMIT", 'INSERT INTO t VALUES (3, 1)') for 'id = 3', 'id > 2';
    both('a key that was not read is a duplicate', '10 23505', "$serializable; SELECT v FROM t WHERE id = 1",
        'B: INSERT INTO t VALUES (3, 0)', 'INSERT INTO t VALUES (3, 1)');
    both('so is one that was read as present', '30 23505', "$serializable; SELECT sum(v) FROM t", 'INSERT INTO t VALUES (2, 1)');

    my $write = 'UPDATE t SET v = 0 WHERE id = 1';
    ours("a scan conflicts with $_", '30 40001', "$serializable; SELECT sum(v) FROM t; $write", "B: $_", 'COMMIT')
        for 'INSERT INTO t VALUES (3, 0)', 'UPDATE t SET v = 0 WHERE id = 2', 'DELETE FROM t WHERE id = 2';
    ours('a bulk load is checked too', '30 40001',
        "$serializable; SELECT sum(v) FROM t; INSERT INTO kv SELECT 'load/' || g, repeat('x', 900000) FROM generate_series(1, 10) g",
        'B: INSERT INTO t VALUES (3, 0)', 'COMMIT');

    $sessions{A}->ask(q{COMMIT; INSERT INTO kv SELECT format('q/%s/1', g), 'x' FROM generate_series(100, 399) g});
    for (['ASC', 'q/100/1', 'q/100/2', 'q/100/0'], ['DESC', 'q/399/1', 'q/399/0', 'q/399/2']) {
        my ($order, $first, $beyond, $before) = @$_;
        my $begin = "$serializable; SELECT key FROM kv WHERE key LIKE 'q/%' ORDER BY key $order LIMIT 1; $write";
        ours("LIMIT leaves the rest of a range unchecked ($order)", $first, $begin, "B: INSERT INTO kv VALUES ('$beyond', 'x')", 'COMMIT');
        ours('but not the part that was read', "$first 40001", $begin, "B: INSERT INTO kv VALUES ('$before', 'x')", 'COMMIT');
    }
    my $many = "$serializable; SELECT min((SELECT count(*) FROM kv WHERE key LIKE 'q/' || g || '/%')) FROM generate_series(100, 399) g; $write";
    ours('a transaction may scan more ranges than the cluster checks', '1', $many, 'COMMIT');
    ours('and each is covered', '1 40001', $many, "B: INSERT INTO kv VALUES ('q/$_/5', 'x')", 'COMMIT') for 101, 398;

    $cluster->cairn('import', '-', { input => join '', map { qq({"key":"$_","value":"x","link":"00000000000000aa"}\n) } qw(linked/a elsewhere) });
    my $linked = "$serializable; SELECT value FROM kv WHERE key LIKE 'linked/%'; $write";
    ours('a scan may include a hard link', 'x', $linked, 'COMMIT');
    ours('and conflicts with a write through its other name', 'x 40001', $linked, "B: UPDATE kv SET value = 'y' WHERE key = 'elsewhere'", 'COMMIT');

    my $too_many = 16 * 16384 + 1;
    $sessions{A}->ask("INSERT INTO kv SELECT 'big/' || g, '' FROM generate_series(1, $too_many) g");
    ours('a range that is too large to check is refused', "$too_many 54000 1|10 2|20",
        "$serializable; SELECT count(*) FROM kv WHERE key LIKE 'big/%'; $write", 'COMMIT', $rows);
    ours('PREPARE TRANSACTION is refused if reads would have to be checked', '30 0A000',
        "$serializable; SELECT sum(v) FROM t; UPDATE n SET v = 0", "PREPARE TRANSACTION 'p'");
};

$_->close for values %sessions;
done_testing;
