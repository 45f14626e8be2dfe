#!/usr/bin/perl
# A server whose copy of a published table is outdated gives the native result or an error, and
# cairn_refresh brings it up to date. Server A migrates. Server B has one session that has used the
# table before, so that only the nodes can tell it of the change.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Copies qw(start_servers next_name named ask_a ask_b must_a must_b creation new_table migrate
    session_on $NAME $ON_B $OUTDATED $REPLACE);
use Test::More;

my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', 16 ]);
my ($server_a, $server_b) = start_servers($cluster);

sub wait_for_b {
    $server_b->select;
    my $waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'";
    return wait_until('B to wait for the migration', sub { $server_b->value($waiting) eq '1' });
}

subtest 'every way to write is refused' => sub {
    my $bulk = "INSERT INTO @ SELECT i, 7, repeat('x', 9000) FROM generate_series(2, 1000) i";
    for my $write ('INSERT INTO @ VALUES (2, 7)', 'UPDATE @ SET n = 7 WHERE id = 1', $bulk,
        "COPY @ (id, n) FROM PROGRAM 'echo 2,7' CSV") {
        new_table();
        migrate($REPLACE);
        like(ask_b($write), $OUTDATED, $write);
        next if $write =~ /^UPDATE/;    # the migration would wait for its row
        new_table();
        must_b('BEGIN', $write);
        migrate($REPLACE);
        like(ask_b('COMMIT'), $OUTDATED, 'also if it precedes the migration');
        is(ask_a('SELECT id, n FROM @'), '1|5', 'and nothing is stored');
    }
    for my $write ('TRUNCATE @', 'DELETE FROM @ WHERE id = 1') {
        new_table();
        migrate("ALTER FOREIGN TABLE @ OPTIONS (SET prefix 'd/moved-@/')");
        like(ask_b($write), $OUTDATED, "$write, after the prefix has changed");
    }
};

subtest 'what an outdated copy may do' => sub {
    my $insert = 'INSERT INTO @ (id, n) VALUES (2, 7)';
    my $add    = 'ALTER TABLE @ ADD';

    # A migration, and then statements of B with their results.
    for (
        [   $REPLACE,
            'SELECT n FROM @ WHERE id = 1'       => $OUTDATED,
            'SELECT sum(n) FROM @'               => $OUTDATED,
            "UPDATE @ SET s = 'x' WHERE n = 5"   => $OUTDATED,
            "UPDATE @ SET s = 'x' RETURNING n"   => $OUTDATED,
            "UPDATE @ SET s = 'x' RETURNING s"   => 'x',
            'SELECT s FROM @ FOR UPDATE'         => 'x',
            'CREATE UNIQUE INDEX ON @ (n)'       => $OUTDATED,
            'CREATE INDEX ON @ (s)'              => '',
            'INSERT INTO @ (id) VALUES (2)'      => '',
            'DELETE FROM @; SELECT count(*) FROM @' => 0,
        ],
        [ "$add c numeric(8, 2) NOT NULL DEFAULT 0 CHECK (c >= 0)", "$insert RETURNING n" => 7 ],
        [ 'ALTER TABLE @ RENAME n TO m',       "$insert RETURNING n" => 7 ],
        [ 'ALTER TABLE @ ALTER n TYPE bigint', "$insert RETURNING n" => 7 ],
        [ 'ALTER TABLE @ ALTER n TYPE numeric(8, 2)', 'UPDATE @ SET n = 7.5' => $OUTDATED ],
        [ 'ALTER TABLE @ DROP s', $insert => '', 'SELECT s FROM @' => $OUTDATED ],
        [ "ALTER FOREIGN TABLE @ ALTER s OPTIONS (missing 'x')", 'SELECT s FROM @' => $OUTDATED ],
        [   "ALTER TABLE @ ALTER s SET DEFAULT 'x'",
            $insert                                                 => $OUTDATED,
            "INSERT INTO @ VALUES (2, 7, 'y'), (3, 7, default)"     => $OUTDATED,
            'UPDATE @ SET s = DEFAULT'                              => $OUTDATED,
            "PREPARE p AS INSERT INTO @ VALUES (2, 7, DEFAULT); EXECUTE p" => $OUTDATED,
            'CREATE FUNCTION f() RETURNS void BEGIN ATOMIC UPDATE @ SET s = DEFAULT; END; '
                . 'SELECT f(); DROP FUNCTION f' => $OUTDATED,
            'UPDATE @ SET n = DEFAULT'               => '',
            "INSERT INTO @ VALUES (2, 7, 'default')" => '',
        ],
        [ "$add c timestamptz DEFAULT now()",      $insert => $OUTDATED,
            'UPDATE @ SET n = 6' => '' ],
        [ "$add c int; UPDATE @ SET c = 1; ALTER TABLE @ ALTER c SET NOT NULL",
            $insert => $OUTDATED ],
        [   "$add c int GENERATED ALWAYS AS (n * 2) STORED",
            $insert                => $OUTDATED,
            'UPDATE @ SET n = 6'   => $OUTDATED,
            "UPDATE @ SET s = 'x'" => '',
        ],
        [   "$add c int NOT NULL DEFAULT 1; CREATE UNIQUE INDEX ON @ (c, n)",
            $insert                => $OUTDATED,
            "UPDATE @ SET s = 'x'" => '',
        ],
        [   'ALTER TABLE @ RENAME n TO m; ALTER TABLE @ ALTER m SET NOT NULL, ADD CHECK (m < 9)',
            $insert                         => '',
            'INSERT INTO @ (id) VALUES (3)' => qr/23502/,
            'UPDATE @ SET n = 9'            => qr/23514/,
        ],
    ) {
        my ($migration, @steps) = @$_;
        new_table();
        migrate($migration);
        while (my ($statement, $result) = splice @steps, 0, 2) {
            like(ask_b($statement), ref $result ? $result : qr/\A$result\z/,
                "$migration: $statement");
        }
        is(ask_b("SELECT cairn_refresh('\@'), cairn_refresh('\@')"), 't|f',
            'one refresh is enough');
        is(ask_b('\d+ @', 'TABLE @'), ask_a('\d+ @', 'TABLE @'), 'to make the copies equal');
    }
};

