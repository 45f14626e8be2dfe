#!/usr/bin/perl
# Sequences, ALTER TABLE, published definitions and plans without ANALYZE, on two PostgreSQL servers.
# Each migration also runs on a local table, and must give the same rows or the same SQLSTATE.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use File::Temp qw(tempdir);
use Test::More;

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', 16]);
my ($far, $near) = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'") } 1, 2;

sub on_far(&) { local $ENV{PGHOST} = $far->{folder}; return $_[0]->() }
sub sql       { return $near->value(join ";\n", @_) }
sub messages  { return ($near->run(join ";\n", @_))[2] }
sub far_sql   { my @sql = @_; return on_far { sql(@sql) } }

sub table {
    my ($name, $columns, $prefix) = @_;
    $prefix //= "$name/";
    return "CREATE FOREIGN TABLE $name (id int OPTIONS (key '1') NOT NULL, $columns) SERVER cairn "
        . "OPTIONS (prefix '$prefix', format 'json')";
}

subtest 'sequences' => sub {
    my $next = "SELECT cairn_nextval('s/a')";
    is(sql('BEGIN', $next, 'ROLLBACK') . far_sql($next), '12', 'both servers count, and a rollback leaves a gap');
    is(sql("SELECT cairn_nextval('s/a', 10)", $next) . ' ' . far_sql($next), "3\n4 13", 'a block belongs to its session');
    is(sql("SELECT cairn_nextval('s/a', 10)", "SELECT cairn_setval('s/a', 99)", $next), "14\n99\n100", 'setval discards it');

    my @sessions = map { ($near->session, on_far { $far->session }) } 1, 2;
    $sessions[$_]->send("SELECT cairn_nextval('s/race', $_ + 1) FROM generate_series(1, 300)") for 0 .. 3;
    my $primary = $cluster->primary_of('s/race');
    $cluster->kill9($primary);
    my %numbers = map { $_ => 1 } grep { /^\d+$/ } map { split /\n/, $_->receive } @sessions;
    is(scalar keys %numbers, 1200, 'four sessions get distinct numbers while the primary is killed');
    $_->close for @sessions;
    $cluster->start($primary);
    $cluster->wait_ready;

    my $backup = tempdir(CLEANUP => 1) . '/backup';
    $cluster->cairn('backup', $backup);
    is(sql("DELETE FROM kv WHERE key = 's/a' RETURNING key"), 's/a', 'a sequence is a key');
    $cluster->cairn('restore', '--merge', $backup, 's/a');
    is(sql($next), 101, 'and continues after a restore');

    sql("INSERT INTO kv VALUES ('s/text', '12 apples')", 'CREATE ROLE ann');
    like(sql("SELECT $_"), qr/42809/, "$_ leaves other data alone") for "cairn_nextval('s/text')", "cairn_setval('s/text', 1)";
    like(sql("SELECT cairn_nextval($_)"), qr/22023/, "refuses $_") for "''", "repeat('x', 600)", "'s/a', 0";
    is(sql("SELECT cairn_setval('s/max', 9223372036854775806) - cairn_nextval('s/max', 5)"), -1, 'the last number');
    like(sql("SELECT cairn_nextval('s/max')"), qr/2200H/, 'and none after it');
    like(messages("SELECT cairn_nextval('s/new')"), qr/WARNING.*not in a directory ".sequences"/, 'a new one that an undo can set back');
    is(messages(map {"SELECT cairn_nextval('$_')"} qw(s/new s/.sequences/a .sequences/a)), '', 'others get no warning');
    like(sql('BEGIN READ ONLY', $next), qr/25006/, 'not in a read-only transaction');
    like(sql('SET ROLE ann', $next), qr/42501/, 'not without USAGE');
    like(messages('BEGIN', table('x', "k $_ OPTIONS (key '2')")), qr/WARNING.*local sequence/, "a $_ key") for qw(serial bigserial);
    is(messages('BEGIN', table('x', 'k serial')), '', 'other serial columns get no warning');
};

