#!/usr/bin/perl
# History in SQL: cairn.as_of, the table option as_of, the functions that show and undo changes, and
# the privileges that they need.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Mount qw(write_bytes);
use Cairn::Postgres;
use Cairn::Short qw(sql);
use Cairn::Upgrade qw(release_of releases);
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 1, args => ['--partitions', 16]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");

sub fails { like(sql(@{ $_[0] }), $_[1], $_[2]) }

sub users {
    my ($name, $more) = @_;
    return "CREATE FOREIGN TABLE $name (id int OPTIONS (key '1'), name text, n int) SERVER cairn "
        . "OPTIONS (prefix 'users/', format 'json', exclude '3000'$more)";
}
my $AS_OF = "SET cairn.as_of = 'first'";
my $ROWS  = "SELECT string_agg(id || name, ' ' ORDER BY id) FROM users WHERE id < 5";

is(sql(users('users', ''), users('users_then', ", as_of 'first'"), users('users_now', ", as_of ''"), <<'END'), "\n", 'tables, a rule and a snapshot');
ALTER FOREIGN TABLE users_then OPTIONS (DROP exclude);
CREATE FOREIGN TABLE lines (a int, b text) SERVER cairn OPTIONS (prefix 'csv/', format 'csv', header 'false');
CREATE ROLE ann; CREATE ROLE bob; GRANT ALL ON users, users_then TO ann, bob;
INSERT INTO users SELECT i, 'old', i % 10 FROM generate_series(1, 1000) i;
INSERT INTO kv VALUES ('csv/a', '1,old');
SELECT cairn_history_keep('users/', '1 hour', 1000000000);
SELECT cairn_snapshot_create('first');
SET ROLE ann;
UPDATE users SET name = 'ann' WHERE id IN (1, 2);
DELETE FROM users WHERE id = 3;
SET ROLE bob;
UPDATE users SET name = 'bob' WHERE id = 2;
INSERT INTO users VALUES (0, 'bob', 5);
RESET ROLE;
UPDATE kv SET value = '1,new' WHERE key = 'csv/a';
INSERT INTO kv VALUES ('users/3000', '{"name": "excluded"}');
END
my ($THEN, $NOW) = ('1old 2old 3old 4old', '0bob 1ann 2bob 4old');

