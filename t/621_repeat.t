#!/usr/bin/perl
# Shows what happens when several sessions change the same rows. A single statement is rerun on the
# current row, including its WHERE clause, triggers and RETURNING. What cannot be rerun fails with
# 40001, and nothing is applied.
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use POSIX ();
use Test::More;
use Time::HiRes qw(time sleep);

my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my ($one, $two) = ($postgres->session, $postgres->session);
is($postgres->value(<<'SQL'), '', 'tables');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int, note text) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE FUNCTION slow(int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.5); RETURN $1; END $$;
INSERT INTO t VALUES (1, 0, 'a');
SQL

# Session one's statement reads the row, then session two changes it, then session one continues.
sub meanwhile {
    my ($slow, $other) = @_;
    $one->send($slow);
    sleep 0.25;
    is($two->ask($other), '', "meanwhile: $other");
    return $one->receive;
}
sub row { return $postgres->value('SELECT v, note FROM t WHERE id = 1'); }

subtest 'a statement that is a transaction' => sub {
    is(meanwhile('UPDATE t SET v = slow(v) + 1 WHERE id = 1', 'UPDATE t SET v = v + 10, note = $$b$$ WHERE id = 1'), '', 'succeeds');
    is(row(), '11|b', 'no update is lost');
    is(meanwhile('UPDATE t SET v = slow(v) + 1 WHERE id = 1 RETURNING v, note', 'UPDATE t SET v = v + 10, note = $$c$$ WHERE id = 1'), "22|c\n",
       'RETURNING has the new row, once');
    is(meanwhile('UPDATE t SET v = slow(v) + 1 WHERE id = 1 AND note = $$c$$ RETURNING v', 'UPDATE t SET note = $$d$$ WHERE id = 1'), '',
       'a row that WHERE no longer holds for is left alone');
    is($one->ask('SELECT :ROW_COUNT'), "0\n", 'and not counted');
    is(row(), '22|d', 'as it was');
    is(meanwhile('WITH u AS (UPDATE t SET v = slow(v) + 1 WHERE id = 1 RETURNING v) SELECT v * 2 FROM u', 'UPDATE t SET v = 21 WHERE id = 1'), "44\n", 'in a WITH');
    is(meanwhile('DELETE FROM t WHERE id = 1 AND slow(v) = 22', 'UPDATE t SET v = 23 WHERE id = 1'), '', 'DELETE looks again, too');
    is(row(), '23|d', 'and finds another row');
    is(meanwhile('UPDATE t SET v = slow(v) + 1', 'UPDATE t SET v = 30 WHERE id = 1'), '', 'without a key');
    is(row(), '31|d', 'the same');
};

subtest 'triggers' => sub {
    is($postgres->value(<<'SQL'), '', 'one that changes the row');
CREATE TABLE log (v int);
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := 'was ' || OLD.v; RETURN NEW; END $$;
CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log VALUES (NEW.v); RETURN NEW; END $$;
CREATE TRIGGER stamp BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION stamp();
SQL
    meanwhile('UPDATE t SET v = slow(v) + 1 WHERE id = 1', 'UPDATE t SET v = 40 WHERE id = 1');
    is(row(), '41|was 40', 'sees the row as it is');
    $postgres->value('CREATE TRIGGER log AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION log()');
    like(meanwhile('UPDATE t SET v = slow(v) + 1 WHERE id = 1', 'UPDATE t SET v = 50 WHERE id = 1'), qr/ERROR:  40001/, 'one that writes a local table cannot run twice');
    is($postgres->value('SELECT * FROM log'), '50', 'and leaves nothing');
    $postgres->value('DROP TRIGGER log ON t; DROP TRIGGER stamp ON t');
};