subtest 'ALTER TABLE equals that of a local table' => sub {
    is(sql('CREATE SCHEMA ours', 'CREATE SCHEMA native', table('ours.t', 'v int', 't/'),
        "ALTER TABLE ours.t OPTIONS (keep_fields 'true')", 'CREATE TABLE native.t (id int NOT NULL, v int)',
        'CREATE DOMAIN five AS int DEFAULT 5',
        map { "INSERT INTO $_.t VALUES (1, 10), (2, NULL), (3, 30)" } qw(ours native)), '', 'the tables');
    my $parent = 'CREATE TABLE p (v int); @ INHERIT p; ALTER TABLE p';
    my $named  = sql('SHOW server_version_num') >= 180000 ? '@ ADD CONSTRAINT k NOT NULL v -- 23502' : '';
    for (split /\n/, <<"END" . $named) {
@ ADD c int NOT NULL DEFAULT 7; @ ALTER c DROP DEFAULT
@ ADD c text NOT NULL DEFAULT 'free'; @ ALTER c SET DEFAULT 'paid'; INSERT INTO t VALUES (4)
@ ADD c int DEFAULT 7, ALTER c SET DEFAULT 8
@ ADD c text DEFAULT ''; INSERT INTO t VALUES (4, 0, NULL); UPDATE t SET c = NULL WHERE id = 1
@ ADD c int NOT NULL DEFAULT 7; @ ALTER c DROP NOT NULL; UPDATE t SET c = v
@ ADD c int DEFAULT 7; SELECT sum(c), count(c) FROM t; SELECT id FROM t WHERE c = 7 AND v > 10; SELECT id FROM t WHERE c IS NULL
@ ADD c int DEFAULT 7; SELECT c, count(*) FROM t GROUP BY c; SELECT * FROM t ORDER BY c, v LIMIT 1
@ ADD c timestamptz NOT NULL DEFAULT now(); UPDATE t SET v = 1 RETURNING c = now(); @ DROP c
SET datestyle = 'SQL, DMY'; @ ADD c date DEFAULT '02/03/2026'; RESET datestyle
@ ADD a int[] DEFAULT '{1}', ADD b numeric(4, 1) DEFAULT 1.26, ADD c five, ADD d char(3) DEFAULT 'a'; UPDATE t SET a = NULL, c = NULL WHERE id = 1
@ ADD c jsonb NOT NULL DEFAULT '{}'; @ ALTER c DROP DEFAULT
@ ADD c int NOT NULL DEFAULT 7; @ ALTER c DROP NOT NULL, DROP c
@ ADD IF NOT EXISTS v int DEFAULT 7
@ ADD c int DEFAULT 7; @ ALTER c TYPE bigint; @ RENAME c TO d
@ RENAME v TO w; @ RENAME w TO x
@ RENAME v TO w; @ ADD v text; UPDATE t SET v = w + 1; @ DROP w
@ ADD v_2 int DEFAULT 2; @ RENAME v TO w; @ ADD v int NOT NULL DEFAULT 9; UPDATE t SET v = 1 WHERE id = 1
@ ADD c text DEFAULT 'long'; @ ALTER c TYPE varchar(2) -- 22001
@ ADD c text; UPDATE t SET c = 'long' WHERE id = 3; @ ALTER c TYPE varchar(2) -- 22001
UPDATE t SET v = 100000 WHERE id = 3; @ ALTER v TYPE smallint -- 22003
@ ADD c numeric CHECK (c < 2); UPDATE t SET c = 1.96; @ ALTER c TYPE numeric(3, 1) -- 23514
@ ADD c numeric CHECK (c < 2); UPDATE t SET c = 1.94; @ ALTER c TYPE numeric(3, 1), ALTER id TYPE bigint
@ ADD CONSTRAINT k CHECK (v > 10) NOT VALID; @ ALTER v TYPE bigint
@ ADD c timestamp; UPDATE t SET c = '2026-01-01'; SET timezone = 9; @ ALTER c TYPE timestamptz; UPDATE t SET c = c; SET timezone = 0
@ ADD c text NOT NULL GENERATED ALWAYS AS (coalesce(v, id)::text) STORED, ADD d int GENERATED ALWAYS AS (v + 1) STORED; UPDATE t SET c = DEFAULT, d = DEFAULT
$parent ADD c int GENERATED ALWAYS AS (v + 1) STORED; UPDATE p SET c = DEFAULT WHERE v = 30 RETURNING c, tableoid::regclass; UPDATE p SET c = DEFAULT
CREATE DOMAIN d AS int NOT NULL; @ ADD c d -- 23502
CREATE DOMAIN d AS int CHECK (VALUE IS NOT NULL); @ ADD c d -- 23514
CREATE DOMAIN d AS int CHECK (VALUE > 0); @ ADD c d
CREATE DOMAIN d AS int NOT NULL; @ ALTER v TYPE d -- 23502
CREATE DOMAIN d AS int CHECK (VALUE > 0); @ ALTER v TYPE d
@ ADD c int NOT NULL -- 23502
@ ALTER v SET NOT NULL -- 23502
@ ALTER v SET DEFAULT 1; @ ALTER v SET NOT NULL -- 23502
UPDATE t SET v = 0; @ ALTER v SET NOT NULL
@ ADD c int DEFAULT 7; @ ALTER c SET NOT NULL
@ ADD CHECK (v > 0)
@ ADD CHECK (1 > 2) -- 23514
SET constraint_exclusion = on; @ ADD CHECK (v > 10) -- 23514
@ ADD c int DEFAULT 0 CHECK (c > 0) -- 23514
@ ADD c timestamptz DEFAULT '2026-01-01Z'; SET datestyle = SQL; SET timezone = 'Asia/Kolkata'; @ ADD CHECK (c < '2025-12-31 23:00Z') -- 23514
@ ADD c float8 DEFAULT 0.3; SET extra_float_digits = 0; @ ADD CHECK (c >= '0.30000000000000004') -- 23514
@ ADD CONSTRAINT k CHECK (v > 10) NOT VALID
@ ADD CONSTRAINT k CHECK (v > 10) NOT VALID; @ VALIDATE CONSTRAINT k -- 23514
$parent ADD c int DEFAULT 7
UPDATE t SET v = 100000; $parent ALTER v TYPE smallint -- 22003
$parent RENAME v TO w
CREATE TABLE g (); CREATE TABLE q () INHERITS (g); $parent INHERIT g; @ INHERIT q; ALTER TABLE g ADD c int DEFAULT 7
CREATE TABLE q (); $parent ADD c int; @ INHERIT q; ALTER TABLE q ADD c int DEFAULT 7
$parent ALTER v SET NOT NULL -- 23502
$parent ADD CHECK (v > 10) -- 23514
$parent ADD CHECK (v > 10) NO INHERIT
END
        my ($steps, $state) = split / -- /, s/@/ALTER TABLE t/gr;
        my ($ours, $native) = map {
            sql("SET search_path = $_, public", 'BEGIN', $steps, 'TABLE t ORDER BY id') =~ s/.*ERROR:  (\w{5}).*/$1/sr
        } qw(ours native);
        is($ours, $native, $steps);
        like($ours, $state ? qr/^$state$/ : qr/^3\|/m, $state ? "it fails with $state" : 'it succeeds');
    }
};