subtest 'as of' => sub {
    is(sql($AS_OF, $ROWS, 'RESET cairn.as_of', $ROWS), "$THEN\n$NOW", 'the setting');
    is(sql('BEGIN', "SET LOCAL cairn.as_of = 'first'", $ROWS, 'COMMIT', $ROWS), "$THEN\n$NOW", 'SET LOCAL');
    is(sql("PREPARE p AS $ROWS", 'EXECUTE p', $AS_OF, 'EXECUTE p'), "$NOW\n$THEN", 'a cached plan follows it');
    is(sql($AS_OF, 'SELECT name FROM users WHERE id = 3', 'SELECT name FROM users_now WHERE id = 2', 'TABLE lines'),
        "old\nbob\n1|old", 'one key, a table that stays in the present, and a file table');
    is(sql('SELECT id, t.name, u.name FROM users_then t FULL JOIN users u USING (id) '
        . 'WHERE t.name IS DISTINCT FROM u.name ORDER BY id'), "0||bob\n1|old|ann\n2|old|bob\n3|old|", 'a join of then and now');
    my $pushed = "SELECT count(*), sum(n) FROM users_then WHERE name = 'old' AND n < 4";
    is(sql($pushed, 'SELECT count(*) FROM users_then'), "400|600\n1000", 'aggregates');
    like(sql("EXPLAIN ANALYZE $pushed"), qr/As Of: first.*Node Rows Sent: \d\n/s, 'which the nodes compute');
    is(sql('BEGIN', "UPDATE users SET name = 'own' WHERE id = 4", "UPDATE kv SET value = '2,own' WHERE key = 'csv/a'", $AS_OF,
        $ROWS, 'SELECT name FROM users WHERE id = 4', 'TABLE lines', 'ROLLBACK'), "$THEN\nold\n1|old", 'own writes are not in the past');
    is(sql('BEGIN ISOLATION LEVEL SERIALIZABLE', "INSERT INTO kv SELECT 'copy', string_agg(name, '') FROM users_then WHERE id < 3",
        'SELECT name FROM users_then WHERE id = 1', 'COMMIT'), 'old', 'SERIALIZABLE does not compare the past with the present');

    my $session = $postgres->session;
    my $name    = 'SELECT name FROM users WHERE id = 9;';
    $session->ask("SET cairn.as_of = 'now'; BEGIN; $name");
    my $time = sql("SET TIME ZONE 'Asia/Tokyo'", 'SELECT now()');
    sql("UPDATE users SET name = 'later' WHERE id = 9");
    like($session->ask($name), qr/^old$/m, 'a point is resolved once for a transaction');
    like($session->ask("COMMIT; $name"), qr/^later$/m, 'and again for the next');
    $session->close;
    is(sql("SET cairn.as_of = '$time'", $name), 'old', 'the text of a timestamptz is a point');
    sql("UPDATE users SET name = 'old' WHERE id = 9");

    fails([$AS_OF, $_], qr/25006.*as of "first"/, "refused: $_") for "INSERT INTO users VALUES (7777, 'x')",
        "UPDATE users SET n = 1 WHERE id = 1", 'DELETE FROM users WHERE id = 1', 'TRUNCATE users', 'SELECT * FROM users FOR SHARE';
    fails(['DELETE FROM users_then'], qr/25006.*option "as_of"/s, 'a table with the option is read-only');
    fails(["SET cairn.as_of = 'missing'", $ROWS], qr/42704/, 'an unknown snapshot');
    fails(["SET cairn.as_of = 'last week'", $ROWS], qr/22023/, 'a malformed point, set before the library is loaded');
    fails(["SET cairn.as_of = '2001-01-01'", $ROWS], qr/55C02/, 'a time before the history');

    my $set = 'ALTER FOREIGN TABLE users_now OPTIONS (SET as_of';
    fails(["$set '$_')"], qr/22023.*option "as_of"/, "the option cannot be $_") for 'a b', '10', '12:60', '-00:10:00', '10 parsecs', '@ 1 day ago';
    fails(["$set '2026-13-01')"], qr/22008/, 'or a date that does not exist');
    is(sql(map { "$set '$_')" } 'not-yet-taken', '10m', '2026-03-01 12:00', '26.12.2026 12:00:00 CET', ''), '', 'but any point');
    is(sql("SET cairn.as_of = '00:00:00'", $ROWS), $NOW, 'the text of an interval is an age');
    for my $style (qw(postgres postgres_verbose sql_standard)) {
        fails(["SET IntervalStyle = $style", "SELECT set_config('cairn.as_of', (interval '$_')::text, false)", $ROWS],
            qr/55C02/, "$_ in the style $style is before the history") for '10 minutes', '26 hours 1 day';
    }
    fails(["SET cairn.as_of = '$_'", $ROWS], qr/55C02/, "so is $_") for '1 DAY 2 HOURS', '1 day 2 hours ago';
    fails(["SET cairn.as_of = '1000 days 02:00:00'", $ROWS], qr/55C02/, 'and 1000 days are no year');
};