subtest 'COMMIT repeats nothing that uses postgres_fdw' => sub {
    my ($host, $port, $database) = split /\|/, $postgres->value(
        q{SELECT current_setting('unix_socket_directories'), current_setting('port'), current_database()});
    is($postgres->value(<<"SQL"), '', 'a table of postgres_fdw');
CREATE EXTENSION postgres_fdw;
CREATE SERVER loop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '$host', port '$port', dbname '$database');
CREATE USER MAPPING FOR CURRENT_USER SERVER loop;
CREATE TABLE rate AS SELECT 1 AS n;
CREATE FOREIGN TABLE far (n int) SERVER loop OPTIONS (table_name 'rate');
CREATE FUNCTION far_rate() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM far); END';
CREATE TABLE notes (n int);
SQL
    for my $change ('v + n FROM far', 'v + far_rate()', 'CASE WHEN v = 110 THEN far_rate() ELSE 0 END') {
        $two->ask('UPDATE t SET v = 10 WHERE id = 1');
        is($one->ask("BEGIN; INSERT INTO notes VALUES (1); UPDATE t SET v = $change WHERE id = 1"), '', $change);
        $two->ask('UPDATE t SET v = 110 WHERE id = 1');
        like($one->ask('COMMIT'), qr/ERROR:  40001(?s:.*)foreign table "far"/, 'a conflict, and no crash');
        is($two->ask('SELECT v, (SELECT count(*) FROM notes) FROM t WHERE id = 1'), "110|0\n", 'nothing is applied');
    }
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

subtest 'transaction blocks' => sub {
    $one->ask('BEGIN');
    is($one->ask('UPDATE t SET v = v + 1 WHERE id = 1'), '', 'a statement alone in its block');
    $two->ask('UPDATE t SET v = 60 WHERE id = 1');
    is($one->ask('COMMIT'), '', 'is repeated by COMMIT');
    like(row(), qr/^61\|/, 'on the new row');

    for my $case (['SELECT v FROM t WHERE id = 1', 'that has read the row before', 'UPDATE t SET v = v + 1 WHERE id = 1'],
                  ['SELECT 1', 'whose WHERE no longer holds', 'UPDATE t SET v = v + 1 WHERE v = 61'],
                  ['SELECT 1', 'whose client has seen the result', 'UPDATE t SET v = v + 1 WHERE id = 1 RETURNING v']) {
        $postgres->value('UPDATE t SET v = 61 WHERE id = 1');
        $one->ask('BEGIN');
        $one->ask($case->[0]);
        $one->ask($case->[2]);
        $two->ask('UPDATE t SET v = 70 WHERE id = 1');
        like($one->ask('COMMIT'), qr/ERROR:  40001(?s:.*)Key "t\/1" had version(?s:.*)HINT:.*retried/, "a block $case->[1] fails");
        like(row(), qr/^70\|/, 'with nothing applied');
    }
    like(($postgres->bench("\\startpipeline\nUPDATE t SET v = 0 WHERE id = 1;\nSELECT 1 / 0;\n\\endpipeline\n", '-M', 'extended', '-t', 1))[2],
         qr/division by zero/, 'a pipeline is one transaction');
    like($one->ask('UPDATE t SET v = 0 WHERE id = 1\; SELECT 1 / 0'), qr/22012/, 'and so are statements that are sent together');
    like(row(), qr/^70\|/, 'their failures leave nothing');
};

subtest 'eight clients, one row' => sub {
    my $total = 0;
    $postgres->value('UPDATE t SET v = 0 WHERE id = 1');
    for my $case (['simple', 'UPDATE t SET v = v + 1 WHERE id = 1;'], ['prepared', 'UPDATE t SET v = v + 1 WHERE id = 1 RETURNING v;'],
                  ['extended', "BEGIN;\nUPDATE t SET v = v + 1 WHERE id = 1;\nCOMMIT;"]) {
        my (undef, $out, $err) = $postgres->bench($case->[1], '-M', $case->[0], '-c', 8, '-t', 25);
        like($out, qr/actually processed: 200\/200/, "none fails: $case->[0]") or diag $err;
        $total += 200;
        is($postgres->value('SELECT v FROM t WHERE id = 1'), $total, 'and none is lost');
    }
};