subtest 'ALTER TABLE checks rows that are newer than the snapshot' => sub {
    my $session = $near->session;
    for my $schema (qw(ours native)) {
        $session->ask("BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL search_path = $schema; TABLE t; SAVEPOINT s");
        sql("UPDATE $schema.t SET v = 99 WHERE id = 2");
        like($session->ask('ALTER TABLE t ADD CHECK (v < 50)'), qr/23514/, "$schema: a new violation");
        like($session->ask('ROLLBACK TO s; ALTER TABLE t ADD CHECK (1 / (v - 99) = 0)'), qr/22012/, "$schema: an error in the check");
        is($session->ask('ROLLBACK TO s; ALTER TABLE t ALTER v SET NOT NULL; SELECT count(v) FROM t; ROLLBACK'), "2\n",
            "$schema: a repaired row passes, and the transaction keeps its snapshot");
        sql("UPDATE $schema.t SET v = NULL WHERE id = 2");
    }
    $session->close;
};

is(sql('CREATE TABLE whole (a serial PRIMARY KEY) PARTITION BY LIST (a)', 'CREATE TABLE part PARTITION OF whole FOR VALUES IN (1)',
    'ALTER TABLE whole DETACH PARTITION part CONCURRENTLY', 'ALTER TABLE IF EXISTS nothing ADD b int',
    'ALTER TABLE part_pkey RENAME TO k', 'ALTER TABLE part SET SCHEMA native', 'ALTER TABLE whole ADD b serial',
    'ALTER TABLE ALL IN TABLESPACE pg_default SET TABLESPACE pg_default'), '', 'the event trigger leaves local tables alone');

