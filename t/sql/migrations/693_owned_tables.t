#!/usr/bin/perl
# Owned tables: only databases that have joined reach the rows, each migration is published or fails,
# and only cairn_drop deletes. The databases a and b share the directory shop/. Nothing is preloaded.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use List::Util qw(min);
use Test::More;

my $KEY      = "OPTIONS (key '1')";
my $JOIN     = "SELECT cairn_join('app')";
my $AS_DUMP  = 'SET check_function_bodies = off; SET row_security = off';
my $UNJOINED = qr/55000: this database has not joined.*Joining shares the live rows/s;
my $OUTDATED = qr/55000: the definition of foreign table "\w+" is outdated.*cairn_join/s;
my $ABSENT   = qr/55000: owned table "\w+" has no definition in the cluster/;

sub new_cluster { return Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4), @_ ]) }

my $cluster  = new_cluster();
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

# Runs statements in a new session. Returns their rows, or the error.
sub ask { local $ENV{PGDATABASE} = shift; return $postgres->value(join ";\n", @_) }
sub must    { my $said = ask(@_); die $said if $said =~ /ERROR|FATAL|closed/; return $said }
sub session { local $ENV{PGDATABASE} = shift; return $postgres->session }
sub create  { return "CREATE FOREIGN TABLE $_[0] (id bigserial $KEY, " . ($_[1] // 'n int') . ') SERVER app' }
sub stored  { return must('postgres', "SELECT key, version FROM kv WHERE key ~ '$_[0]' ORDER BY 1") }
sub put     { return must('postgres', "INSERT INTO kv VALUES ('$_[0]', '$_[1]')") }

sub setup {
    my ($database, $directory, $target) = @_;
    return join '', ($target // $cluster)->cairn(qw(sql setup --no-preload --owns), $directory, "dbname=$database");
}

sub new_database {
    my ($database) = @_;
    must('postgres', "CREATE DATABASE $database");
    like(setup(@_), qr/^0.*server app: created/s, "sql setup --owns in $database");
    return must($database, "ALTER SERVER app OPTIONS (timeout '30s', commit_timeout '30s')");
}

sub refused {
    my ($database, $sql, $error) = @_;
    return like(ask($database, $sql), qr/ERROR: .*$error.*^HINT: /ms, $sql);
}

# Returns the answer to `$sql` in one database, sent while the other has not committed `$held`.
sub race {
    my ($first, $held, $second, $sql) = @_;
    my ($holder, $waiter) = map { session($_) } $first, $second;
    my $pid = $waiter->value('SELECT pg_backend_pid()');
    $holder->value('BEGIN', $held);
    $waiter->send($sql);
    Cairn::Cluster::wait_until('the second statement to wait',
        sub { must('postgres', "SELECT wait_event_type FROM pg_stat_activity WHERE pid = $pid") eq 'Lock' });
    $holder->value('COMMIT');
    my $answer = $waiter->receive;
    $_->close for $holder, $waiter;
    return $answer;
}

# The fewest of several runs, because a session sometimes reads definitions and indexes again.
sub round_trips {
    my ($schema, $sql) = @_;
    my $count  = "SELECT 'trips', sum(round_trips) FROM public.cairn_connections";
    my @totals = must('a', "SET search_path = $schema", ($sql, $count) x 8) =~ /^trips\|(\d+)/mg;
    return min(map { $totals[$_] - $totals[ $_ - 1 ] } 1 .. $#totals) || die "no round trip for $sql";
}

subtest 'setting up and joining' => sub {
    new_database($_, 'shop/') for qw(a b);
    is(ask('a', "SELECT to_regclass('kv')", 'TABLE cairn_indexes'), '', 'there is no kv');
    like(($cluster->cairn(qw(sql setup --no-preload dbname=postgres)))[1], qr/kv shows all keys/, 'without --owns');
    like(setup('a', $_), qr/^1.*such as 'shop\/'/s, "--owns '$_'") for 'shop', '/', '.a/';
    must('b', 'BEGIN', create('t'), 'INSERT INTO t (n) VALUES (1)', 'ROLLBACK');
    like(race('a', create('t'), 'b', create('other')), $UNJOINED, 'only the first CREATE joins');
    is(ask('a', 'INSERT INTO t (n) VALUES (5) RETURNING id', 'CREATE UNIQUE INDEX once ON t (n)'), 1, 'ids start at 1');
    like(ask('b', 'BEGIN', $JOIN, 'TABLE t', 'ROLLBACK', "SELECT cairn_nextval('x', 1, 'app')"),
        $UNJOINED, 'joining rolls back');
    is(ask('b', $JOIN, $JOIN, 'TABLE t'), "1\n0\n1|5", 'cairn_join imports the table once');
    like(setup('a', 'shop/'),  qr/^0/, 'setup can be repeated');
    like(setup('a', 'other/'), qr/^1.*which has tables/s, 'but not with another directory');
};

subtest 'a copy of the database changes nothing' => sub {
    my $before = stored('');
    must('postgres', 'CREATE DATABASE copy TEMPLATE a');
    like(ask('copy', $_), $UNJOINED, s/\n.*//sr) for 'TABLE t', 'INSERT INTO t VALUES (9, 9)', 'UPDATE t SET n = 0',
        'DELETE FROM t WHERE id = 1', 'TRUNCATE t', "COPY t FROM PROGRAM 'echo 9,9' (FORMAT csv)", 'ANALYZE t',
        'CREATE INDEX ON t (n)', 'DROP INDEX once', 'ALTER INDEX once RENAME TO twice', 'ALTER TABLE t DROP n',
        'ALTER TABLE t RENAME n TO m', create('u'), 'IMPORT FOREIGN SCHEMA shop FROM SERVER app INTO public',
        (map { "SELECT cairn_$_" } "drop('t')", "publish('t', true)", "refresh('t')", "undo('t', '1s')",
            "setval('shop/t/2', 1, 'app')"),
        'CREATE USER MAPPING FOR PUBLIC SERVER app; DELETE FROM t',
        'SET session_replication_role = replica; ALTER TABLE t ADD m int',
        "$AS_DUMP; ALTER TABLE t ADD r float DEFAULT random()",
        q{CREATE TABLE l (); CREATE FUNCTION f() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql
          AS 'BEGIN DELETE FROM t; END'; CREATE TRIGGER f AFTER TRUNCATE ON l EXECUTE FUNCTION f(); TRUNCATE l};
    refused('copy', 'ALTER SERVER app OPTIONS (DROP owns)', 'which has tables');

    my $staging = new_cluster();
    setup('copy', 'shop/', $staging);
    like(ask('copy', $JOIN, 'TABLE t'), $ABSENT, 'an empty cluster lacks the definition');
    is(ask('copy', "SELECT cairn_publish('t')"), 'shop/.sql-tables/t', 'cairn_publish stores it');
    refused('copy', 'INSERT INTO t (n) VALUES (7)', 'unique index on \(n\) is missing');
    is(ask('copy', 'CREATE UNIQUE INDEX ON t (n)', 'INSERT INTO t (n) VALUES (7)', 'TABLE t'), '1|7', 'with its index, it works');
    setup('copy', 'shop/');
    refused('copy', 'DELETE FROM t', 'another cluster');
    like(($postgres->run("\\c copy\nDROP SERVER app CASCADE"))[2], qr/"t" only from this database/, 'DROP is local');
    is(stored(''), $before, 'no key has changed');
};

subtest 'dumps' => sub {
    must('a', 'ALTER TABLE t ADD CHECK (n > 0), ALTER n SET STATISTICS 10');
    my $before = stored('');
    my ($bin) = (run_command([ $ENV{PG_CONFIG} // 'pg_config', '--bindir' ]))[1] =~ /(.+)/;
    my ($failed, $dump, $error) = run_command([ "$bin/pg_dump", qw(--clean --if-exists a) ]);
    die $error if $failed;
    must('postgres', 'CREATE DATABASE restored');
    must($_, $dump) for qw(a restored);
    is(ask('a', 'TABLE t'), '1|5', 'a restore in place stays joined');
    like(ask('restored', 'TABLE t'), $UNJOINED, 'another one does not');
    is(ask('restored', $JOIN, 'TABLE t'), "0\n1|5", 'until it joins');
    is(ask('restored', 'ALTER SERVER app RENAME TO s', "SELECT cairn_join('s')"), 1, 'defaults follow a renamed server');
    must('postgres', 'CREATE DATABASE plain');
    like(ask('plain', $dump =~ s/^\s*owns '.*'/fetch_size '9'/mr, 'DELETE FROM public.t'),
        qr/its server owns no directory/, 'a plain server refuses the restored table');
    is(stored(''), $before, 'no key has changed');
};

subtest 'refusals' => sub {
    put('shop/taken/x', '');
    must('postgres', create('i') =~ s/app/cairn OPTIONS (prefix 'shop\/i\/', format 'json')/r, 'CREATE INDEX ON i (n)');
    must('a', 'CREATE TABLE p (id bigint, n int) PARTITION BY LIST (id)', 'CREATE TABLE parent ()');
    refused('a', create('u') . " OPTIONS ($_)", 'option') for "prefix 'shop/t/'", "format 'raw'",
        "keep_fields 'false'", "on_invalid 'skip'", "exclude '1*'", "published 't/1'";
    refused('a', $_, 'a parent, a child or a partition') for 'CREATE TABLE c () INHERITS (t)',
        'ALTER TABLE t INHERIT parent', 'ALTER TABLE p ATTACH PARTITION t DEFAULT';
    refused('a', "ALTER $_ t RENAME TO u", 'cannot rename') for 'TABLE', 'FOREIGN TABLE', 'INDEX';
    refused('a', @$_) for [ create('taken'), 'key .* exists' ], [ create('i'), 'index .* exists' ],
        [ create('".sequences"'), 'cannot create' ], [ 'CREATE FOREIGN TABLE u (n int) SERVER app', 'no key' ],
        [ 'CREATE SCHEMA s; ' . create('s.t'), 'already exists in the cluster' ],
        [ create('u', 'n int GENERATED ALWAYS AS IDENTITY'), 'identity' ],
        [ 'ALTER TABLE t OPTIONS (DROP keep_fields)', 'option' ],
        [ "ALTER TABLE t ALTER n OPTIONS (key '2')", 'key columns' ],
        [ 'ALTER TABLE t ADD CHECK (n > 9) NOT VALID', 'NOT VALID' ],
        [ 'ALTER TABLE t ALTER n SET DEFAULT pg_backend_pid()', 'cannot publish' ],
        [ 'IMPORT FOREIGN SCHEMA shop FROM SERVER app INTO s', 'cannot import' ];
    refused('a', "BEGIN; ALTER EVENT TRIGGER cairn_fdw_$_ DISABLE; " . create('u') . '; TABLE u', '55000')
        for qw(alter_start ddl_end);
    must('postgres', "CREATE FOREIGN TABLE t (id int $KEY) SERVER cairn OPTIONS (prefix 'shop/t/', format 'json')");
    refused('postgres', $_, 'is an owned table') for 'IMPORT FOREIGN SCHEMA shop FROM SERVER cairn INTO public',
        'DELETE FROM t', "SELECT cairn_publish('t', true)";
    refused('postgres', "SELECT cairn_drop('t')",     'not an owned table');
    refused('postgres', "SELECT cairn_join('cairn')", 'owns no directory');
};

subtest 'migrations' => sub {
    must('b', $JOIN, "ALTER TABLE t OPTIONS (fetch_size '7')");
    is(ask('a', $JOIN), 0, 'fetch_size stays local');
    like(race('a', 'ALTER TABLE t ADD m int', 'b', 'ALTER TABLE t ADD m int'), $OUTDATED, 'the same one twice at once');
    like(ask('b', $_), $OUTDATED, $_) for 'ALTER TABLE t DROP IF EXISTS m', "SELECT cairn_drop('t')",
        "SELECT cairn_publish('t', true)";
    for ('ALTER m SET DEFAULT 3', 'RENAME m TO k', 'RENAME CONSTRAINT t_n_check TO c', 'ADD s serial',
        'ADD m int', 'DROP k, DROP m') {
        must('a', "ALTER TABLE t $_");
        is(ask('b', $JOIN), 1, "$_ is published");
    }
    is(ask('b', 'TABLE t'), '1|5|1', 'the serial column was filled');
    like(race('a', create('twice'), 'b', create('twice')), qr/already exists/, 'the same CREATE twice at once');

    must($_, "CREATE TYPE mood AS ENUM ('ok', 'sad')") for qw(a b);
    must('a', create('e', 'm mood'));
    must('b', $JOIN);
    for my $change ("ADD VALUE 'glad'", "RENAME VALUE 'sad' TO 'blue'") {
        must($_, $AS_DUMP, "ALTER TYPE mood $change") for qw(a b);
        is(ask('b', $JOIN, "INSERT INTO e (m) VALUES ('glad') RETURNING m"), "1\nglad", "ALTER TYPE $change");
    }

    must('a', create('big'), 'INSERT INTO big SELECT generate_series(1, 2000)');
    my $small = "BEGIN; ALTER SERVER app OPTIONS (write_bytes_max '64kB')";
    refused('a', "$small; ALTER TABLE big ADD u uuid DEFAULT gen_random_uuid()", 'could not fill');
    refused('a', "$small; SELECT cairn_drop('big')", '54000');
};

subtest 'serial columns' => sub {
    my $next = 'INSERT INTO q (n) VALUES (0) RETURNING id';
    must('a', create('q'), 'CREATE ROLE web', 'GRANT INSERT, SELECT ON q TO web');
    must('b', $JOIN);
    is(ask('a', 'SET ROLE web', $next, 'SELECT lastval()'), "1\n1", 'INSERT is the only grant needed');
    like(ask('a', 'SET ROLE web', $next, "SELECT cairn_$_"), qr/42501/, "it does not cover cairn_$_")
        for "nextval('shop/t/7', 1, 'app')", "join('app')", "drop('q')";
    for ([ 'INSERT INTO q VALUES (10)', 11 ], [ 'INSERT INTO q VALUES (5)', 12 ],
        [ "COPY q (id) FROM PROGRAM 'echo 20'", 21 ], [ 'INSERT INTO q VALUES (22), (DEFAULT)', 24 ],
        [ "LOAD 'cairn_fdw'; INSERT INTO q VALUES (30) ON CONFLICT (id) DO UPDATE SET n = 1", 31 ]) {
        must('a', $_->[0]);
        is(ask('b', $next), $_->[1], "after $_->[0]");
    }
};

subtest "editors' files, and the cost of statements" => sub {
    must('a', create('w'), "CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '@{[ $cluster->endpoints ]}')",
        "CREATE FOREIGN TABLE s.w (id bigint $KEY NOT NULL, n int) SERVER cairn "
            . "OPTIONS (prefix 'shoq/w/', format 'json', keep_fields 'true')",
        "SELECT cairn_publish('s.w')", map { "INSERT INTO $_ SELECT i, i FROM generate_series(1, 50) i; ANALYZE $_" } qw(w s.w));
    for my $sql ('SELECT count(*) FROM w', 'SELECT sum(n) FROM w WHERE n > 7', 'SELECT n FROM w WHERE id = 3',
        'TABLE w ORDER BY n LIMIT 2', 'UPDATE w SET n = 3 WHERE id = 3', 'DELETE FROM w WHERE id = 99') {
        my ($owned, $published) = map { must('a', "SET search_path = $_", "EXPLAIN (COSTS OFF) $sql") } qw(public s);
        is($owned, $published =~ s/shoq/shop/gr, "the plan of $sql");
    }
    must('a', "ALTER TABLE s.w ALTER id SET DEFAULT cairn_nextval('shoq/.sequences/w')",
        "SELECT cairn_publish('s.w'), cairn_setval('shoq/.sequences/w', 50)");
    for my $sql ('SELECT count(*) FROM w', 'SELECT n FROM w WHERE id = 3', 'UPDATE w SET n = n + 1 WHERE id = 3',
        'INSERT INTO w (n) VALUES (0)') {
        is(round_trips('public', $sql), round_trips('s', $sql), "the round trips of $sql");
    }
    must('a', 'DELETE FROM w WHERE id > 50');
    put("shop/w/$_", 'x') for '.1.swp', '1~';
    is(join('', $postgres->run("\\c a\nSELECT count(*) FROM w; UPDATE w SET n = 2; SELECT sum(n) FROM w")),
        "050\n100\n", 'they are left out silently');
    put('shop/w/51', '{"n": 1,}');
    refused('a', 'SELECT sum(n) FROM w', 'not a valid row');
};

subtest 'cairn_drop' => sub {
    my $drop = "SELECT cairn_drop('t')";
    must('a', "SELECT cairn_drop('w')");
    is(stored('^shop.*/w(/|$)'), '', 'it deletes rows, other files, the sequence and the definition');
    is(ask('a', 'BEGIN', $drop, 'ROLLBACK', 'SELECT n FROM t', "SELECT name FROM cairn_indexes WHERE relation = 't'::regclass"),
        "\n5\nt_cairn_key\nonce", 'it rolls back');
    is(ask('a', 'BEGIN', 'INSERT INTO t (n) VALUES (6)', $drop, create('t'), 'INSERT INTO t (n) VALUES (6), (6)',
        'COMMIT', 'INSERT INTO t (n) VALUES (6)', 'SELECT id FROM t ORDER BY 1'), "\n1\n2\n3", 'the name is free at once');
    my ($writer, $reader) = map { session('b') } 1, 2;
    $reader->value($JOIN, 'TABLE t');
    $writer->value('BEGIN', 'INSERT INTO t (n) VALUES (9)');
    is(ask('a', 'BEGIN', $drop, $JOIN, 'COMMIT'), "\n0", 'its transaction does not import the table again');
    like($writer->value('COMMIT'), $ABSENT, 'an open transaction cannot commit');
    like($reader->value($_), $ABSENT, $_) for 'SELECT count(*) FROM t', 'INSERT INTO t VALUES (7)',
        'ALTER TABLE t ADD m int', 'CREATE INDEX ON t (n)', "SELECT cairn_undo('t', '1s')";
    is(stored('^shop.*/t(/|$)'), '', 'nothing is left');
    $_->close for $writer, $reader;
};

subtest 'going back' => sub {
    my $undo = sub { join '', ($cluster->cairn(qw(undo --to before), @_))[ 0, 2 ] };
    must('a', create('g'), 'INSERT INTO g (n) VALUES (1)', "SELECT cairn_snapshot_create('before', 'shop/', 'app')");
    must('a', 'ALTER TABLE g ADD cents int DEFAULT 0', 'UPDATE g SET cents = n * 100', 'ALTER TABLE g DROP n');
    refused('a', "SELECT cairn_$_", '55000: .*has changed since') for "undo('g', 'before')", "undo_row('g', 'before', 1)";
    is(ask('a', "SELECT key FROM cairn_undo('g', 'before', dry_run => true)", 'TABLE g'),
        "shop/g/1\n1|100", 'a dry run works, and the row is unchanged');

    like($undo->('shop/.sql-tables/g'), qr/^0.*restores no dropped index/s, 'the undo of a definition warns');
    like(ask('a', $_), $OUTDATED, "before joining: $_") for 'TABLE g', 'UPDATE g SET cents = 5', 'INSERT INTO g VALUES (2)';
    is(ask('a', $JOIN, "SELECT key FROM cairn_undo('g', 'before')", 'TABLE g'), "1\nshop/g/1\n1|1", 'the hint works');
    must('b', $JOIN, 'DELETE FROM g');
    unlike($undo->('shop/'), qr/index|^[^0]/, 'an undo of rows does not warn');

    must('a', 'ALTER TABLE g ADD again int', 'UPDATE g SET again = 5');
    $undo->('shop/.sql-tables/g');
    is(ask('a', $JOIN, 'ALTER TABLE g ADD again int', 'TABLE g'), "1\n1|1|", 'an undone migration can be repeated');

    must('a', "SELECT cairn_drop('g')", create('g', 'other int'));
    like(ask('b', 'INSERT INTO g VALUES (1, 1)'), $OUTDATED, 'a copy of an earlier table with that name');
};

subtest 'a dropped column returns if its member is named' => sub {
    must('a', create('back'), 'INSERT INTO back (n) VALUES (4)', 'ALTER TABLE back DROP n');
    is(ask('a', "ALTER TABLE back ADD n int OPTIONS (field 'n')", 'TABLE back'), '1|4', 'with its values');
    must('a', "SELECT cairn_drop('back')");
};

subtest 'an undone ADD COLUMN is repeated in another database' => sub {
    must('a', create('r'), 'INSERT INTO r (n) VALUES (1)', "SELECT cairn_snapshot_create('narrow', 'shop/', 'app')",
        'ALTER TABLE r ADD again int', 'UPDATE r SET again = 5', 'CREATE UNIQUE INDEX r_again ON r (again)');
    $cluster->cairn(qw(undo --to narrow shop/.sql-tables/r));
    must('b', $JOIN);
    is(ask('b', 'ALTER TABLE r ADD again int', 'TABLE r'), '1|1|', 'the column is empty');

    my $index = 'CREATE UNIQUE INDEX IF NOT EXISTS r_again ON r (again)';
    refused('b', $_, '42P07: .*does not fit') for $index, $index =~ s/IF NOT EXISTS //r;
    like(ask('b', 'DROP INDEX r_again', $index, $index, 'INSERT INTO r (again) VALUES (7), (7)'), qr/23505/, 'the hint works');

    must('b', 'UPDATE r SET again = 5');
    $cluster->cairn(qw(undo --to narrow shop/));
    must('b', $JOIN, 'ALTER TABLE r ADD again text', 'DROP INDEX r_again', $index);
    $cluster->cairn(qw(undo --to narrow shop/));
    must('b', $JOIN, 'ALTER TABLE r ADD again int');
    refused('b', $index, '42P07: .*does not fit');    # the same member, with another type
    must('b', 'DROP INDEX r_again');
};

subtest 'an undo brings back a definition without its unique indexes' => sub {
    my $insert = "INSERT INTO uq (mail) VALUES ('x')";
    must('a', create('uq', 'mail text, "A, b" int'), 'CREATE UNIQUE INDEX ON uq (mail)', $insert,
        'CREATE UNIQUE INDEX ON uq (id, "A, b") NULLS NOT DISTINCT', "SELECT cairn_snapshot_create('uq', 'shop/', 'app')");
    my $other = session('b');
    $other->value($JOIN, 'UPDATE uq SET mail = mail');
    for my $migration ('DROP INDEX uq_mail_idx, "uq_id_A, b_idx"', 'ALTER TABLE uq DROP mail, DROP "A, b", ADD mail text',
        "SELECT cairn_drop('uq'); " . create('uq', 'mail text')) {
        unlike(ask('a', 'BEGIN', $migration, $insert, 'COMMIT', $insert), qr/ERROR/, $migration);
        $cluster->cairn(qw(undo --to uq shop/));
        like($other->value($insert), qr/55000: .*unique index/, 'a session that has missed the migration cannot write');
        must('a', $JOIN);
        is(ask('a', 'DELETE FROM uq WHERE id = 0', 'SELECT mail FROM uq'), 'x', 'SELECT and DELETE work');
        for my $write ($insert, "UPDATE uq SET mail = 'x'") {
            my ($advice) = ask('a', $write) =~ /55000: .*unique index.*^HINT: .*?run: (\N*)/ms;
            ok($advice, "refused: $write") or return;
            must('a', $advice);
        }
        like($other->value($insert), qr/23505/, 'the hints work');
    }
    $other->close;
};

subtest 'a unique expression needs a generated column, whose index is required' => sub {
    my $insert = q{INSERT INTO ux (doc) VALUES ('{"x": 1}')};
    must('a', create('ux', 'doc jsonb'), $insert);
    my ($advice) = ask('a', "CREATE UNIQUE INDEX ux_x ON ux ((doc ->> 'x'))") =~ /cannot have an expression.*instead: (\N*)/s;
    ok($advice, 'the expression is refused') or return;
    must('a', $advice, "SELECT cairn_snapshot_create('ux', 'shop/', 'app')", 'DROP INDEX ux_x');
    $cluster->cairn(qw(undo --to ux shop/));
    must('a', $JOIN);
    refused('a', $insert, 'unique index on \(ux_x_value\) is missing');
};

subtest "setval, as in Django's loaddata and sqlsequencereset" => sub {
    my $next   = 'INSERT INTO loaded DEFAULT VALUES RETURNING id';
    my $load   = "LOAD 'cairn_fdw'";
    my $setval = q{setval(pg_get_serial_sequence('"loaded"', 'id')};
    my $reset  = "SELECT $setval, coalesce(max(id), 1), max(id) IS NOT null) FROM loaded";
    must('a', create('loaded', 'n int, small smallserial'), 'CREATE ROLE loader');
    is(ask('a', $load, $reset, $next), "1\n1", 'an empty table');
    is(ask('a', 'INSERT INTO loaded VALUES (50)', $reset, $next), "50\n51", 'after an INSERT');
    is(ask('a', 'UPDATE loaded SET id = 70 WHERE id = 51', $reset, $next), "70\n71", 'after an UPDATE');
    is(ask('a', 'BEGIN', 'INSERT INTO loaded VALUES (100)', 'ROLLBACK', $next), 101, 'a rolled-back INSERT skips ahead');
    is(ask('a', $load, "SELECT setval(pg_get_serial_sequence('public.Loaded', 'id'), 1000)", $next), "1000\n1001", 'so does setval');
    is(ask('a', $load, "DO 'BEGIN PERFORM " . ($setval =~ s/'/''/gr) . ", 2000, false); END'", $next), 2000, 'in PL/pgSQL');
    like(($postgres->run("\\c a\n$load; SELECT $setval, 5)"))[2], qr/WARNING: .*stays at 2000/, 'it does not rewind');
    must('a', $load, "EXPLAIN SELECT $setval, 9000)", "SELECT $setval, NULL)", 'GRANT SELECT, INSERT ON loaded TO loader');
    like(ask('a', $load, 'SET ROLE loader', "SELECT $setval, 9000)"), qr/42501/, 'it needs privileges');
    like(ask('a', $load, 'BEGIN READ ONLY', "SELECT $setval, 9000)"), qr/25006/, 'a read-only transaction');
    like(ask('a', 'BEGIN', "ALTER TABLE loaded OPTIONS (updatable 'false')", "SELECT $setval, 9000)"), qr/55000/, 'a read-only table');
    is(ask('a', $next), 2001, 'none of these has changed the sequence');
    is(ask('a', $load, 'GRANT UPDATE ON loaded TO loader', 'SET ROLE loader', "SELECT (SELECT $setval, 3000))", $next),
        "3000\n3001", 'INSERT and UPDATE suffice');
    is(ask('a', "SELECT cairn_advance('loaded', 'id', 4000)", $next), "4000\n4001", 'cairn_advance');
    like(ask('a', "SELECT cairn_advance('loaded', 'small', 32768)"), qr/22003/, 'a number that the column cannot hold');
    like(ask('a', "SELECT cairn_advance($_, 1)"), qr/42809/, "no serial column: $_")
        for "'loaded', 'n'", "'loaded', 'ctid'", "'loaded', 'absent'", "'pg_class', 'oid'", "0, 'id'";
    is(ask('a', $load, "SELECT setval(pg_get_serial_sequence('a..b', 'id'), 1) WHERE false"), '', 'planning accepts any name');
    is(ask('a', $load, "PREPARE p AS SELECT $setval, 5000)", 'EXECUTE p', 'CREATE TEMP TABLE loaded (id serial)', 'EXECUTE p',
        $next, "SELECT $setval, 5)", $next), "5000\n5000\n5001\n5\n6", 'a native table');
    must('b', $JOIN);
    is(ask('a', 'BEGIN', "DO 'BEGIN PERFORM cairn_drop(''loaded''); END'", create('loaded', 'n int, small smallserial'),
        "SELECT $setval, 7)", 'COMMIT', $next), "7\n8", 'in the migration that creates the table');
    like(ask('b', $load, "SELECT $setval, 9000)"), $OUTDATED, 'a copy that has the former sequence');
};

for my $case ([ h => 'shop/h/' ], [ whole => 'shop/' ]) {
    my ($t, $kept) = @$case;
    subtest "undo with the history of $kept" => sub {
        my $commit = sub {
            must('a', 'BEGIN', @_, 'COMMIT');
            return must('a', "SELECT max(transaction) FROM cairn_log('$t', 'start_$t')");
        };
        my $undo = sub { "SELECT key FROM cairn_undo_transaction('$_[0]', 'overwrite', server => 'app')" };
        must('a', create($t), "INSERT INTO $t (n) VALUES (1), (2)",
            "SELECT cairn_history_keep('$kept', interval '1 day', server => 'app')",
            "SELECT cairn_snapshot_create('start_$t', '$kept', 'app')");
        my $earlier   = $commit->("DELETE FROM $t WHERE id = 1");
        my $migration = $commit->("ALTER TABLE $t ADD m int", "UPDATE $t SET m = n", "ALTER TABLE $t ALTER m SET NOT NULL");
        refused('a', $_, '55000: .*has changed since')
            for $undo->($earlier), "SELECT cairn_undo('$t', 'start_$t')", $undo->($migration);
        is(ask('a', $undo->($commit->("DELETE FROM $t")), "TABLE $t"), "shop/$t/2\n2|2|2", 'a later change can be undone');
    };
}

subtest 'a new type for an attribute of a stored constant' => sub {
    my $alter = 'ALTER TYPE pair ALTER ATTRIBUTE y TYPE text';
    my $by_postgres = qr/0A000: cannot alter type "pair" because/;    # some minor releases refuse it first
    must('a', 'CREATE TYPE pair AS (x int, y int)', create('c', "p pair DEFAULT '(,1)'"));
    like(ask('a', $alter), qr/0A000: .*has a constant|$by_postgres/, 'in a default');
    must('a', 'ALTER TABLE c ALTER p DROP DEFAULT');
    must('postgres', 'CREATE TYPE pair AS (x int, y int)',
        "CREATE FOREIGN TABLE c (id int $KEY, p pair CHECK (p <> ALL ('{\"(,1)\"}'::pair[])))
         SERVER cairn OPTIONS (prefix 'c/', format 'json')");
    like(ask('postgres', $alter), qr/0A000: .*has a constant|$by_postgres/, 'in a constraint');
    like(ask('a', $alter, "INSERT INTO c VALUES (1, '(1,one)')", 'TABLE c'), qr/^1\|\(1,one\)$|$by_postgres/,
        'without it');
};

done_testing;