subtest 'FOR UPDATE' => sub {
    $postgres->value("INSERT INTO t VALUES (7, 1, 'a'), (8, 1, 'b')");
    for my $case (['UPDATE t SET v = 2 WHERE id = 8', 'another row is written'], ['UPDATE t SET v = 2 WHERE id = 7', 'the row is written'], ['SELECT 1', 'nothing is written']) {
        $one->ask($_) for 'BEGIN', 'SELECT v FROM t WHERE id = 7 FOR UPDATE', $case->[0];
        is($one->ask('COMMIT'), '', "nobody else: $case->[1]");
        $one->ask($_) for 'BEGIN', 'SELECT v FROM t WHERE id = 7 FOR UPDATE', $case->[0];
        is($two->ask('UPDATE t SET v = 70 WHERE id = 7'), '', 'another client does not wait');
        like($one->ask('COMMIT'), qr/ERROR:  40001(?s:.*)Key "t\/7" had version/, "and is found at COMMIT: $case->[1]");
        is($postgres->value('SELECT v FROM t WHERE id = 7'), 70, 'with nothing applied');
    }
    $one->ask($_) for 'BEGIN', 'SAVEPOINT s', 'SELECT v FROM t WHERE id = 7 FOR UPDATE', 'ROLLBACK TO s';
    $two->ask('DELETE FROM t WHERE id = 7');
    is($one->ask('COMMIT'), '', 'ROLLBACK TO forgets it');
};

subtest 'eight clients, one row that is not there yet' => sub {
    local $ENV{PGOPTIONS} = '-c session_preload_libraries=cairn_fdw';
    for my $id (101 .. 105) {
        my (undef, $out, $err) = $postgres->bench("INSERT INTO t VALUES ($id, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v;", '-c', 8, '-t', 10);
        like($out, qr/actually processed: 80\/80/, 'none fails') or diag $err;
        is($postgres->value("SELECT v FROM t WHERE id = $id"), 80, 'and each counts');
    }
    $postgres->value('DELETE FROM t WHERE id > 1');
};

# One row changes repeatedly while a statement writes many rows.
subtest 'many rows' => sub {
    $postgres->value("INSERT INTO t SELECT g, 0, 'x' FROM generate_series(2, 6000) g");
    my $pid = fork // die;
    if ($pid == 0) {
        my $session = $postgres->session;
        while (1) {
            $session->ask('UPDATE t SET note = $$y$$ WHERE id = 5990');
            sleep rand 0.3;
        }
    }
    my $deadline = time + 15;
    my ($sum, %seen) = (0);
    $postgres->value('UPDATE t SET v = 0');
    while (time < $deadline) {
        my $text = $one->ask('UPDATE t SET v = v + 1');
        my $state = $text =~ /ERROR:  (\w+)/ ? $1 : 'none';
        $seen{$state}++;
        $sum += 6000 if $state eq 'none';
        my $written = $postgres->value('SELECT sum(v), count(DISTINCT v) FROM t');
        is($written, "$sum|1", "$state: all or none") if $written ne "$sum|1";
    }
    kill 'TERM', $pid;
    waitpid $pid, 0;
    cmp_ok($seen{none}, '>', 3, 'all are changed, each time') or diag explain \%seen;
    is(join(' ', grep { !/^(none|40001)$/ } keys %seen), '', 'or none of them, and 40001 says so');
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
        my $pid = fork // die;
        if ($pid == 0) {
            my (undef, $out) = run_command(['psql', '-XqAt'], input => $script, timeout => 120);
            print $write $out;
            close $write;
            POSIX::_exit(0);
        }
        close $write;
        push @children, [$pid, $read];
    }
    for (@children) {
        my ($pid, $read) = @$_;
        /^(\w+) (\d+)$/ and $count{$1} += $2 while <$read>;
        waitpid $pid, 0;
    }
    cmp_ok($count{made}, '>', 150, "$count{made} rows were made by four clients");
    is($count{gone} + $postgres->value("SELECT count(*) FROM kv WHERE key = 'once'"), $count{made}, 'each was deleted once, or is there');
    is($count{changed}, 0, 'what never was is not changed');
};
done_testing;