subtest 'absent members' => sub {
    is(sql(table('d', "doc jsonb OPTIONS (role 'document')"), "INSERT INTO d VALUES (1, '{}')",
        "ALTER TABLE d ADD c int OPTIONS (field 'a.b') DEFAULT 7", "INSERT INTO d VALUES (2, '{}')",
        "INSERT INTO d VALUES (3, '{}', NULL)", 'SELECT id, c FROM d ORDER BY id'), "1|7\n2|7\n3|", 'nested, beside a document');
    like(sql('BEGIN', "ALTER TABLE d ALTER c OPTIONS (SET missing 'x')", 'TABLE d'), qr/22P02.*column "c" of key/s, 'an error names the column');
    like((run_command([qw(pg_dump -s -t d)]))[1], qr/missing '7'/, 'pg_dump keeps the value');
    sql(table('big', 'v int'), 'INSERT INTO big SELECT g, g FROM generate_series(1, 3000) g',
        'ALTER TABLE big ADD c int DEFAULT 7', 'UPDATE big SET c = nullif(id, 1) WHERE id < 3');
    like(sql('EXPLAIN ANALYZE SELECT * FROM big WHERE v = 5'), qr/Node Rows Sent: 1$/m, 'the nodes still filter old rows');
    is(sql('SELECT count(*) FROM big WHERE c = 7', 'SELECT id FROM big WHERE c IS NULL', 'SELECT sum(c) FROM big',
        'SELECT id FROM big ORDER BY c DESC, v DESC LIMIT 2'), "2998\n1\n20988\n1\n3000", 'pushdown on the new column');
    like(sql('EXPLAIN ANALYZE SELECT * FROM big WHERE c = 2'), qr/Node Rows Sent: 1$/m, 'the nodes filter by it too');
    sql("ALTER TABLE big ADD s varchar(5) DEFAULT 'free', ADD b bool DEFAULT true",
        "UPDATE big SET s = (ARRAY['paid', 'free'])[id], b = nullif(id, 1) = 2 WHERE id < 4", 'CREATE TABLE copy AS TABLE big');
    my @tests = map { ($_, "NOT ($_)") } 'c < 7', '7 <= c', 'c IS NULL', 'c IN (2, 7)', 'c IN (2, NULL)', 'c IN (7, NULL)',
        "c = ANY ('{}')", "s LIKE 'fr%'", "s = 'paid' OR c > 2", 'b', 'b IS FALSE', 'b IS UNKNOWN', 'b AND c <> 7';
    my $counts = join ';', map { "SELECT count(*), sum(v) FROM big WHERE $_" } @tests;
    is(sql($counts), sql($counts =~ s/big/copy/gr), 'conditions equal those on a local table');
};

subtest 'estimates without ANALYZE' => sub {
    sql(table('e', 'kind int, code int, note text'),
        "INSERT INTO e SELECT g, g % 4, g, CASE WHEN g % 2 = 0 THEN 'x' END FROM generate_series(1, 2000) g");
    for (['kind = 1', 500], ['note IS NULL', 1000], ['code = 5', 2]) {
        my ($condition, $expected) = @$_;
        my ($rows) = sql("EXPLAIN SELECT FROM e, generate_series(1, 2) WHERE $condition") =~ /on e .* rows=(\d+)/;
        cmp_ok(abs($rows - $expected), '<=', $expected / 4, $condition);
    }
};