subtest 'history, log and diff' => sub {
    is(sql("SELECT (data).id, (data).name, claim, valid_to IS NULL, transaction IS NULL "
        . "FROM cairn_history(NULL::users) WHERE (data).id < 5"), <<'END' =~ s/\n$//r, 'all versions of the rows');
0|bob|role:bob|t|f
1|old||f|t
1|ann|role:ann|t|f
2|old||f|t
2|ann|role:ann|f|f
2|bob|role:bob|t|f
3|old||f|t
4|old||t|t
END
    is(sql('SELECT count(*), count(*) FILTER (WHERE valid_to <> next) FROM (SELECT valid_to, lead(valid_from) '
        . "OVER (PARTITION BY (data).id ORDER BY valid_from) AS next FROM cairn_history(NULL::users, 'first')) h"),
        '1006|0', 'each ends where the next begins');
    is(sql("SELECT kind, key FROM cairn_log('users', author => 'role:ann') ORDER BY key"),
        qq(update|{"id": 1}\nupdate|{"id": 2}\ndelete|{"id": 3}), 'the log, by author');
    is(sql("SELECT count(*), count(DISTINCT transaction) FROM cairn_log('users', 'first')"), '7|6', 'it omits keys that are no rows');
    my $id = sql("SELECT DISTINCT transaction FROM cairn_log('users', prefix => '1')");
    is(sql("SET cairn.as_of = '$id'", $ROWS), '1ann 2ann 3old 4old', 'a transaction is a point');
    is(sql("SELECT (data).name FROM cairn_history(NULL::users, '$id', '$id') WHERE (data).id = 2"), 'ann', 'since and until');
    is(sql("SELECT kind, old, new FROM cairn_diff(NULL::users, 'first')"),
        "create||(0,bob,5)\nupdate|(1,old,1)|(1,ann,1)\nupdate|(2,old,2)|(2,bob,2)\ndelete|(3,old,3)|", 'the differences');
    is(sql('SELECT prefix, keep, max_bytes FROM cairn_history_rules()', 'SELECT name, prefix FROM cairn_snapshots()'),
        "users/|01:00:00|1000000000\nfirst|", 'the rules and the snapshots');
    fails(['SELECT cairn_history(1)'], qr/42809/, 'a type that is no table');
    fails(['SELECT cairn_history(NULL::lines)'], qr/0A000/, 'a file table');
    fails(["SELECT cairn_log('kv')"], qr/55C02/, 'a table without history');
    fails(["SELECT cairn_log('users', 'now', 'first')"], qr/22023/, 'points in the wrong order');
    my $recent = "(now() - interval '1 ms')::text";
    is(sql("SELECT count(*) FROM cairn_log('users', $recent)", "SELECT count(*) FROM cairn_log('users', $recent, 'now')",
        "SELECT count(*) - (SELECT count(*) FROM users) FROM cairn_history(NULL::users, $recent)"),
        "0\n0\n0", 'since a time after the latest write');
    fails(["SELECT cairn_snapshot_create('first')"], qr/42710/, 'a name that is taken');
    fails(["SELECT cairn_history_keep('x/', '-1 day')"], qr/22023/, 'a negative retention');
    fails(["SELECT cairn_history_keep('users/', $_)"], qr/55000.*force => true/s, "a rule is not lowered to $_")
        for "'1 minute'", "'1 hour', 1000";
    is(sql("SELECT cairn_history_keep('users/', '2 hours')", "SELECT cairn_history_keep('users/', '50 minutes', force => true)",
        'SELECT keep, max_bytes FROM cairn_history_rules()'), "\n\n00:50:00|1000000000", 'but raised, or lowered with force');
    is(sql("SELECT cairn_history_keep('users/', '50 minutes', 0)", 'SELECT keep, max_bytes FROM cairn_history_rules()'),
        "\n00:50:00|", 'its limit on size stays until it is set to 0');
    fails(["SELECT cairn_history_keep('users/', '1 hour', -1)"], qr/22023/, 'a negative limit');
};

subtest 'privileges' => sub {
    is(sql(<<'END'), '', 'a role that sees the table only through a view, a function and a policy');
CREATE ROLE eve;
CREATE VIEW few AS SELECT id FROM users WHERE name = 'ann';
CREATE FUNCTION one() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT name FROM users WHERE id = 1';
CREATE TABLE guarded AS SELECT 3 AS id;
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY p ON guarded USING (id IN (SELECT id FROM users));
GRANT SELECT ON few, guarded TO eve, ann;
END
    is(sql('SET ROLE eve', 'TABLE few', 'SELECT one()'), "1\nann", 'reads the present');
    fails(['SET ROLE eve', $AS_OF, $_], qr/42501.*cannot apply cairn.as_of/, "but not the past: $_") for 'TABLE few', 'SELECT one()';
    fails(['SET ROLE ann', $AS_OF, 'TABLE guarded'], qr/42501.*row-level/s, 'a policy is not evaluated in the past');
    sql(q{CREATE FUNCTION known(i int) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN i IN (SELECT id FROM users); END'},
        'ALTER POLICY p ON guarded USING (known(id))');
    fails(["LOAD 'cairn_fdw'", 'SET ROLE ann', $AS_OF, 'TABLE guarded'], qr/42501.*row-level/s, 'nor is a function that it calls');
    is(sql("LOAD 'cairn_fdw'", 'SET ROLE ann', 'BEGIN', 'SELECT FROM guarded WHERE false', $AS_OF, 'SELECT known(3)'), 't',
        'which works once that statement has ended');
    is(sql('SET ROLE ann', $AS_OF, 'SELECT count(*) FROM few'), '0', 'a view works for a role that may read the table');
    fails(['SET ROLE eve', "SELECT $_"], qr/42501/, "no privilege on the table: $_")
        for 'cairn_history(NULL::users)', "cairn_log('users')", "cairn_diff(NULL::users, 'first')";
    fails(['SET ROLE ann', "SELECT $_"], qr/42501.*foreign server/, "no privilege on the server: $_")
        for "cairn_undo('users', 'first')", "cairn_undo_transaction('1-1', dry_run => true)", 'cairn_snapshots()',
        'cairn_history_rules()', "cairn_snapshot_create('x')", "cairn_snapshot_remove('first')",
        "cairn_history_keep('', '1 day')", "cairn_history_stop('users/')";
    fails(['GRANT USAGE ON FOREIGN SERVER cairn TO ann, eve', 'GRANT SELECT, UPDATE ON users TO eve', 'SET ROLE eve',
        "SELECT cairn_undo('users', 'first')"], qr/42501.*foreign table/, 'undo needs all privileges of writing');
};

subtest 'undo' => sub {
    my $undo = "SELECT key, action, conflict, claim FROM cairn_undo('users', 'first', author => 'role:ann'";
    my $plan = "users/1|update|f|\nusers/2|none|t|role:bob\nusers/3|create|f|";
    is(sql('BEGIN READ ONLY', "$undo, dry_run => true)", 'COMMIT', $ROWS), "$plan\n$NOW", 'a dry run names the conflict');
    fails(["$undo)"], qr/55000.*1 key has been changed.*users\/2/s, 'which stops the undo');
    fails(['BEGIN', "SELECT $_"], qr/25001/, "not in a transaction block: $_")
        for "cairn_undo('users', 'first')", "cairn_snapshot_create('x')", "cairn_history_stop('users/')";
    fails(["DO \$\$ BEGIN DELETE FROM users WHERE id = 4; PERFORM cairn_undo('users', 'first'); END \$\$"], qr/25001/, 'or after a write');
    fails(['SET default_transaction_read_only = on', "$undo)"], qr/25006/, 'or in a read-only transaction');
    is(sql($ROWS), $NOW, 'nothing has changed so far');
    is(sql('SET ROLE ann', "$undo, on_conflict => 'skip')", $ROWS), "$plan\n0bob 1old 2bob 3old 4old", 'conflicts can be skipped');
    my ($id, $claim) = split /\|/, sql("SELECT transaction, claim FROM cairn_log('users') ORDER BY changed_at DESC LIMIT 1");
    is($claim, 'role:ann', 'the undo has an author');
    is(sql("SELECT count(*) FROM cairn_undo_transaction('$id')", $ROWS), "2\n$NOW", 'and can be undone');
    is(sql("SELECT count(*) FROM cairn_undo('users', 'first')", $ROWS), "5\n$THEN", 'everything since a snapshot');
    fails(["SELECT cairn_undo('users', 'first', prefix => NULL)"], qr/22004.*"prefix"/, 'a null prefix is not the whole table');
    fails(["SELECT cairn_log('users', '1d')"], qr/DETAIL:  (?!no history is kept).*begins at \d{4}-\d\d-\d\dT/,
        'the error for a time before the history says when it begins');
    is(sql("SET DateStyle = '$_'", "SET TimeZone = 'Asia/Tokyo'", "SELECT count(*) FROM cairn_undo('users', now()::text)"),
        0, "a timestamp in DateStyle $_") for 'ISO', 'German', 'SQL, DMY', 'SQL, MDY', 'Postgres';
    fails(["SELECT cairn_undo_transaction('nonsense')"], qr/22023/, 'a malformed id');
};

# Only files have the ids with which a change of their key is recorded as a rename.
subtest 'undo of a prefix from which files were renamed' => sub {
    plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/moved');
    write_bytes($mount->path($_), 'old') for qw(a1 a2);
    $mount->unmount;
    sql("CREATE FOREIGN TABLE moved (key text, value text) SERVER cairn OPTIONS (prefix 'moved/')",
        "SELECT cairn_history_keep('moved/a', '1 hour')", "SELECT cairn_snapshot_create('moved', 'moved/a')",
        "UPDATE moved SET value = 'new' WHERE key = 'a2'", "UPDATE moved SET key = replace(key, 'a', 'b')");
    like(($postgres->run("SET client_min_messages = notice; SELECT cairn_undo('moved', 'moved', prefix => 'a')"))[2],
        qr{NOTICE: .*the undo keeps "moved/b2"\n}, 'a notice names the changed file that stays');
    is(sql("SELECT string_agg(key || value, ' ' ORDER BY key) FROM moved"), 'a1old a2old b2new', 'the unchanged one is moved back');
    sql("SELECT cairn_snapshot_remove('moved')", "SELECT cairn_history_stop('moved/a')", 'DROP FOREIGN TABLE moved');
};

subtest 'every kind of write has its claim, and purged versions are marked' => sub {
    is(sql(<<'END'), '', 'a bulk load, a large value and a single write');
SELECT cairn_history_keep('raw/', '1 hour');
CREATE FOREIGN TABLE raw (key text, value text) SERVER cairn OPTIONS (prefix 'raw/');
CREATE ROLE "Jürgen"; GRANT ALL ON raw TO PUBLIC; SET ROLE "Jürgen";
INSERT INTO raw SELECT i, repeat('x', 1000000) FROM generate_series(1, 10) i;
INSERT INTO raw VALUES ('large', repeat('x', 9000000));
INSERT INTO raw VALUES ('secret', 'leaked');
UPDATE raw SET value = 'changed' WHERE key = 'secret';
END
    is(sql("SELECT claim, count(*), sum(length((data).value)) FROM cairn_history(NULL::raw) GROUP BY claim"),
        "role:J\xc3\xbcrgen|13|19000013", 'all have the role');
    is(($cluster->cairn(qw(history purge raw/secret)))[0], 0, 'a secret is purged');
    is(sql("SELECT data, purged FROM cairn_history(NULL::raw, prefix => 'secret')", "SELECT cairn_history_stop('raw/')"),
        "(secret,)|t\n(secret,changed)|f\n", 'its version has no value');
};

subtest 'a named snapshot is compared with the present, without a rule' => sub {
    is(sql(<<'END'), '', 'more changes than one batch holds');
CREATE FOREIGN TABLE unruled (id int OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'unruled/', format 'json');
INSERT INTO unruled SELECT i, 1 FROM generate_series(1, 300) i;
SELECT cairn_snapshot_create('unruled', 'unruled/');
UPDATE unruled SET n = 2 WHERE id > 2;
UPDATE unruled SET id = 0 WHERE id = 1;
END
    is(sql("SELECT kind, count(*), sum((old).n), sum((new).n) FROM cairn_diff(NULL::unruled, $_) GROUP BY 1 ORDER BY 1"),
        "create|1||1\ndelete|1|1|\nupdate|298|298|596", $_) for "'unruled'", "'unruled', 'now'";
    sql("SELECT cairn_snapshot_remove('unruled')");
};

subtest 'a timeout ends each call, and leaves nothing open' => sub {
    my $session = $postgres->session;
    $session->ask("$ROWS; SET statement_timeout = '100ms';");
    $cluster->pause(1);
    like($session->ask("$_;"), qr/57014/, $_) for 'SELECT cairn_history(NULL::users)', "SELECT cairn_diff(NULL::users, 'first')",
        "SELECT cairn_undo('users', 'first')", 'SELECT cairn_snapshots()', 'TABLE users_then';
    $cluster->resume(1);
    like($session->ask("RESET statement_timeout; SELECT cairn_log('kv');"), qr/55C02/, 'an error with an open log');
    like($session->ask('SELECT cairn_disconnect();'), qr/^1$/m, 'the connection is idle');
    $session->close;
};

subtest 'the reasons of conflicts, and migrations' => sub {
    sql("CREATE FOREIGN TABLE m (id text OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 'm/t/', format 'json')",
        "SELECT cairn_publish('m')", "INSERT INTO m VALUES ('a', 1)", "SELECT cairn_history_keep('m/', '1 hour')",
        "SELECT cairn_snapshot_create('m', 'm/')", 'DELETE FROM m');
    my $id = sql("SELECT transaction FROM cairn_log('m', since => 'm')");
    sql("INSERT INTO kv VALUES ('m/t/a/b', '')");
    fails(["SELECT cairn_undo_transaction('$id')"], qr{55000.*"m/t/a" \(a newer file or directory}s, 'a conflict has its reason');
    my @undo = ("SELECT cairn_undo('m', 'm', dry_run => true)");
    is(($postgres->run(@undo))[2], '', 'an unchanged definition gets no warning');
    sql('ALTER TABLE m ADD w int', "SELECT cairn_publish('m')");
    like(($postgres->run(@undo))[2], qr{WARNING.*changed since.*m/.sql-tables/m}s, 'an undo to before a migration does');
    $cluster->cairn(qw(undo m/.sql-tables/m --to m));
    is(($postgres->run("SELECT cairn_refresh('m'); @undo"))[2], '', 'until the definition is undone too');
    sql("SELECT cairn_snapshot_remove('m')", "SELECT cairn_history_stop('m/')");
};

is(sql("SELECT cairn_snapshot_remove('first')", "SELECT cairn_history_stop('users/')",
    'SELECT count(*) FROM cairn_snapshots()', 'SELECT count(*) FROM cairn_history_rules()'), "\n\n0\n0", 'rules and snapshots are removed');

my $FUNCTIONS = "SELECT string_agg(oid::regprocedure::text, ' ' ORDER BY oid::regprocedure::text) FROM pg_proc WHERE proname LIKE 'cairn%'";
my $fresh = sql($FUNCTIONS);
for my $version ('1.1', map { release_of($_)->{extension} } releases()) {    # no release had 1.1
    is(sql('DROP EXTENSION cairn_fdw CASCADE', "CREATE EXTENSION cairn_fdw VERSION '$version'", 'ALTER EXTENSION cairn_fdw UPDATE', $FUNCTIONS),
        $fresh, "an update from $version gives the functions of a new installation");
}
done_testing;
