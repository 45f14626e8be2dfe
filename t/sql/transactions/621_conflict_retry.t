#!/usr/bin/perl
# Shows what happens when a client that takes no row locks changes a row before the commit. An
# autocommit statement is rolled back and run again, and a block's only statement is computed again
# if that is certain to be right. Everything else fails with 40001, and nothing is applied.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Postgres;
use POSIX ();
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my ($one, $two) = ($postgres->session, $postgres->session);
chomp(my $pid = $one->ask('SELECT pg_backend_pid()'));
my ($host, $port, $database) = split /\|/, $postgres->value(
    q{SELECT current_setting('unix_socket_directories'), current_setting('port'), current_database()});
is($postgres->value(<<"SQL" . <<'SQL'), '', 'tables');
CREATE EXTENSION postgres_fdw;
CREATE SERVER loop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '$host', port '$port', dbname '$database');
SQL
CREATE USER MAPPING FOR CURRENT_USER SERVER loop;
CREATE TABLE log (v int);
CREATE TABLE rate AS SELECT 1 AS n;
CREATE FOREIGN TABLE far_log (v int) SERVER loop OPTIONS (table_name 'log');
CREATE FOREIGN TABLE far (n int) SERVER loop OPTIONS (table_name 'rate');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int CHECK (v < 1000), note text) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE whole (id int OPTIONS (key '1'), v int CHECK (v < 1000), doc jsonb OPTIONS (role 'document'))
    SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE FUNCTION far_rate() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM far); END';
CREATE FUNCTION gate(v int) RETURNS int LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN v; END';
INSERT INTO t VALUES (1, 0, 'a'), (2, 0, 'a');
SQL