subtest 'a constraint that only the copy still has' => sub {
    new_table("tier text NOT NULL DEFAULT 'free' CHECK (tier <> 'gold'), "
            . "j json NOT NULL DEFAULT '1'");
    migrate('ALTER TABLE @ ALTER tier DROP NOT NULL, ALTER j DROP NOT NULL',
        "ALTER TABLE @ DROP CONSTRAINT ${NAME}_tier_check",
        "INSERT INTO @ (id, tier) VALUES (2, NULL), (3, 'gold')");
    is(ask_b('SET constraint_exclusion = on', 'SELECT id FROM @ WHERE tier IS NULL',
        "SELECT id FROM @ WHERE tier = 'gold'", 'SELECT count(tier) FROM @',
            'RESET constraint_exclusion'),
        "2\n3\n2", 'hides no row');
    like(ask_b('SELECT j FROM @'), $OUTDATED, 'but a json column would show NULL as a value');
};

subtest 'a published constraint holds for what is committed in the end' => sub {
    new_table();
    migrate('ALTER TABLE @ ADD CHECK (n >= 0)');
    my $gate = session_on($server_b);
    $gate->ask('SELECT pg_advisory_lock(1)');
    $ON_B->send(named('UPDATE @ SET n = n - 5 RETURNING pg_advisory_xact_lock(1)'));
    wait_until('B to read the row',
        sub { $gate->ask('SELECT count(*) FROM pg_locks WHERE NOT granted') eq "1\n" });
    $cluster->cairn('put', named('d/@/1'), '{"n": 1}');
    $gate->close;
    like($ON_B->receive, qr/23514/, 'a statement that is repeated after a conflict');

    my @bad = ('BEGIN', 'INSERT INTO @ VALUES (2, -1)', 'SAVEPOINT s');
    like(ask_b(@bad, 'UPDATE @ SET n = 1', "SELECT cairn_refresh('\@')", 'ROLLBACK TO s', 'COMMIT'),
        qr/23514/, 'a row whose correction is rolled back');
    my @fixed = ('UPDATE @ SET n = 1', "SELECT cairn_refresh('\@')", 'TABLE @');
    like(ask_b(@bad, @fixed, 'ROLLBACK TO s', 'COMMIT'), qr/23514/, 'also if it was read');
    must_b('DELETE FROM @ WHERE id = 2');
    like(ask_b(@bad, "SELECT cairn_publish('\@', true)", 'TABLE @', 'ROLLBACK TO s', 'COMMIT'),
        qr/23514/, 'a publication that is rolled back');
    is(ask_a('SELECT id, n FROM @'), '1|1', 'nothing else is stored');
};

