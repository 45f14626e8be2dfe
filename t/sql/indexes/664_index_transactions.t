#!/usr/bin/perl
# Shows that index DDL follows its transaction: scripts give the same results as on a local table,
# another server waits only where it must, and the indexes of a killed session disappear. It also
# runs the recipes in the errors for partial and expression indexes, and watches the event triggers.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'") } 1, 2;
my ($near, $far) = map { $_->select->session } @servers;
my $local = $servers[0]->select->session;
$_->ask("LOAD 'cairn_fdw'") for $near, $far;
$_->ask('SET client_min_messages = warning') for $near, $far, $local;
my $far_pid = $far->ask('SELECT pg_backend_pid()') + 0;
my $version = $near->ask('SHOW server_version_num') + 0;
my $schema  = 's0';

# Gives each session a new table t, in which rows 1 and 2 have the same name.
sub new_table {
    $schema++;
    my $rows = "INSERT INTO t VALUES (1, 'a', 'x'), (2, 'b', 'x'), (3, 'c', 'y')";
    $_->ask(<<"END") for $near, $far;
CREATE SCHEMA $schema; SET search_path = $schema, public;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), email text, name text)
    SERVER cairn OPTIONS (prefix '$schema/t/', format 'json', keep_fields 'true')
END
    $near->ask($rows);
    $local->ask("CREATE SCHEMA l$schema; SET search_path = l$schema; CREATE TABLE t (id int, email text, name text); $rows");
    return;
}

# The names under which the nodes have the table's indexes.
sub stored {
    my (undef, $out) = $cluster->cairn(qw(index list));
    return join ' ', sort map { m{^\Q$schema\E/t/\s+(.*?)\s+(?:yes|no)\s} ? $1 : () } split /\n/, $out;
}