subtest 'published definitions' => sub {
    my ($import, $publish) = ('IMPORT FOREIGN SCHEMA shop FROM SERVER cairn INTO public', "SELECT cairn_publish('orders')");
    my $key = 'shop/.sql-tables/orders';
    is(sql(table('orders', <<'END', 'shop/o/'), "ALTER TABLE orders ALTER id SET DEFAULT cairn_nextval('shop/.sequences/o', 1, 'cairn')", $publish), $key, 'publish');
"It's" varchar(9) COLLATE "C" DEFAULT 'a''b' CHECK ("It's" IN ('a''b', 'c') OR "It's" IS NULL),
total numeric(8, 2) OPTIONS (field 'sum.total') NOT NULL DEFAULT 0 CHECK (total BETWEEN 0 AND 100),
twice int GENERATED ALWAYS AS ((total * 2)::int) STORED, rate real CHECK (rate IN (0.1, 0.2)), tags text[] DEFAULT '{}', code char(2) DEFAULT 'ab',
due timestamptz(3) DEFAULT now() + interval '1 day', day date DEFAULT CURRENT_DATE, u uuid DEFAULT gen_random_uuid()
END
    is(far_sql($import, '\d+ orders'), sql('\d+ orders'), 'an empty table is imported exactly');
    my $checks = "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'orders'::regclass ORDER BY 1";
    is(far_sql($checks), sql($checks), 'with its constraints');
    is(far_sql('INSERT INTO orders (total) VALUES (2) RETURNING id, twice', $publish), "1|4\n$key", 'the copy works');
    my $read = 'TABLE orders LIMIT 1';    # a whole scan would warn of the columns that are always NULL
    is(messages($read), '', 'and has the same definition');
    is(messages('BEGIN', 'ALTER TABLE orders ADD x int', $publish, $read, 'ALTER TABLE orders ADD y int', $publish), '',
        'a transaction sees what it has published');
    is((on_far { messages($read) }), '', 'and its rollback publishes nothing');

    sql('BEGIN', 'ALTER TABLE orders ADD c int DEFAULT 7', $publish, 'COMMIT', "INSERT INTO kv VALUES ('shop/other/1', '{\"a\": 1}')");
    for my $use ('TABLE orders', 'INSERT INTO orders (id) VALUES (9)', 'DELETE FROM orders WHERE id = 9') {
        like((on_far { messages($use) }), qr/WARNING.*outdated/, "$use reports an outdated copy");
    }
    like(far_sql($publish), qr/55000/, 'which cannot replace the newer definition');
    is(far_sql('BEGIN', "SELECT cairn_publish('orders', force => true)"), $key, 'except by force');
    is(far_sql('DROP FOREIGN TABLE orders', $import, "SELECT c, a, to_regclass('o') FROM orders, other"), '7|1|',
        'a new import has the column, and guesses only other tables');
    is(far_sql('DROP FOREIGN TABLE orders, other', $import =~ s/shop/"shop\/o"/r, 'SELECT c FROM orders', 'DROP FOREIGN TABLE orders'), 7,
        "the table's own directory can be imported");

    sql(table('arrays', "a int[] DEFAULT ARRAY[]::int[] CHECK (a::bigint[] <> '{1}')", 'lists/a/'), "SELECT cairn_publish('arrays')");
    is(far_sql($import =~ s/shop/lists/r, 'INSERT INTO arrays VALUES (1) RETURNING a'), '{}', 'an empty ARRAY, and the cast of an array');

    $cluster->cairn('put', 'lists/.sql-tables/README', 'Do not edit.');
    sql("INSERT INTO kvb VALUES ('lists/.sql-tables/.arrays.swp', 'b0VIM\\000{')");
    like((on_far { messages('BEGIN', 'DROP FOREIGN TABLE arrays', $import =~ s/shop/lists/r, 'SELECT a[1] FROM arrays') }),
        qr/WARNING.*arrays\.swp.*WARNING.*README(?!.*ERROR)/s, 'stray files among the definitions are ignored');
    like(messages('BEGIN', 'ALTER TABLE arrays RENAME TO lists', "SELECT cairn_publish('lists')"),
        qr{WARNING.*published as "arrays" before.*cairn_refresh}s, 'a renamed table says what its copies need');

    like(sql("SELECT cairn_publish('kv')"), qr/0A000/, 'a table of all keys is refused');
    like(sql('BEGIN', 'ALTER TABLE orders ADD s serial', $publish), qr/0A000.*column "s"/, 'so is a local sequence');
    like(sql('GRANT SELECT ON orders TO ann', 'SET ROLE ann', $publish), qr/must be owner/, 'and another role');
    for my $arguments ("'bank/ann'", "'shop/.sequences/' || 'o'", 'NULL', "'shop/.sequences/o', server => 'other'") {
        like(sql('BEGIN', "ALTER TABLE orders ALTER id SET DEFAULT cairn_nextval($arguments)", $publish),
            qr/0A000.*the sequence/, "and cairn_nextval($arguments)");
    }
    like(far_sql('BEGIN', 'ALTER SERVER cairn RENAME TO other', $import =~ s/cairn/other/r, '\d orders'),
        qr{'shop/.sequences/o'::text, 1, 'other'}, "a sequence is on the importer's server");

    my $backup = tempdir(CLEANUP => 1) . '/backup';
    $cluster->cairn('backup', $backup);
    my $good = sql("SELECT value FROM kv WHERE key = '$key'");
    for (['"now"', '"version"', qr/42P16.*"form"/], ['"uuid"', '"uuid DEFAULT NULL"', qr/42601/],
        ['"format": "1"', '"format": "2"', qr/42P16.*"format"/], ['"columns": [', '"columns": [1, ', qr/42P16/],
        ['"now"', '"cairn_nextval"', qr/42P16.*"form"/], ['shop/o/', 'elsewhere/', qr/WARNING.*does not match its key/])
    {
        my ($from, $to, $expected) = @$_;
        $cluster->cairn('put', $key, $good =~ s/\Q$from\E/$to/r);
        like((on_far { messages('BEGIN', $import) }), $expected, "a definition with $to is not imported");
    }
    sql("DELETE FROM kv WHERE key IN ('$key', 'shop/.sequences/o')");
    $cluster->cairn('restore', '--merge', $backup, 'shop/');
    is(far_sql($import, 'INSERT INTO orders DEFAULT VALUES RETURNING id'), 2, 'a backup has the definition and the sequence');
};