subtest 'a migration holds back the other servers' => sub {
    for my $end ('ROLLBACK', "SELECT cairn_publish('\@'); ROLLBACK",
        "SELECT cairn_publish('\@'); COMMIT") {
        new_table();
        must_a('BEGIN', 'ALTER TABLE @ ADD wide numeric');
        $ON_B->send(named('UPDATE @ SET n = n + 1 WHERE id = 1'));
        wait_for_b();
        is($server_b->value(named('SELECT n FROM @')), 5, 'a reader does not wait');
        must_a($REPLACE =~ s/.*?;//r, $end);
        like($ON_B->receive, $end =~ /COMMIT/ ? $OUTDATED : qr/\A\z/, "the writer, after $end");
        is(ask_a('SELECT n FROM @'), $end =~ /COMMIT/ ? 5 : 6, 'and its row');
    }

    new_table();
    must_b('BEGIN', 'UPDATE @ SET n = 6');
    must_a('BEGIN', 'ALTER TABLE @ ADD c int');
    $ON_B->send('COMMIT');
    wait_for_b();
    is(ask_a('UPDATE @ SET c = n', 'COMMIT'), '', 'a migration wins a deadlock');
    like($ON_B->receive, qr/40P01/, 'against a transaction that it holds back');

    new_table();
    my $doomed = session_on($server_a);
    my $pid    = $doomed->ask('SELECT pg_backend_pid()');
    $doomed->ask(named('BEGIN', $REPLACE, "SELECT cairn_publish('\@')"));
    $ON_B->send(named('INSERT INTO @ VALUES (2, 7) RETURNING n'));
    wait_for_b();
    must_a("SELECT pg_terminate_backend($pid)");
    is($ON_B->receive, "7\n", 'the end of its session releases the writers');
};

subtest 'other ways for a definition to change' => sub {
    next_name();
    $_->(creation('n int')) for \&must_a, \&must_b;
    must_b('INSERT INTO @ VALUES (1, 5)');
    migrate();
    is(ask_b('INSERT INTO @ VALUES (2, 5)'), '', 'a first publication stops no equal table');
    migrate($REPLACE);
    like(ask_b('TABLE @'), $OUTDATED,
        'but that is a copy from then on');
    like(ask_b('INSERT INTO @ VALUES (3, 5)'), $OUTDATED, 'also for writes');
    is(ask_b('ALTER TABLE @ RENAME TO viewer', 'INSERT INTO viewer VALUES (3, 5)'),
        '', 'unless it has another name');

    new_table();
    migrate("ALTER TABLE @ ADD c int", 'UPDATE @ SET c = 1');
    must_b("SELECT cairn_publish('\@', force => true)");
    like(ask_a('UPDATE @ SET c = 2'), $OUTDATED, 'an older definition is published by force');
    is(ask_b('ALTER TABLE @ ADD c int', 'SELECT c FROM @'), '',
        'and its lost member is not reused');

    new_table();
    my $backup = $cluster->folder . '/backup';
    $cluster->cairn('backup', $backup);
    migrate($REPLACE);
    $cluster->cairn('restore', '--merge', $backup, named('d/.sql-tables/@'));
    is(ask_b('UPDATE @ SET n = 6 RETURNING n'), 6, 'a restored definition is current');
    like(ask_a('UPDATE @ SET n = 7'), $OUTDATED, 'and the later one is outdated');
    is(ask_a("SELECT cairn_refresh('\@')", 'SELECT n FROM @'), "t\n6", 'until it is refreshed');

    $cluster->cairn(qw(history keep d/ --for 1h));
    for my $way (qw(put undo cairn_undo_transaction)) {
        new_table();
        my $key = named('d/.sql-tables/@');
        my $old = ($cluster->cairn('get', $key))[1];
        must_a("SELECT cairn_snapshot_create('\@', 'd/')");
        migrate($REPLACE);
        must_a('UPDATE @ SET n = 5 WHERE false', 'TABLE @');
        if    ($way eq 'put')  { $cluster->cairn('put',  $key, $old) }
        elsif ($way eq 'undo') { $cluster->cairn('undo', 'd/', '--to', $NAME) }
        else { must_b("SELECT $way(transaction) FROM cairn_log('\@', '\@')") }
        like(ask_a('INSERT INTO @ (id, n) VALUES (2, 7)'), $OUTDATED, "$way takes effect at once");
        is(ask_b('INSERT INTO @ VALUES (2, 7) RETURNING n'), 7, 'and the old copy is current');
    }
};

subtest 'functions that return rows' => sub {
    new_table();
    my $token = must_b("SELECT token FROM cairn_changes('\@')");
    must_a("SELECT cairn_snapshot_create('\@', 'd/')");
    migrate($REPLACE);
    like(ask_b("SELECT * FROM $_"), $OUTDATED, s/\(.*//r)
        for "cairn_changes('\@', '$token')", map {"cairn_$_(NULL::\@, '\@')"} qw(diff history);
    is(ask_b("SELECT count(*) FROM cairn_diff(NULL::\@, '\@', '\@')"), 0, 'the past is unchecked');
};

subtest 'a constraint that is published after its transaction' => sub {
    for ([ 'ADD CHECK (n < 9)', 9, 23514 ], [ 'ALTER n SET NOT NULL', 'NULL', 23502 ]) {
        my ($change, $value, $code) = @$_;
        new_table();
        # Under another name, ALTER publishes nothing.
        must_a('ALTER TABLE @ RENAME TO aside', "ALTER TABLE aside $change", 'ALTER TABLE aside RENAME TO @');
        must_b("UPDATE @ SET n = $value");
        like(ask_a("SELECT cairn_publish('\@')"), qr/ERROR:  $code/, "$change is checked again");
        must_b('UPDATE @ SET n = 1');
        is(ask_a("SELECT cairn_publish('\@')"), named('d/.sql-tables/@'), 'until the rows fit');
    }
};

subtest 'a copy that has repeated a migration, which is then reverted' => sub {
    for ([ 'ALTER m DROP NOT NULL', 'ALTER m SET NOT NULL', 'NULL', 23502 ],
        [ 'DROP CONSTRAINT c', 'ADD CONSTRAINT c CHECK (m < 9)', 9, 23514 ],
        [ 'ALTER m SET DEFAULT 2', 'ALTER m SET DEFAULT 1', 'DEFAULT', 55000 ])
    {
        my ($change, $revert, $value, $code) = @$_;
        new_table('m int NOT NULL DEFAULT 1 CONSTRAINT c CHECK (m < 9)');
        migrate("ALTER TABLE @ $_") for $change, $revert;    # this may set options that stay
        must_b("SELECT cairn_refresh('\@')");
        migrate("ALTER TABLE @ $change");
        must_b("ALTER TABLE @ $change");
        migrate("ALTER TABLE @ $revert");
        like(ask_b("INSERT INTO @ (id, m) VALUES (2, $value)"), qr/ERROR:  $code/, $change);
    }
};

subtest 'cairn_refresh keeps what depends on the table' => sub {
    new_table('a int, b int');
    must_b(
        'CREATE ROLE ann', 'GRANT SELECT (id, a) ON @ TO ann',
            'CREATE VIEW v AS SELECT a, s FROM @',
        "CREATE FUNCTION mark() RETURNS trigger AS 'BEGIN NEW.s = 1; RETURN NEW; END' "
            . 'LANGUAGE plpgsql',
        'CREATE TRIGGER mark BEFORE UPDATE ON @ FOR EACH ROW EXECUTE FUNCTION mark()',
        "CREATE FUNCTION is_small(int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT \$1 < 9'",
        'ALTER TABLE @ ADD CONSTRAINT small CHECK (is_small(a))', 'UPDATE @ SET a = 1, b = 2'
    );
    migrate(map {"ALTER TABLE @ RENAME $_"} 'a TO x', 'b TO a', 'x TO b');
    like(ask_b('SET ROLE ann', "SELECT cairn_refresh('\@')", 'RESET ROLE'), qr/42501/,
        'only the owner');
    is(ask_b("SELECT cairn_refresh('\@')", 'UPDATE @ SET s = NULL', 'TABLE v'), "t\n1|1",
        'views and triggers');
    is(ask_b('SET ROLE ann', 'SELECT b FROM @', 'RESET ROLE'), 1, 'grants');
    like(ask_b('UPDATE @ SET b = 9'), qr/23514.*small/, 'what cannot be published');
    like(ask_b("SELECT cairn_refresh('kv')"), qr/42704/, 'it needs a published definition');
};

subtest "a column's name that now means another column" => sub {
    for my $steps ([ 'RENAME n TO old', 'ADD n int' ], [ 'RENAME n TO old', 'RENAME m TO n' ]) {
        for my $run (\&migrate, \&must_a) {
            new_table('m int');
            must_b('BEGIN', 'INSERT INTO @ (id, n) VALUES (2, 7)');
            $run->(map {"ALTER TABLE @ $_"} @$steps);
            like(ask_b($_), $OUTDATED, "@$steps: $_") for 'COMMIT', 'UPDATE @ SET n = 7', 'SELECT sum(n) FROM @', 'DELETE FROM @ WHERE n = 5';
            is(ask_b("INSERT INTO @ (id, s) VALUES (3, 'x') RETURNING s"), 'x', 'other columns work');
            must_b("SELECT cairn_refresh('\@')", 'UPDATE @ SET n = 7');
            is(ask_a('SELECT old, n FROM @ WHERE id = 1'), '5|7', 'and so does this one after a refresh');
        }
    }
    new_table();
    migrate('ALTER TABLE @ RENAME id TO old', 'ALTER TABLE @ ADD id int');
    like(ask_b("$_ FROM @ WHERE id = 1"), $OUTDATED, "a key column's name: $_") for 'SELECT n', 'SELECT count(*)', 'DELETE';
};

subtest 'a table that is published under a new name' => sub {
    my $rename = sub { "ALTER TABLE $_[0] RENAME TO $_[1]; SELECT cairn_publish('$_[1]')" };
    new_table();
    must_b('BEGIN', 'INSERT INTO @ VALUES (2, 7)');
    must_a('BEGIN', 'UPDATE @ SET n = 6', $rename->('@', '@_b'), 'COMMIT', $rename->('@_b', '@_c'), $REPLACE =~ s/@/\@_c/gr);
    like(ask_b($_), qr/$OUTDATED.*renamed/s, "an old copy refuses $_") for 'COMMIT', 'UPDATE @ SET n = 7', 'TABLE @';
    like(ask_b('BEGIN', $_, 'ROLLBACK'), qr/55000.*not based/, "and $_") for "SELECT cairn_publish('\@')", $rename->('@', '@_d');
    is(ask_b('BEGIN', 'CREATE SCHEMA fresh', 'IMPORT FOREIGN SCHEMA "d/@" FROM SERVER cairn INTO fresh',
            "SELECT relname FROM pg_class WHERE relnamespace = 'fresh'::regnamespace", 'ROLLBACK'),
        named('@_c'), 'IMPORT takes only the new name');
    is(ask_b("SELECT cairn_refresh('\@')", 'UPDATE @_c SET n = n + 0.5 RETURNING n'), "t\n6.5", 'a refresh follows both renames');
    unlike($_->($rename->('@_c', '@'), 'UPDATE @ SET n = 8'), qr/ERROR/, 'each server can rename it back') for \&ask_a, \&ask_b;
    is(ask_a(creation('n int') =~ s/@/\@_b/gr, "SELECT cairn_publish('\@_b')"), named('d/.sql-tables/@_b'), 'another table can take an old name');

    new_table();
    must_a('BEGIN', $rename->('@', '@_b'), 'ROLLBACK', 'ALTER TABLE @ RENAME TO @_b', 'ALTER TABLE @_b ADD CHECK (n < 9)');
    is(ask_b('UPDATE @ SET n = 9'), '', 'a rollback renames nothing');
    like(ask_a("SELECT cairn_publish('\@_b')"), qr/23514/, 'rows that were written under the old name are checked');
    must_a("ALTER TABLE \@_b OPTIONS (SET prefix 'd/\@_b/')", "SELECT cairn_publish('\@_b')");
    is(ask_b('UPDATE @ SET n = 1'), '', 'with a new prefix too, it is another table');

    new_table();
    must_a($rename->('@', '@_b'), "DELETE FROM kv WHERE key = 'd/.sql-tables/\@'");
    is(ask_b('ALTER TABLE @ RENAME TO @_b', "SELECT cairn_refresh('\@_b')"), 't', "without the old key, a refresh tries the copy's name");
};

subtest 'expressions' => sub {
    my @expressions = (
        'trim(s)', 'md5(s)', "s ~* 'a'", "s NOT ILIKE ALL (ARRAY['b%'])", 'nullif(n, 5)', '-n',
        "CASE WHEN s IS NULL THEN 'x' WHEN n > 1 THEN s END", 'CASE n WHEN 5 THEN 1.5 ELSE 2 END',
        'n IS NOT DISTINCT FROM 5', '(n > 1) IS NOT TRUE', 'greatest(n, 2.5)',
            "s COLLATE \"C\" < 'a'",
        "(string_to_array(s, 'A'))[2]", "extract(year FROM at AT TIME ZONE 'UTC')",
        "jsonb_extract_path_text('{\"a\": 1}', 'a')", 'substring(s FROM 2 FOR 1)',
    );
    new_table(join ', ', "at timestamptz DEFAULT '2026-01-01 00:00Z'",
        map {"g$_ text GENERATED ALWAYS AS (($expressions[$_])::text) STORED"} 0 .. $#expressions);
    my $insert = "INSERT INTO @ VALUES (2, 5, ' A b '), (3, NULL, NULL) RETURNING *";
    is(must_b('BEGIN', $insert, 'ROLLBACK'), must_a($insert), 'the copy computes the same values');
    is(ask_b("SELECT cairn_refresh('\@')"), 'f', 'and has an equal definition');

    my $key  = named('d/.sql-tables/@');
    my $good = ask_a("SELECT value FROM kv WHERE key = '$key'");
    for my $form (qw(pg_read_file set_config current_setting ts_rewrite table_to_xml textin is_small
        lo_import), 'md5(s)) --', '= any) --') {
        $cluster->cairn('put', $key, $good =~ s/"md5"/"$form"/r);
        like(ask_b("SELECT cairn_refresh('\@')"), qr/42P16.*"form"/, "$form is refused");
    }

    new_table();
    must_b('CREATE DOMAIN tiny AS int CHECK (is_small(VALUE))');
    migrate('CREATE DOMAIN tiny AS int', 'ALTER TABLE @ ADD CHECK (n::tiny > 0)');
    like(ask_b('UPDATE @ SET n = 6'), $OUTDATED,
        'a constraint runs no local code before a refresh');
};

subtest 'failover and restarts' => sub {
    new_table();
    must_b('BEGIN', 'INSERT INTO @ VALUES (2, 7)', 'ROLLBACK');
    my $absent = $cluster->primary_of(named('d/@/2'));
    $cluster->kill9($absent);
    migrate($REPLACE);
    $cluster->kill9($_) for grep { $_ ne $absent } $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    like(ask_b('INSERT INTO @ VALUES (2, 7)'), $OUTDATED, 'the nodes remember a migration');
};

subtest 'a user with a grant on some of the rows' => sub {
    new_table();
    local $ENV{CAIRN_TOKEN} = ($cluster->cairn(qw(user add admin --admin --keep-open)))[1] =~ s/\s+//r;
    my $rows = named('d/@/1');
    my ($token) = ($cluster->cairn(qw(user add clerk --raw-prefix --read), $rows, '--write',
        $rows))[1] =~ /(\S+)/;
    my $mapping = "CREATE USER MAPPING FOR CURRENT_USER SERVER cairn OPTIONS (token '%s')";
    must_a(sprintf $mapping, $ENV{CAIRN_TOKEN});
    must_b(sprintf $mapping, $token);
    migrate('ALTER TABLE @ ADD c int');
    is(ask_b('INSERT INTO @ VALUES (10, 7)'), '', 'keeps writing');
    is(ask_b("BEGIN; ALTER TABLE @ ALTER s SET DEFAULT 'x'; ROLLBACK"), '', 'may alter its copy');
    migrate($REPLACE);
    like(ask_b('INSERT INTO @ VALUES (11, 7)'), $OUTDATED, 'is refused like any other');
    is(ask_b("SELECT cairn_refresh('\@')", 'SELECT n FROM @ WHERE id = 10'), "t\n7", 'may refresh');
    like(ask_b('BEGIN', 'ALTER TABLE @ ADD x int', "SELECT cairn_publish('\@')", 'ROLLBACK'),
        qr/42501/, 'may not publish');
    like(ask_b("SELECT FROM kv WHERE key = 'd/.sql-tables/\@' FOR UPDATE"), qr/42501/,
        'may not hold back the writers');
    like(ask_b("SELECT value FROM kv WHERE key = 'd/.sql-tables/t1'"), qr/42501/,
        'and reads no other definition');
};

done_testing;