# Keeps the rows, and the SQLSTATEs of errors.
sub outcome { return $_[0] =~ s/^(?:DETAIL|HINT|LOCATION|CONTEXT|\w+ NAME):.*\n//mgr =~ s/^.*ERROR:  (\w+):.*/$1/mgr }

sub same {
    my ($name, $script) = @_;
    new_table();
    $script .= '; SELECT * FROM t ORDER BY id';
    is(outcome($near->ask($script)), outcome($local->ask($script)), $name);
    is(stored() . "\n", $local->ask("SELECT string_agg(indexname, ' ' ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'l$schema'"),
        'and the same indexes remain');
    return;
}

sub far_waits {
    $far->send($_[0]);
    $servers[1]->select;
    wait_until('the other server to wait', sub { $servers[1]->value("SELECT wait_event FROM pg_stat_activity WHERE pid = $far_pid") eq 'tuple' });
    return;
}

my $on_email = 'CREATE UNIQUE INDEX u ON t (email)';
my $on_name  = 'CREATE UNIQUE INDEX u ON t (name)';
my $try_both = "INSERT INTO t VALUES (8, 'a', 'new'); INSERT INTO t VALUES (9, 'new', 'y')";

sub replace_index {
    my ($end) = @_;
    return same("an index is replaced, and then $end", "$on_email; BEGIN; DROP INDEX u; DELETE FROM t WHERE id = 2; $on_name; $end; $try_both");
}

subtest 'like a local table' => sub {
    same('a rollback removes a new index', "BEGIN; $on_email; ROLLBACK; $try_both");
    same('a failed migration can be repeated', "BEGIN; $on_email; SELECT 1 / 0; COMMIT; BEGIN; $on_email; COMMIT; $try_both");
    same('a rollback keeps a dropped index', "$on_email; BEGIN; DROP INDEX u; $on_name; COMMIT; $try_both");
    same('a dropped index binds its transaction no longer', "$on_email; BEGIN; DROP INDEX u; $try_both; COMMIT");
    replace_index($_) for qw(COMMIT ROLLBACK);
    same('savepoints', <<"END");
$on_email; CREATE UNIQUE INDEX other ON t (id); BEGIN; INSERT INTO t VALUES (6, 'f', 'z');
SAVEPOINT a; DROP INDEX u; SAVEPOINT b; INSERT INTO t VALUES (4, 'a', 'z'); RELEASE b; ROLLBACK TO a;
INSERT INTO t VALUES (5, 'a', 'z'); ROLLBACK TO a; CREATE INDEX gone ON t (name); ROLLBACK TO a;
SAVEPOINT c; CREATE INDEX kept ON t (name); RELEASE c; SAVEPOINT d; DROP INDEX kept; ROLLBACK TO d;
CREATE INDEX brief ON t (id); DROP INDEX brief, brief; COMMIT; $try_both
END
    same('an exception block', "DO \$\$ BEGIN $on_name; EXCEPTION WHEN unique_violation THEN $on_email; END \$\$; $try_both");
    same("own rows count: $_", "BEGIN; $_; $on_email; SELECT 'created'; COMMIT") for "INSERT INTO t VALUES (4, 'a')",
        "INSERT INTO t VALUES (4, 'n'), (5, 'n')", "UPDATE t SET email = translate(email, 'ab', 'ba')", 'UPDATE t SET id = id + 10';
    same('a new column is filled and indexed', "BEGIN; ALTER TABLE t ADD n int; UPDATE t SET n = id; CREATE UNIQUE INDEX u ON t (n);"
        . "INSERT INTO t VALUES (4, 'd', 'z', 1) ON CONFLICT (n) DO NOTHING; COMMIT; UPDATE t SET n = 1 WHERE id = 2");
    same('a failed DROP INDEX drops nothing', "$on_email; DROP INDEX u, nothing; $try_both");
    same('renaming', "$on_email; CREATE INDEX v ON t (name); BEGIN; ALTER INDEX u RENAME TO lost; ROLLBACK; ALTER INDEX u RENAME TO v;"
        . "BEGIN; ALTER INDEX u RENAME TO w; ALTER INDEX v RENAME TO u; ALTER INDEX w RENAME TO v; COMMIT; DROP INDEX u; $try_both");
    same('DROP COLUMN', "$on_email; CREATE INDEX v ON t (id, name); BEGIN; ALTER TABLE t DROP email; ROLLBACK; $try_both; ALTER TABLE t DROP name");
    same("PostgreSQL's refusals", join ';', map({"CREATE INDEX ON t $_"} '(ctid)', '(id COLLATE "C")', '((random()))', '(id) WHERE now() IS NULL'),
        'BEGIN; DECLARE c CURSOR FOR TABLE t; CREATE INDEX ON t (id); COMMIT; BEGIN READ ONLY; CREATE INDEX ON t (id); COMMIT');
    same('a virtual column', 'ALTER TABLE t ADD low text GENERATED ALWAYS AS (lower(email)); CREATE UNIQUE INDEX ON t (low)') if $version >= 180000;
    like($near->ask("BEGIN; $on_email; PREPARE TRANSACTION 'p'"), qr/0A000: cannot PREPARE/, 'PREPARE TRANSACTION is refused');
    is(stored(), '', 'and removes the index');
};

subtest 'another server' => sub {
    new_table();
    $near->ask("BEGIN; $on_email");
    is($far->ask("SELECT name FROM cairn_indexes WHERE relation = 't'::regclass"), '', 'does not see an uncommitted index');
    is($far->ask("INSERT INTO t VALUES (4, 'd', 'z')"), '', 'writes a new value at once');
    like(stored(), qr/^\(uncommitted \w+\) u$/, 'and leaves the index alone');
    like($far->ask("INSERT INTO t VALUES (5, 'a', 'z') ON CONFLICT (email) DO NOTHING"), qr/42P10/, 'cannot name it in ON CONFLICT');
    far_waits("INSERT INTO t VALUES (5, 'a', 'z') ON CONFLICT DO NOTHING RETURNING id; DELETE FROM t WHERE id = 5");
    $near->ask('ROLLBACK');
    is($far->receive, "5\n", 'a duplicate waits, and is stored after a rollback');

    $near->ask("BEGIN; $on_email");
    far_waits("INSERT INTO t VALUES (5, 'a', 'z')");
    is($near->ask('COMMIT'), '', 'after a commit');
    like($far->receive, qr/23505: .*"u"/, 'it is refused');

    $near->ask('BEGIN; DROP INDEX u');
    like($far->ask("INSERT INTO t VALUES (5, 'a', 'z')"), qr/23505/, 'a dropped index binds others until the commit');
    far_waits('DROP INDEX IF EXISTS u');
    $near->ask('COMMIT');
    is($far->receive, '', 'the same DROP INDEX IF EXISTS waits, and then has nothing to do');

    $near->ask("BEGIN; $on_email");
    far_waits('CREATE UNIQUE INDEX IF NOT EXISTS u ON t (email)');
    $near->ask('ROLLBACK');
    is($far->receive . stored(), 'u', 'the same CREATE INDEX waits, and does the work after a rollback');

    $near->ask("BEGIN; DROP INDEX u; DELETE FROM t WHERE id = 2; $on_name");
    $near->ask("UPDATE t SET email = 'e' WHERE id = 3");
    $cluster->cairn('put', "$schema/t/3", '{"name": "y", "email": "f"}');
    like($near->ask('COMMIT'), qr/ERROR:  40001/, 'if the rows cannot be committed');
    like($far->ask("INSERT INTO t VALUES (5, 'a', 'new')") . stored(), qr/23505.*\nu$/s, 'the old index stays');

    $near->ask('BEGIN; DROP INDEX u; CREATE INDEX u ON t (id)');
    $cluster->cairn(qw(index remove), "$schema/t/", stored() =~ s/ u$//r);
    like($near->ask('COMMIT') . stored(), qr/ERROR:  40001.*\nu$/s, 'so it does if its replacement is removed before the commit');
};

subtest 'ON CONFLICT names an index that another server has dropped' => sub {
    my $upsert = "INSERT INTO t VALUES (8, 'a', 'z') ON CONFLICT (email) DO UPDATE SET name = 'z'";
    new_table();
    $near->ask($on_email);
    is($far->ask($upsert), '', 'it works with the index');
    $near->ask("DROP INDEX u; UPDATE t SET email = 'a' WHERE id = 2");
    like($far->ask($upsert), qr/42P10/, 'it does not choose between two rows');
};

subtest 'a name means the first schema of the search path that has it' => sub {
    new_table();
    $near->ask("CREATE INDEX same ON $_.t (email)") for $schema, "l$schema";
    my $owners = "SELECT (SELECT count(*) FROM cairn_indexes WHERE name = 'same'), to_regclass('l$schema.same') IS NOT NULL";
    for my $change ('DROP INDEX same', 'ALTER INDEX same RENAME TO other') {
        my $after = sub { $near->ask("BEGIN; SET LOCAL search_path = $_[0], public; $_[1]; $owners; ROLLBACK") };
        is($after->("$schema, l$schema", $change), "0|t\n", "$change takes the Cairn index");
        is($after->("l$schema, $schema", $change), "1|f\n", 'or the native one');
        is($after->($schema, "CREATE TEMP TABLE x (a int); CREATE INDEX same ON x (a); $change"), "1|t\n", 'or a temporary one');
    }
    my $begin = "BEGIN; SET LOCAL search_path = $schema, l$schema";
    like($near->ask("$begin; $_; ROLLBACK"), qr/0A000.*Cairn index/, "$_ spares the native one")
        for 'ALTER INDEX same SET (fillfactor = 50)', 'ALTER TABLE same RENAME TO other', "COMMENT ON INDEX same IS 'x'",
        'REINDEX INDEX same';
    for my $first ('ALTER INDEX same SET (fillfactor = 50)', "COMMENT ON INDEX same IS 'x'") {
        my $session = $servers[0]->select->session;
        like($session->ask("$begin; $first; ROLLBACK"), qr/0A000.*Cairn index/, "also before the library is loaded: $first");
        $session->close;
    }
    like($near->ask("$begin; CREATE ROLE native; GRANT ALL ON SCHEMA $schema, l$schema TO native; "
        . "ALTER TABLE l$schema.t OWNER TO native; SET LOCAL ROLE native; DROP INDEX same; ROLLBACK"),
        qr/must be owner of index same/, 'so does a role that may not read the Cairn table');
    $near->ask('DROP INDEX same');
};

subtest 'a session that dies' => sub {
    my $die = sub {
        new_table();
        my $session = $servers[0]->select->session;
        my $pid     = $session->ask('SELECT pg_backend_pid()') + 0;
        $session->ask("SET search_path = $schema; BEGIN; $on_email");
        return ($session, $pid);
    };
    my ($session, $pid) = $die->();
    $near->ask("SELECT pg_terminate_backend($pid)");
    wait_until('the backend to remove its index', sub { stored() eq '' });
    $session->close;

    # PostgreSQL restarts all sessions after the kill, so only $far goes on.
    ($session, $pid) = $die->();
    $session->ask('CREATE FOREIGN TABLE o (id int OPTIONS (key \'1\')) SERVER cairn OPTIONS (prefix \'orphan/\', format \'json\');'
        . 'CREATE INDEX ON o (id)');
    like(($cluster->cairn(qw(index list)))[1], qr{orphan/ +\(uncommitted}, 'a transaction has two new indexes');
    my $backups = $cluster->folder . '/backups';
    $cluster->cairn('backup', $backups);
    is(join(' ', map { /"label": ?"([^"]*) on (?:$schema|s2)\// } map { read_bytes($_) =~ /("label".*?,)/sg } glob "$backups/*"), 'u',
        'a backup has a committed index, and not those');
    far_waits("INSERT INTO t VALUES (5, 'a', 'z')");
    kill 'KILL', $pid;
    is($far->receive . stored(), '', 'after kill -9, a waiting writer removes its index and goes on');
    wait_until('any session to remove the other', sub {
        $far->ask('SELECT FROM cairn_indexes');
        ($cluster->cairn(qw(index list)))[1] !~ /uncommitted/;
    });
    $_->close for $session, $near, $local;
    wait_until('the server to restart', sub { $servers[0]->select->value('SELECT 1') eq '1' });
    ($near, $local) = map { $servers[0]->session } 1, 2;
    $near->ask("LOAD 'cairn_fdw'");
    $_->ask('SET client_min_messages = warning') for $near, $local;
};

subtest 'recipes' => sub {
    for my $index ('UNIQUE INDEX "U" ON t (lower(email))', "UNIQUE INDEX ON t (name) WHERE email <> 'b' AND id < 6",
        'UNIQUE INDEX ON t (upper(name)) WHERE third = 1 OR third = 2',
        'UNIQUE INDEX ON t (name, name, upper(name), name) WHERE id > 1', 'INDEX ON t (name) WHERE id > 1')
    {
        new_table();
        $_->ask('ALTER TABLE t ADD third int GENERATED ALWAYS AS (id / 3.0) STORED') for $near, $local;
        my ($recipe) = $near->ask("CREATE $index") =~ /0A000.*^HINT:  [^:]*: (.*?)$/ms;
        is($near->ask($recipe), '', "$index: $recipe");
        $local->ask("CREATE $index");
        my $script = join(';', map {"INSERT INTO t VALUES ($_)"} "4, 'A', 'new'", "5, 'e', 'x'", "6, 'f', 'y'", "0, 'b', 'x'")
            . '; SELECT id FROM t ORDER BY id';
        is(outcome($near->ask($script)), outcome($local->ask($script)), 'refuses the same rows');
        unlike($near->ask("SELECT cairn_publish('t')"), qr/ERROR/, 'and can be published');
    }
    like($near->ask('CREATE UNIQUE INDEX ON t (lower(name) bpchar_ops)'), qr/0A000.*operator class/s,
        'no recipe drops an operator class');
};

subtest 'event triggers' => sub {
    new_table();
    $near->ask(<<'END');
CREATE FUNCTION report() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
    RAISE WARNING '[% % %]', tg_event, tg_tag, (SELECT count(*) FROM cairn_indexes WHERE relation = 't'::regclass);
    IF current_setting('my.frozen', true) = tg_event THEN RAISE 'frozen'; END IF;
END $$;
CREATE EVENT TRIGGER a_start ON ddl_command_start EXECUTE FUNCTION report();
CREATE EVENT TRIGGER a_end ON ddl_command_end EXECUTE FUNCTION report()
END
    for ([$on_email, 'CREATE INDEX', 0, 1], ['ALTER INDEX u RENAME TO v', 'ALTER INDEX', 1, 1], ['DROP INDEX v', 'DROP INDEX', 1, 0]) {
        my ($statement, $tag, $before, $after) = @$_;
        my $indexes = stored();
        like($near->ask("SET my.frozen = $_; $statement; RESET my.frozen") . stored(), qr/P0001: frozen.*\n$indexes$/s, "$_ can refuse $tag")
            for qw(ddl_command_start ddl_command_end);
        is(join(', ', $near->ask($statement) =~ /\[(.*)\]/g), "ddl_command_start $tag $before, ddl_command_end $tag $after", 'which runs between them');
    }
    $near->ask("DROP FUNCTION report CASCADE; CREATE ROLE plain; GRANT USAGE ON SCHEMA $schema TO plain; ALTER TABLE t OWNER TO plain");
    like($near->ask("SET ROLE plain; $on_email; RESET ROLE"), qr/42501.*schema/, 'the owner needs CREATE on the schema');
    is($near->ask("GRANT CREATE ON SCHEMA $schema TO plain; SET ROLE plain; $on_email; RESET ROLE") . stored(), 'u', 'but no USAGE on the server');
    is($near->ask('ALTER EVENT TRIGGER cairn_fdw_ddl_start DISABLE; DROP INDEX u; CREATE INDEX v ON t (id); ALTER INDEX v RENAME TO w')
        . stored(), 'w', "the statements do not need the extension's own trigger");
};

subtest "another Cairn user's index" => sub {
    my $root = $cluster->folder . '/root';
    my $become = sub {
        my ($session, $user) = @_;
        my (undef, $token) = $cluster->cairn('--token-file', $root, qw(user add), $user, '--read', "$schema/", '--write', "$schema/");
        $session->ask("CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '" . $token =~ s/\n//r . "')");
    };
    new_table();
    $cluster->cairn(qw(user add root --admin --keep-open --save), $root);
    $become->($near, 'ann');
    $become->($far, 'bob');
    $near->ask($on_email);
    like($far->ask("BEGIN; $_; ROLLBACK"), qr/42501.*only user ann/s, "$_ is refused before the commit") for 'DROP INDEX u', 'ALTER INDEX u RENAME TO v';
    is(($cluster->cairn('--token-file', $root, qw(index create), "$schema/t/", 'name', '--name', '(uncommitted 0) left'))[0], 0,
        'an uncommitted index is left behind');
    is($far->ask('CREATE INDEX ON t (id)'), '', 'another user changes the indexes of its prefix');
    unlike(($cluster->cairn('--token-file', $root, qw(index list)))[1], qr/uncommitted/, 'and removes it');
    $near->ask('DROP USER MAPPING FOR PUBLIC SERVER cairn');
    $far->ask('DROP USER MAPPING FOR PUBLIC SERVER cairn');
};

$_->close for $near, $far, $local;
done_testing;