subtest 'a claim with LIMIT 1 takes one job' => sub {
    sql(table('job', 'state text'), "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
        'CREATE TRIGGER touch BEFORE UPDATE ON job FOR EACH ROW EXECUTE FUNCTION touch()');
    my $claim = "UPDATE job SET state = 'running' WHERE state = 'new' AND id IN "
        . "(SELECT id FROM job WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id";
    my $worker = $near->session;
    is($worker->ask("PREPARE claim AS $claim; EXECUTE claim"), '', 'a worker plans it while the queue is empty');
    for my $size (2, 3, 6, 50, 500) {
        sql('DELETE FROM job', "INSERT INTO job SELECT generate_series(1, $size), 'new'");
        is($worker->ask('EXECUTE claim') . sql($claim), "1\n2", "$size jobs");
    }
    $worker->close;
};

subtest 'an importer with rights only on the rows' => sub {
    local $ENV{CAIRN_TOKEN} = ($cluster->cairn(qw(user add admin --admin --keep-open)))[1] =~ s/\s+//r;
    my ($token) = ($cluster->cairn(qw(user add reader --read shop/o/)))[1] =~ /(\S+)/;
    like(messages('BEGIN', "CREATE USER MAPPING FOR CURRENT_USER SERVER cairn OPTIONS (token '$token')", 'CREATE SCHEMA r',
        'IMPORT FOREIGN SCHEMA "shop/o" FROM SERVER cairn INTO r'),
        qr{NOTICE.*"shop/.sql-tables/": permission denied(?!.*ERROR)}s, 'is told that the table is guessed');
};

done_testing;