# Sets v of row 1 through the command line, or deletes the row.
sub outside {
    my ($v) = @_;
    $cluster->cairn(defined $v ? ('put', 't/1', qq({"v":$v,"note":"outside"})) : ('del', 't/1'));
}
sub row { return $two->ask('SELECT v, note FROM t WHERE id = 1') =~ s/\n//r; }

# Runs a statement in session one. It reads row 1 with v = 10, and then waits in gate() or for row 2.
# Meanwhile another client sets v.
sub meanwhile {
    my ($statement, $v) = @_;
    outside(10);
    $two->ask('BEGIN; SELECT pg_advisory_xact_lock(1) FROM t WHERE id = 2 FOR UPDATE');
    $one->send($statement);
    $postgres->wait_locked($pid);
    outside($v);
    $two->ask('COMMIT');
    return $one->receive;
}

subtest 'an autocommit statement' => sub {
    is(meanwhile('UPDATE t SET v = gate(v) + 1 WHERE id = 1', 20), '', 'succeeds');
    is(row(), '21|outside', 'no update is lost');
    is(meanwhile('UPDATE t SET v = gate(v) + 1 WHERE id = 1 RETURNING v', 30), "31\n", 'RETURNING has the new row, once');
    is(meanwhile('UPDATE t SET v = gate(v) + 1 WHERE id = 1 AND v = 10 RETURNING v', 40), '', 'WHERE applies again');
    is($one->ask('SELECT :ROW_COUNT') . row(), "0\n40|outside", 'and the row is neither counted nor changed');
    is(meanwhile('WITH u AS (UPDATE t SET v = gate(v) + 1 WHERE id = 1 RETURNING v) SELECT v * 2 FROM u', 21), "44\n", 'in a WITH');
    is(meanwhile('WITH u AS (UPDATE t SET v = gate(v) + 1 WHERE id = 1) INSERT INTO log VALUES (7)', 21), '', 'beside a local write');
    is($two->ask('DELETE FROM log RETURNING v') . row(), "7\n22|outside", 'each of which happens once');
    is(meanwhile('DELETE FROM t WHERE id = 1 AND gate(v) = 10', 23) . row(), '23|outside', 'DELETE checks again, too');
    is(meanwhile('UPDATE t SET v = v + 1 RETURNING id, v', 50), "1|51\n2|1\n", 'several rows, without a function');
    is(meanwhile('INSERT INTO t VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET v = gate(t.v) + 5 RETURNING v', undef), "5\n", 'an upsert');
    $one->ask('PREPARE gated (int) AS UPDATE t SET v = gate(v) + $1 WHERE id = 1 RETURNING v');
    is(meanwhile('EXECUTE gated (2)', 20), "22\n", 'a prepared statement');
    like(meanwhile(q{DO 'BEGIN EXECUTE ''EXECUTE gated (2)''; END'}, 20), qr/ERROR:  40001/, 'but not in a function');
    like(meanwhile('UPDATE t SET v = gate(v) + 1 WHERE id = 1', 999), qr/ERROR:  23514/, 'a later attempt can fail');
    is($one->ask('SELECT v FROM t WHERE id = 1'), "999\n", 'which leaves the session usable');
};

subtest 'settings that change before COMMIT' => sub {
    for my $case (['work_mem = 8192', qr/\A\z/, '21|outside'], ['extra_float_digits = -10', qr/40001/, '20|outside']) {
        my ($setting, $answer, $row) = @$case;
        outside(10);
        $one->ask("BEGIN; UPDATE t SET v = v + 1 WHERE id = 1; SET LOCAL $setting");
        outside(20);
        like($one->ask('COMMIT'), $answer, "COMMIT after $setting");
        is(row(), $row, 'the row is recomputed only if conversions are unaffected');
    }
};

subtest 'what triggers did is rolled back' => sub {
    is($postgres->value(<<'SQL'), '', 'triggers');
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := 'was ' || OLD.v; RETURN NEW; END $$;
CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO log VALUES (NEW.v); INSERT INTO far_log VALUES (-NEW.v); INSERT INTO kv VALUES ('log/' || NEW.v, ''); RETURN NEW;
END $$;
CREATE TRIGGER stamp BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION stamp();
CREATE TRIGGER log AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION log();
SQL
    is(meanwhile('UPDATE t SET v = gate(v) + 1 WHERE id = 1', 40) . row(), '41|was 40', 'a BEFORE trigger sees the new row');
    is($two->ask("SELECT v::text FROM log UNION ALL SELECT key FROM kv WHERE key LIKE 'log/%' ORDER BY 1"), "-41\n41\nlog/41\n",
       'local, postgres_fdw and Cairn tables show only the last attempt');
    $postgres->value('DROP TRIGGER log ON t; DROP TRIGGER stamp ON t; DELETE FROM log');
};

subtest 'what can still fail comes before the commit' => sub {
    is($postgres->value(<<'SQL'), '', 'a deferred constraint');
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
CREATE FUNCTION orphan() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO child VALUES (5); RETURN NULL; END';
CREATE TRIGGER orphan AFTER DELETE ON t FOR EACH STATEMENT EXECUTE FUNCTION orphan();
SQL
    outside(10);
    like($one->ask('DELETE FROM t WHERE id = 1'), qr/ERROR:  23503/, 'fails the statement');
    $postgres->value('DROP TRIGGER orphan ON t');
    like($postgres->value("SET client_encoding = 'LATIN1';\nUPDATE t SET v = 0 WHERE id = 1 RETURNING chr(8364)"), qr/ERROR:  22P05/,
         'and so does a result that the client cannot receive');
    like(($postgres->bench("\\startpipeline\nUPDATE t SET v = 0 WHERE id = 1;\nSELECT 1 / 0;\n\\endpipeline\n", '-M', 'extended', '-t', 1))[2],
         qr/division by zero/, 'a pipeline is one transaction');
    like($one->ask('UPDATE t SET v = 0 WHERE id = 1\; SELECT 1 / 0'), qr/22012/, 'and so are statements that are sent together');
    is(row(), '10|outside', 'none of them leaves anything');
};

subtest 'an upsert through a security_barrier view' => sub {
    my %came;
    is($postgres->value(<<'SQL'), '', 'tables');
CREATE TABLE native (id int PRIMARY KEY, v int);
CREATE FOREIGN TABLE ours (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 'ours/', format 'json');
SQL
    for my $table (qw(native ours)) {
        $one->ask("INSERT INTO $table VALUES (1, 10), (2, 20)");
        $one->ask("CREATE VIEW ${table}_view WITH (security_barrier) AS SELECT * FROM $table WHERE v < 15 WITH CHECK OPTION");
        for my $rest ('(2, 10) ON CONFLICT (id) DO UPDATE SET v = 10', '(2, 10) ON CONFLICT (id) DO UPDATE SET v = 10 WHERE w.v = 21',
                      '(2, 10) ON CONFLICT (id) DO NOTHING', '(1, 10) ON CONFLICT (id) DO UPDATE SET v = 11') {
            my $answer = $one->ask("INSERT INTO ${table}_view AS w VALUES $rest RETURNING v");
            push @{ $came{$table} }, $answer =~ /ERROR:  (\w+)/ ? $1 : $answer;
        }
        push @{ $came{$table} }, $one->ask("SELECT v FROM $table ORDER BY id");
    }
    is($came{ours}[-1], "11\n20\n", 'the hidden row is unchanged, the visible one is changed');
    is_deeply($came{ours}, $came{native}, 'as on a local table') if $came{native}[0] eq '55000';
};

# Runs the statements in a block while row 1 has v = 10. Before the COMMIT, another client sets v.
sub block {
    my ($statements, $v) = @_;
    outside(10);
    unlike($one->ask("BEGIN; $statements"), qr/ERROR/, $statements);
    outside($v);
    return $one->ask('COMMIT');
}

subtest 'the only write of a block is computed again' => sub {
    $one->ask('PREPARE add (int) AS UPDATE t SET v = v + $1 WHERE id = 1; SET plan_cache_mode = force_generic_plan');
    for (['UPDATE t SET v = v + 1 WHERE id = 1', '61|outside'],
         ['EXECUTE add (2)', '62|outside'],
         ["UPDATE t SET note = v::text || note, v = 1 WHERE v > 5 AND now() > to_timestamp(v)", '1|60outside'],
         ['UPDATE t SET v = v + 1 WHERE id = 1; INSERT INTO log VALUES (1); DELETE FROM log', '61|outside'],
         ['INSERT INTO t VALUES (1, 3) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v', '63|outside'],
         [q(UPDATE kv SET value = '{"v":7}' WHERE key = 't/1'), '7|'],
         [q(UPDATE whole SET doc = doc || '{"note":"doc"}' WHERE id = 1), '60|doc'],
         [q(INSERT INTO whole (id, doc) VALUES (1, '{"note":"new"}') ON CONFLICT (id) DO UPDATE SET doc = whole.doc || excluded.doc), '60|new'],
         ['DELETE FROM t WHERE id = 1', '']) {
        my ($statements, $expected) = @$_;
        is(block($statements, 60) . row(), $expected, 'on the new row');
    }
    like(block('UPDATE t SET v = v + 1 WHERE id = 1', 999), qr/ERROR:  23514/, 'constraints apply');
    like(block(q(UPDATE whole SET doc = jsonb_set(doc, '{v}', (v + 1)::text::jsonb) WHERE id = 1), 999), qr/ERROR:  23514/, 'also through a document');
    like(block('UPDATE t SET v = v + 1 WHERE id = 1', undef), qr/ERROR:  40001(?s:.*)is gone/, 'a deleted row is a conflict');
};

subtest 'of many rows, only the changed ones are computed again' => sub {
    is($postgres->value(<<'SQL'), '', 'a table');
CREATE FOREIGN TABLE many (id int OPTIONS (key '1') NOT NULL, v int CHECK (v < 1000)) SERVER cairn OPTIONS (prefix 'many/', format 'json');
SQL
    # Sets v in the rows with these ids, or deletes them. It takes no row locks.
    my $beside = sub {
        my ($v, @ids) = @_;
        my $writes = join '', map { defined $v ? qq(put many/$_ {"v":$v}\n) : "delete many/$_\n" } @ids;
        my ($exit, undef, $error) = $cluster->cairn(qw(--timeout 60s txn), { input => $writes });
        die $error if $exit ne '0';
    };
    my @all = 1 .. 1500;
    my $values = "SELECT string_agg(v || '*' || n, ' ' ORDER BY v) FROM (SELECT v, count(*) AS n FROM many GROUP BY v) g";
    my $fill = 'DELETE FROM many; INSERT INTO many SELECT g, 0 FROM generate_series(1, 1500) g';
    my $add = 'UPDATE many SET v = v + 1 WHERE v < 100';
    for ([$add, 'one row', sub { $beside->(10, 700) }, '', '1*1499 11*1'],
         [$add, 'a third', sub { $beside->(10, grep { $_ % 3 == 0 } @all) }, '', '1*1000 11*500'],
         [$add, 'all rows', sub { $beside->(10, @all) }, '', '11*1500'],
         ["$add AND id <= 20", 'half', sub { $beside->(10, grep { $_ % 2 == 0 } @all) }, '', '0*740 1*10 10*740 11*10'],
         ['DELETE FROM many WHERE id > 2 AND v < 100', 'half', sub { $beside->(10, grep { $_ % 2 == 0 } @all) }, '', '0*1 10*1'],
         [$add, 'a row that no longer matches', sub { $beside->(10, @all); $beside->(100, 999) }, '40001', '10*1499 100*1'],
         [$add, 'a row that is gone', sub { $beside->(undef, 700) }, '40001', '0*1499'],
         ['UPDATE many SET v = v + 1', 'a row at its limit', sub { $beside->(999, 700) }, '23514', '0*1499 999*1']) {
        my ($statement, $name, $change, $error, $expected) = @$_;
        $one->ask("$fill; BEGIN; $statement");
        $change->();
        is($one->ask('COMMIT') =~ s/^ERROR:  (\w+).*/$1/sr, $error, "$statement, beside a change of $name");
        is($two->ask($values), "$expected\n", 'leaves the right values');
    }

    $one->ask("$fill; BEGIN; $add");
    $beside->(10, 998);
    $two->send('UPDATE many SET v = v + 10 WHERE id = 998');
    wait_until('a wait in the cluster', sub { $postgres->value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'") });
    is($one->ask('COMMIT') . $two->receive . $two->ask($values), "1*1499 21*1\n", 'a changed row stays locked until COMMIT');

    # The statement has read all rows when it waits for the last one.
    for ([10, '1500', '1*1499 11*1'], [100, '1499', '1*1499 100*1']) {
        my ($v, $count, $expected) = @$_;
        $one->ask($fill);
        $two->ask('BEGIN; SELECT 1 FROM many WHERE id = 999 FOR UPDATE');
        $one->send($add);
        $postgres->wait_locked($pid);
        $cluster->cairn('put', 'many/1', qq({"v":$v}));
        $two->ask('COMMIT');
        is($one->receive . $one->ask('SELECT :ROW_COUNT') . $two->ask($values), "$count\n$expected\n", "in autocommit mode, beside v = $v");
    }

    $one->ask($fill);
    $cluster->cairn('import', '-', { input => join '', map { qq({"key":"$_","value":"{\\"v\\":5}","link":"00000000000000aa"}\n) } 'many/0', 'other' });
    $one->ask("BEGIN; $add");
    $beside->(10, 700);
    is($one->ask('COMMIT') . $two->ask($values), "1*1499 6*1 11*1\n", 'one of the rows is a hard link');
    like(($cluster->cairn('get', 'other'))[1], qr/"v": ?6/, 'whose other name shows the change');
};

subtest 'other blocks fail' => sub {
    for my $statements ('SELECT v FROM t WHERE id = 1; UPDATE t SET v = v + 1 WHERE id = 1',
                        'UPDATE t SET v = v + 1 WHERE id = 1; SELECT v FROM t WHERE id = 1',
                        'UPDATE t SET v = v + 1 WHERE v = 10',
                        'UPDATE t SET v = v + 1 WHERE v <= 10',
                        'UPDATE t SET id = id * id',
                        'UPDATE t SET v = v + 1 WHERE id = 1 RETURNING v',
                        'UPDATE t SET note = concat(v, note) WHERE id = 1',
                        'UPDATE t SET id = 5 WHERE id = 1',
                        'UPDATE t SET v = v + (SELECT n FROM rate) WHERE id = 1',
                        'INSERT INTO log VALUES (1); UPDATE t SET v = v + n FROM far WHERE id = 1',
                        'INSERT INTO log VALUES (1); UPDATE t SET v = v + far_rate() WHERE id = 1',
                        'UPDATE t SET v = v + 1 WHERE id = 1; ALTER TABLE t DROP COLUMN note',
                        'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; UPDATE t SET v = v + 1 WHERE id = 1',
                        'SELECT v FROM t WHERE id = 1 FOR SHARE',
                        'SELECT v FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET v = 2 WHERE id = 2',
                        'SELECT v FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET v = 2 WHERE id = 1') {
        like(block($statements, 70), qr/ERROR:  40001(?s:.*)Key "t\/1" had version(?s:.*)HINT:.*retried/, 'at COMMIT');
        is(row() . $two->ask('SELECT v FROM log'), '70|outside', 'with nothing applied');
    }
    is(block('SAVEPOINT s; SELECT v FROM t WHERE id = 1 FOR UPDATE; ROLLBACK TO s', 70), '', 'ROLLBACK TO forgets a lock');
    is(block('SELECT v FROM t WHERE id = 1 FOR KEY SHARE', 70), '', 'FOR KEY SHARE allows an update');
    like(block('SELECT v FROM t WHERE id = 1 FOR KEY SHARE', undef), qr/ERROR:  40001(?s:.*)was deleted/, 'but no delete');
};

subtest 'eight clients, one row' => sub {
    my $total = 0;
    outside(0);
    for my $case (['simple', 'UPDATE t SET v = v + 1 WHERE id = 1;'], ['prepared', 'UPDATE t SET v = v + 1 WHERE id = 1 RETURNING v;'],
                  ['extended', "BEGIN;\nUPDATE t SET v = v + 1 WHERE id = 1;\nCOMMIT;"]) {
        my (undef, $out, $err) = $postgres->bench($case->[1], '-M', $case->[0], '-c', 8, '-t', 25);
        like($out, qr/actually processed: 200\/200/, "none fails: $case->[0]") or diag $err;
        $total += 200;
        is($postgres->value('SELECT v FROM t WHERE id = 1'), $total, 'and none is lost');
    }
};

subtest 'eight clients, one row that is not there yet' => sub {
    local $ENV{PGOPTIONS} = '-c session_preload_libraries=cairn_fdw';
    for my $id (101 .. 105) {
        my (undef, $out, $err) = $postgres->bench("INSERT INTO t VALUES ($id, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v;", '-c', 8, '-t', 10);
        like($out, qr/actually processed: 80\/80/, 'none fails') or diag $err;
        is($postgres->value("SELECT v FROM t WHERE id = $id"), 80, 'and each counts');
    }
};
$_->close for $one, $two;
# A DELETE or UPDATE that does not read its row gets its row count from the commit.
subtest 'row counts of statements that write unseen' => sub {
    $postgres->value("DELETE FROM kv WHERE key IN ('once', 'never')");
    my $script = join '', map { <<'SQL' } 1 .. 150;
INSERT INTO kv (key, value) VALUES ('once', 'x');
\echo made :ROW_COUNT
UPDATE kv SET value = 'y' WHERE key = 'never';
\echo changed :ROW_COUNT
DELETE FROM kv WHERE key = 'once';
\echo gone :ROW_COUNT
SQL
    my (@children, %count);
    for (1 .. 4) {
        pipe my $read, my $write or die;
        my $child = fork // die;
        if ($child == 0) {
            my (undef, $out) = run_command(['psql', '-XqAt'], input => $script, timeout => 120);
            print $write $out;
            close $write;
            POSIX::_exit(0);
        }
        close $write;
        push @children, [$child, $read];
    }
    for (@children) {
        my ($child, $read) = @$_;
        /^(\w+) (\d+)$/ and $count{$1} += $2 while <$read>;
        waitpid $child, 0;
    }
    cmp_ok($count{made}, '>', 150, "$count{made} rows were made by four clients");
    is($count{gone} + $postgres->value("SELECT count(*) FROM kv WHERE key = 'once'"), $count{made}, 'each was deleted once, or is there');
    is($count{changed}, 0, 'what never was is not changed');
};
done_testing;
