#!/usr/bin/perl
# Shows that a unique index on a Cairn table behaves like one on a local table. The same statements
# run in the schemas "here" (local) and "there" (Cairn), and must give the same rows and errors.
# STATEMENTS sets the number of random ones.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(free_ports wait_until);
use Cairn::Postgres;
use Cairn::Seed;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $pg = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
$pg->value('CREATE SCHEMA here; CREATE SCHEMA there');

sub connect_to {
    my $session = $pg->session;
    $session->ask("SET search_path = $_[0], public; SET timezone = 'UTC'; LOAD 'cairn_fdw'");
    return $session;
}
my %sessions = map { $_ => [ connect_to($_), connect_to($_) ] } qw(here there);
my $there = $sessions{there}[0];

# Only Cairn adds hints and contexts.
sub plain {
    my ($text) = @_;
    $text =~ s/^(LOCATION|HINT|CONTEXT):.*\n//mg;
    $text =~ s/(second time).*/$1/s;
    $text =~ s/^SCHEMA NAME:  t?here\n//mg;
    return $text;
}

sub both { my ($sql) = @_; return map { plain($sessions{$_}[0]->ask($sql)) } qw(here there) }

sub same {
    my ($sql, $pattern) = @_;
    my ($expected, $got) = both($sql);
    is($got, $expected, substr $sql, 0, 110);
    like($got, $pattern, '... as intended') if $pattern;
}

sub table {
    my ($name, $columns, @indexes) = @_;
    $sessions{here}[0]->ask("CREATE TABLE $name (id int PRIMARY KEY, $columns)");
    $there->ask("CREATE FOREIGN TABLE $name (id int OPTIONS (key '1') NOT NULL, $columns) SERVER cairn OPTIONS (prefix '$name/', format 'json')");
    same("CREATE UNIQUE INDEX $_", qr/^$/) for @indexes;
}

my $duplicate = qr/23505: duplicate key value violates unique constraint/;
table('u', 'email text, n int', 'u_email ON u (email)');

subtest 'INSERT, UPDATE and COPY' => sub {
    same("INSERT INTO u VALUES (1, 'ann', 0), (2, 'bob', 0), (3, NULL, 0), (4, NULL, 0)", qr/^$/);
    same("INSERT INTO u VALUES (5, 'ann', 0)", qr/$duplicate "u_email"\nDETAIL:  Key \(email\)=\(ann\) already exists.\nTABLE NAME:  u\nCONSTRAINT NAME:  u_email/);
    same("INSERT INTO u VALUES (5, 'cy', 0), (6, 'cy', 0)", $duplicate);
    same($_, qr/$duplicate "u_pkey"\nDETAIL:  Key \(id\)=\(\d\) already exists.\nTABLE NAME:  u\nCONSTRAINT NAME:  u_pkey/)
        for 'INSERT INTO u VALUES (1)', 'INSERT INTO u VALUES (9), (9)', 'BEGIN; INSERT INTO u VALUES (1); ROLLBACK';
    same("INSERT INTO u VALUES (5, 'Ann', 0), (6, E'a\"\\\\\\né', 0), (7, '', 0)", qr/^$/);
    same("INSERT INTO u VALUES (8, $_, 0)", $duplicate) for "E'a\"\\\\\\né'", "''";
    same("UPDATE u SET email = 'ann' WHERE id = 2", $duplicate);
    same("UPDATE u SET email = 'same' WHERE id IN (3, 4)", $duplicate);
    same("UPDATE u SET email = email, n = 1", qr/^$/);
    same("UPDATE u SET id = 10 WHERE id = 1", qr/^$/);
    same("COPY u FROM STDIN;\n20\tdee\t0\n21\tann\t0\n\\.\nSELECT", $duplicate);
    same("WITH gone AS (DELETE FROM u WHERE id = 10 RETURNING email) INSERT INTO u SELECT 1, email, 0 FROM gone", qr/^$/);
    same('TABLE u ORDER BY id');
};

subtest "the transaction's own writes" => sub {
    same("BEGIN; INSERT INTO u VALUES (30, 'eve', 0); INSERT INTO u VALUES (31, 'eve', 0); ROLLBACK", $duplicate);
    same("BEGIN; UPDATE u SET n = 2 WHERE id = 1; INSERT INTO u VALUES (31, 'ann', 0); ROLLBACK", $duplicate);
    same("BEGIN; DELETE FROM u WHERE id = 1; INSERT INTO u VALUES (31, 'ann', 0); COMMIT", qr/^$/);
    same("BEGIN; UPDATE u SET email = 'x' WHERE id = 31; UPDATE u SET email = 'ann' WHERE id = 2; UPDATE u SET email = 'bob' WHERE id = 31; COMMIT", qr/^$/);
    same("BEGIN; SAVEPOINT s; INSERT INTO u VALUES (32, 'fay', 0); ROLLBACK TO s; INSERT INTO u VALUES (33, 'fay', 0); COMMIT", qr/^$/);
    same("BEGIN; INSERT INTO u VALUES (34, 'gus', 0); SAVEPOINT s; DELETE FROM u WHERE id = 34; INSERT INTO u VALUES (35, 'gus', 0); ROLLBACK TO s; INSERT INTO u VALUES (36, 'gus', 0); ROLLBACK", $duplicate);
    same("DO 'BEGIN INSERT INTO u VALUES (37, ''ann'', 0); EXCEPTION WHEN unique_violation THEN INSERT INTO u VALUES (37, ''ann2'', 0); END'", qr/^$/);
    same('TABLE u ORDER BY id');
};

subtest 'ON CONFLICT' => sub {
    my $add = 'DO UPDATE SET n = u.n + excluded.n';
    same("INSERT INTO u VALUES (40, 'ann', 5), (41, 'hal', 5), (42, 'hal', 6), (43, NULL, 0) ON CONFLICT (email) DO NOTHING RETURNING *", qr/^41\|hal\|5\n43/);
    same("INSERT INTO u VALUES (44, 'ann', 5), (45, 'ida', 5) ON CONFLICT (email) $add RETURNING *", qr/^2\|ann/);
    same("INSERT INTO u VALUES (2, 'ann', 5), (46, 'jo', 5) ON CONFLICT (email) $add", qr/^$/);
    same("INSERT INTO u VALUES (47, 'ann', 5) ON CONFLICT (email) $add WHERE false RETURNING *", qr/^$/);
    same("INSERT INTO u VALUES (47, 'kim', 1), (48, 'kim', 1) ON CONFLICT (email) $add", qr/21000/);
    same("INSERT INTO u VALUES (2, 'new', 1) ON CONFLICT (email) DO NOTHING", qr/23505/);
    same("INSERT INTO u VALUES (49, 'ann', 1) ON CONFLICT (id) DO NOTHING", $duplicate);
    same("INSERT INTO u VALUES (49, 'ann', 1) ON CONFLICT (email) DO UPDATE SET email = 'bob'", $duplicate);
    same("INSERT INTO u VALUES (49, 'jo', 1), (50, 'jo', 2) ON CONFLICT (email) DO UPDATE SET email = 'jo2'", qr/^$/);
    same("INSERT INTO u VALUES (2, 'new', 1), (51, 'ann', 1), (52, 'lee', 1), (53, 'lee', 1) ON CONFLICT DO NOTHING", qr/^$/);
    same("INSERT INTO u VALUES (54, 'ann', 1) ON CONFLICT (email) WHERE n > 0 DO NOTHING", qr/^$/);
    same("INSERT INTO u VALUES (54, 'ann', 1) ON CONFLICT ($_) DO NOTHING", qr/42P10/) for 'n', 'id, email';
    same('TABLE u ORDER BY id');
};

subtest 'types, several columns and NULLS NOT DISTINCT' => sub {
    table('v', 'a numeric, t timestamptz, d date, g uuid, b boolean, s varchar(3), i int8',
        (map { "v_$_ ON v ($_)" } qw(a t d g s)), 'v_pair ON v (b, i) NULLS NOT DISTINCT');
    my $id = 0;
    for ([ a => '1.0', '1.00' ], [ a => '1e30', '1000000000000000000000000000000.0' ], [ a => "'NaN'", "'NaN'" ],
        [ t => "'2026-01-01 01:00+01'", "'2026-01-01 00:00Z'" ], [ t => "'infinity'", "'infinity'" ],
        [ d => "'0044-03-15 BC'", "'0044-03-15 BC'" ], [ d => "'2024-02-29'", "'2024-02-29'" ], [ s => "'äöü'", "'äöü'" ],
        [ g => "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "'A0EEBC999C0B4EF8BB6D6BB9BD380A11'" ]) {
        my ($column, @values) = @$_;
        same("INSERT INTO v (id, i, $column) VALUES (@{[++$id]}, $id, $values[$_])", $_ ? $duplicate : qr/^$/) for 0, 1;
    }
    same('INSERT INTO v (id, b, i) VALUES (100, true, 1), (101, false, 1), (102, NULL, NULL), (103, true, NULL)', qr/^$/);
    same("INSERT INTO v (id, b, i) VALUES (104, $_)", $duplicate) for 'true, 1', 'NULL, NULL', 'true, NULL', 'NULL, 1';
    same('INSERT INTO v (id, b, i) VALUES (104, true, 1), (105, true, 7) ON CONFLICT (i, b) DO NOTHING RETURNING id', qr/^105$/);
    table('big', 'email text, text text', 'ON big (email)');
    same("INSERT INTO big VALUES (1, 'a', repeat('x', 1500000))", qr/^$/);
    same("INSERT INTO big VALUES (2, 'a', '')", $duplicate);
    like($there->ask("INSERT INTO u VALUES (60, repeat('x', 9000), 0)"), qr/54000/, 'a value that is too large');
};

subtest 'many rows' => sub {
    table('w', 'email text', 'w_email ON w (email)');
    same("INSERT INTO w SELECT g, 'e' || g FROM generate_series(1, 2500) g", qr/^$/);
    same("INSERT INTO w SELECT 3000 + g, 'e' || (4999 - g) FROM generate_series(1, 2499) g", qr/\(e2500\)/);
    same("INSERT INTO w SELECT 3000 + g, 'f' || least(g, 1500) FROM generate_series(1, 1501) g", qr/\(f1500\)/);
    same("INSERT INTO w SELECT 3000 + g, 'e' || (2000 + g % 1200) FROM generate_series(1, 1500) g ON CONFLICT (email) DO NOTHING", qr/^$/);
    same("SELECT count(*), sum(id), count(DISTINCT email) FROM w", qr/^3199\|/);
    is($there->ask("UPDATE w SET email = 'e' || (2501 - id) WHERE id <= 2500"), '', 'values may be swapped within one statement');
};

subtest 'two sessions' => sub {
    my @cases = (
        [ "INSERT INTO u VALUES (70, 'x1', 1)", "INSERT INTO u VALUES (71, 'x1', 1)" ],
        [ "INSERT INTO u VALUES (70, 'x1', 1)", "INSERT INTO u VALUES (71, 'x1', 1), (72, 'x2', 1) ON CONFLICT (email) DO NOTHING" ],
        [ "INSERT INTO u VALUES (70, 'x1', 1)", "INSERT INTO u VALUES (70, 'x1', 1) ON CONFLICT (email) DO UPDATE SET n = u.n + 1" ],
        [ "INSERT INTO u VALUES (70, 'x1', 1)", "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO u VALUES (71, 'x1', 1) ON CONFLICT (email) DO NOTHING; COMMIT" ],
        [ "INSERT INTO u VALUES (70, 'x1', 1)", "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO u VALUES (71, 'x1', 1); COMMIT" ],
        [ 'DELETE FROM u WHERE id = 79', "INSERT INTO u VALUES (71, 'x0', 1)" ],
        [ 'UPDATE u SET id = 78 WHERE id = 79', "INSERT INTO u VALUES (71, 'x0', 1)" ],
        [ "UPDATE u SET email = 'x9' WHERE id = 79", "INSERT INTO u VALUES (71, 'x0', 1) ON CONFLICT (email) DO UPDATE SET n = 9" ],
    );
    my %pids = map { $_ => $sessions{$_}[1]->ask('SELECT pg_backend_pid()') + 0 } keys %sessions;
    for my $case (@cases) {
        for my $end (qw(COMMIT ROLLBACK)) {
            my ($expected, $got) = map {
                my ($first, $second, $pid) = (@{ $sessions{$_} }, $pids{$_});
                $first->ask("DELETE FROM u WHERE id >= 70; INSERT INTO u VALUES (79, 'x0', 0); BEGIN; $case->[0]");
                $second->send($case->[1]);
                wait_until('the second session to wait', sub { $first->ask("SELECT pg_blocking_pids($pid) <> '{}'") eq "t\n" });
                plain($first->ask($end) . $second->receive) =~ s/^DETAIL:  (?!Key).*\n//mgr . $first->ask('SELECT * FROM u WHERE id >= 70 ORDER BY id');
            } qw(here there);
            is($got, $expected, "$case->[0]; $end | $case->[1]");
        }
    }
    my ($first, $second) = @{ $sessions{there} };
    $second->ask("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT FROM u WHERE email = 'x5'");
    $first->ask("INSERT INTO u VALUES (75, 'x5', 0)");
    like($second->ask("INSERT INTO u VALUES (76, 'x5', 0); ROLLBACK"), qr/40001/, 'SERIALIZABLE has read that the value is free');
};

subtest 'a row that is to give up its value is changed before the commit' => sub {
    table('pass', 'email text, n int', 'ON pass (email)');
    my ($first, $second) = @{ $sessions{there} };
    my $pid  = $second->ask('SELECT pg_backend_pid()') + 0;
    my $rows = sub { $first->ask("SELECT string_agg(email || n, ' ' ORDER BY id) FROM pass") =~ s/\n//r };
    my $fill = sub { $first->ask("DELETE FROM pass; INSERT INTO pass VALUES (1, 'a', 0), (2, 'b', 0)") };
    my $put  = sub { $cluster->cairn(qw(put pass/1), qq({"email": "$_[0]", "n": $_[1]})) };
    my $set  = "email = CASE WHEN pass.id = 2 THEN 'a' WHEN pass.n = 0 THEN 'c' ELSE pass.email END";
    for ([ "UPDATE pass SET $set", 'a', 1, $duplicate, 'a1 b0' ],
        [ "UPDATE pass SET $set", 'a', 0, qr/^$/, 'c0 a0' ],
        [ "UPDATE pass SET $set", 'c', 1, qr/^$/, 'c1 a0' ],
        [ "UPDATE pass SET $set", 'd', 1, qr/^$/, 'd1 a0' ],
        [ "UPDATE pass SET $set WHERE n = 0", 'a', 1, qr/40001/, 'a1 b0' ],
        [ "WITH gone AS (DELETE FROM pass WHERE id = 1 AND n = 0 RETURNING 1) INSERT INTO pass SELECT 3, 'a', 0 FROM gone", 'a', 1, qr/40001/, 'a1 b0' ],
        [ "INSERT INTO pass VALUES (1), (2) ON CONFLICT (id) DO UPDATE SET $set", 'a', 1, qr/40001/, 'a1 b0' ],
        [ "INSERT INTO pass VALUES (3, 'a', 0), (4, 'b', 0) ON CONFLICT (email) DO UPDATE SET $set", 'a', 1, qr/40001/, 'a1 b0' ],
        [ "INSERT INTO pass VALUES (3, 'a', 0) ON CONFLICT (email) DO UPDATE SET n = 7", 'd', 1, qr/40001/, 'd1 b0' ],
        [ 'UPDATE pass SET n = n + 1', 'b', 1, qr/^$/, 'b2 b1' ]) { # the put's own duplicate stays
        my ($sql, $email, $n, $outcome, $expected) = @$_;
        $fill->();
        is($first->ask("BEGIN; $sql"), '', $sql);
        $put->($email, $n);
        like($first->ask('COMMIT'), $outcome, "COMMIT after a put of $email$n");
        is($rows->(), $expected, 'the rows');
    }

    # The statement has read row 1 when it waits for row 2.
    $fill->();
    $first->ask('BEGIN; SELECT FROM pass WHERE id = 2 FOR UPDATE');
    $second->send("UPDATE pass SET $set");
    $pg->wait_locked($pid);
    $put->('a', 1);
    $first->ask('ROLLBACK');
    like($second->receive, $duplicate, 'outside a transaction block');
    is($rows->(), 'a1 b0', 'nothing is applied');
};

subtest 'a column with the option missing is dropped after a write' => sub {
    $there->ask("CREATE FOREIGN TABLE lack (id int OPTIONS (key '1'), email text OPTIONS (missing 'x')) SERVER cairn OPTIONS (prefix 'lack/', format 'json');"
        . 'CREATE UNIQUE INDEX ON lack (email)');
    my $begin = "BEGIN; INSERT INTO lack VALUES (1, 'a'); SAVEPOINT s; ALTER TABLE lack DROP email; INSERT INTO lack VALUES (2), (3)";
    like($there->ask("$begin; ROLLBACK TO s; INSERT INTO lack VALUES (4, 'a'); ROLLBACK"), qr/$duplicate.*\(a\)/s, 'the index binds again after a rollback');
    like($there->ask("$begin; COMMIT"), qr/$duplicate.*\(x\)/s, 'rows without the member still have that value for other servers');
    unlike($there->ask("DROP INDEX lack_email_idx; $begin; COMMIT"), qr/ERROR/, 'they are accepted without the index');
    is($there->ask('SELECT count(*) FROM lack'), "3\n", 'and are stored');
};

subtest 'random statements' => sub {
    table('r', 'a int, b text, n int', 'r_a ON r (a)', 'r_b ON r (b, n)');
    my $pick = sub { $_[ rand @_ ] };
    my $row = sub { sprintf '(%d, %s, %s, %d)', rand 12, $pick->('NULL', 0 .. 11), $pick->('NULL', map {"'$_'"} 'a' .. 'e'), rand 2 };
    my $rows = sub { join ', ', map { $row->() } 0 .. rand 3 };
    my @kinds = (
        sub { 'INSERT INTO r VALUES ' . $rows->() },
        sub { 'INSERT INTO r VALUES ' . $rows->() . ' ON CONFLICT ' . $pick->('', '(a)', '(b, n)', '(id)') . ' DO NOTHING' },
        sub { 'INSERT INTO r VALUES ' . $row->() . ' ON CONFLICT ' . $pick->('(a)', '(b, n)', '(id)') . ' DO UPDATE SET ' . $pick->(map {"$_ = excluded.$_"} qw(id a b n)) },
        sub { sprintf 'UPDATE r SET %s = %d WHERE id = %d', $pick->(qw(id a n)), rand 12, rand 12 },
        sub { sprintf 'DELETE FROM r WHERE a = %d OR id = %d', rand 12, rand 12 },
    );
    my ($differences, $refused) = (0, 0);
    for (1 .. ($ENV{STATEMENTS} // 300) / 4) {
        my @statements = map { $pick->(@kinds)->() } 1 .. 4;
        @statements = ('BEGIN', (map { "SAVEPOINT s; $_; " . $pick->('ROLLBACK TO s', ('RELEASE s') x 3) . '; \\if :ERROR \\\\ ROLLBACK TO s; \\endif' . "\nSELECT 1" } @statements), 'COMMIT') if rand 2 < 1;
        my $sql = join ";\n", @statements, 'TABLE r ORDER BY id';
        # A row that violates two constraints may be refused for either.
        my ($expected, $got) = map { $sessions{$_}[0]->ask($sql) =~ s/^(ERROR:  \w+).*/$1/mgr =~ s/^(?!ERROR)[A-Z ]+:  .*\n//mgr } qw(here there);
        $refused += () = $expected =~ /23505/g;
        next if $got eq $expected;
        is($got, $expected, $sql);
        last if ++$differences;
    }
    is($differences, 0, 'give the same results');
    cmp_ok($refused, '>', 10, 'and many are refused');
};

subtest 'CREATE UNIQUE INDEX and DROP INDEX' => sub {
    table('c', 'email text');
    same("INSERT INTO c VALUES (1, 'a'), (2, 'b'), (3, 'a'), (4, NULL), (5, NULL)");
    same('CREATE UNIQUE INDEX c_email ON c (email)', qr/23505: could not create unique index "c_email"\nDETAIL:  Key \(email\)=\(a\) is duplicated/);
    like($there->ask('CREATE UNIQUE INDEX c_email ON c (email)'), qr{keys "?'?c/1\W+ and \W?c/3}, 'the hint names the keys');
    same("INSERT INTO c VALUES (6, 'b'); DELETE FROM c WHERE id IN (3, 6); CREATE UNIQUE INDEX c_email ON c (email)", qr/^$/);
    same("INSERT INTO c VALUES (6, 'b')", $duplicate);
    same("DROP INDEX c_email; INSERT INTO c VALUES (6, 'b')", qr/^$/);
};

subtest 'other tables and interfaces' => sub {
    like($there->ask(q{INSERT INTO kv VALUES ('u/90', '{"email": "ann"}')}), $duplicate, 'a raw table is bound too');
    is($there->ask(q{INSERT INTO kv VALUES ('u/90', '{}'), ('u/90/note', '{"email": "ann"}'), ('u/90~', '{"email": "ann"}')}), '', 'keys that are no rows are free');
    like($there->ask(q{UPDATE kv SET value = '{"email": "ann"}' WHERE key = 'u/90'}), $duplicate, 'an UPDATE by key');
    is($there->ask(q{UPDATE kv SET value = '{"email": "ann"}' WHERE key = 'u/91'; DELETE FROM kv WHERE key = 'u/90~'}), '', 'unless it finds no row');
    $cluster->cairn(qw(put r/100), '{"a": "500"}');
    like($there->ask('INSERT INTO r (id, a) VALUES (101, 500)'), $duplicate, 'a value that only PostgreSQL can convert');
    $cluster->cairn('put', "u/$_", '{"email": "ann"}') for qw(92~ 092 92/x);
    like(($cluster->cairn(qw(index check u/)))[1], qr/^no duplicates/, 'stray files are no duplicates');
    $cluster->cairn('del', "u/$_") for qw(92~ 092 92/x);
    $cluster->cairn(qw(put u/92), '{"email": "ann"}');
    is(join(' ', ($cluster->cairn(qw(index check u/)))[ 0, 1 ]), "4 u_email\tu/2\tu/92\n", 'a put makes a duplicate, which `cairn index check` finds');
    is($there->ask("UPDATE u SET n = 1 WHERE id = 92; UPDATE u SET email = 'ann3' WHERE id = 92"), '', 'SQL can change it and repair it');
};

subtest 'another table with the same prefix' => sub {
    my %keys = (customer => "id int OPTIONS (key '1')", vendor => "id uuid OPTIONS (key '1')",
                item => "customer int OPTIONS (key '1'), id int OPTIONS (key '2')");
    $there->ask("CREATE FOREIGN TABLE $_ ($keys{$_}, name text) SERVER cairn OPTIONS (prefix 'shop/', format 'json')") for keys %keys;
    $there->ask("CREATE UNIQUE INDEX ON customer (name); INSERT INTO customer VALUES (7, 'pen')");
    is($there->ask("INSERT INTO item VALUES (7, 1, 'pen'), (8, 1, 'pen') ON CONFLICT DO NOTHING RETURNING customer"), "7\n8\n", 'is not bound');
    is($there->ask("INSERT INTO vendor SELECT gen_random_uuid(), 'pen' FROM generate_series(1, 2)"), '', 'nor is one with keys of another type');
    like($there->ask("INSERT INTO item VALUES (9, 1, 'pen') ON CONFLICT (name) DO NOTHING"), qr/42P10/, 'has no such conflict target');
    unlike($there->ask("ALTER TABLE item ALTER name OPTIONS (ADD field 'title')"), qr/ERROR|index/, 'and can be altered');
    like($there->ask("INSERT INTO customer VALUES (8, 'pen')"), $duplicate, "the index's own table is bound");
};

subtest 'an undo' => sub {
    table('undone', 'email text', 'ON undone (email)');
    $there->ask("SELECT cairn_history_keep('undone/', '1 hour'); INSERT INTO undone VALUES (1, 'a'), (2, 'b')");
    $there->ask("SELECT cairn_snapshot_create('both', 'undone/'); DELETE FROM undone; INSERT INTO undone VALUES (3, 'a')");
    is($there->ask("SELECT key FROM cairn_undo_row('undone', 'both', 2)"), "undone/2\n", 'restores a free value');
    like($there->ask("SELECT key FROM cairn_undo_row('undone', 'both', 1)"), qr{40003: the undo was applied.*"undone_email_idx".*undone/3}s,
        'and fails for one that has been taken since');
    is($there->ask("SELECT is_valid FROM cairn_indexes WHERE name = 'undone_email_idx'"), "f\n", 'the index is not valid then');
    unlike($there->ask("SELECT key FROM cairn_undo('undone', 'both')"), qr/ERROR/, 'unless it frees that too');
};

subtest 'ALTER TYPE' => sub {
    table('wide', 'email text, n int, price numeric(3, 1), m int', map { "ON wide ($_)" } qw(email n price), 'm, id');
    both('ALTER TABLE wide ALTER id TYPE bigint, ALTER n TYPE numeric, ALTER price TYPE numeric(12, 1), ALTER m TYPE bigint');
    for ([ email => "'a'" ], [ n => 1.5 ], [ price => 1234567.1 ]) {
        my ($column, $value) = @$_;
        same("INSERT INTO wide (id, $column) VALUES (3000000000, $value)", qr/^$/);
        same("INSERT INTO wide (id, $column) VALUES ($_, $value)", $duplicate) for 1, 3000000001;
        same('DELETE FROM wide');
    }
    same("INSERT INTO wide (id, n, price, m) VALUES (1, 2, 3, 4), (1, 2, 3, 4) ON CONFLICT ($_) DO NOTHING RETURNING id; DELETE FROM wide", qr/^1$/)
        for 'n', 'price', 'm, id';
    is($there->ask("SELECT columns FROM cairn_indexes WHERE name = 'wide_m_id_idx'"), "{m,id}\n", 'the view names the wider columns');
    SKIP: {
        skip 'PostgreSQL has no ICU', 1 if $there->ask("CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)") ne '';
        like($there->ask('BEGIN; ALTER TABLE wide ALTER email TYPE text COLLATE any_case; ROLLBACK'), qr/2BP01.*"wide_email_idx"/, 'another equality is refused');
    }
    both('DROP INDEX wide_m_id_idx; ALTER TABLE wide ALTER id TYPE text');
    same("INSERT INTO wide (id, email) VALUES ('x', 'a')", qr/^$/);
    same("INSERT INTO wide (id, email) VALUES ('y', 'a')", $duplicate);
    like($there->ask("BEGIN; INSERT INTO kv VALUES ('note', ''); INSERT INTO wide (id, email) VALUES ('y', 'a'); COMMIT"),
        $duplicate, 'also after a write through another table');
};

subtest 'an ALTER that would detach a unique index' => sub {
    my $options = "SERVER cairn OPTIONS (prefix 'PREFIX', format 'json')";
    my $columns = "team int OPTIONS (key '1'), id int OPTIONS (key '2'), email text, n int";
    $there->ask("CREATE FOREIGN TABLE $_ ($columns) " . $options =~ s{PREFIX}{$_/}r . "; CREATE UNIQUE INDEX ${_}_email ON $_ (team, email)") for qw(al copied);
    $there->ask("CREATE FOREIGN TABLE part (id int OPTIONS (key '1'), email text) " . $options =~ s{PREFIX}{al/7/}r);
    my $alter = sub { $there->ask("BEGIN; ALTER FOREIGN TABLE $_[0]; ROLLBACK") };
    like($alter->('al RENAME email TO mail'), qr/2BP01.*HINT:  Give the table the option keep_fields/s, 'a rename that changes the member is refused');
    $there->ask("INSERT INTO al VALUES (1, 1, 'a', 0)");
    like($alter->($_), qr/2BP01: cannot alter.*"al_email".*HINT:  Drop the index first/s, "$_ is refused") for
        "al ALTER email OPTIONS (ADD field 'mail')", "al ALTER email OPTIONS (ADD role 'document')", "al ALTER email OPTIONS (ADD missing 'a')",
        "al OPTIONS (SET prefix 'other/')", 'al OPTIONS (DROP prefix)', "al OPTIONS (SET format 'raw')", 'al ALTER team TYPE text',
        "al ALTER team OPTIONS (SET key '3')", 'al ALTER team OPTIONS (DROP key)', "al ALTER n OPTIONS (ADD key '3')", 'al DROP id',
        "al OPTIONS (SET prefix 'al/s')", "part OPTIONS (SET prefix 'al/s/')", "part OPTIONS (SET prefix 'al/7/s')",
        "al ALTER email OPTIONS (ADD field 'n'), ALTER n OPTIONS (ADD field 'email')", "part ALTER email OPTIONS (ADD field 'mail')";
    like($alter->('al DROP email'), qr/WARNING.*"al_email" no longer matches/, 'dropping its column warns');
    unlike($alter->($_), qr/ERROR|index/, "$_ is allowed") for
        "al ALTER email OPTIONS (ADD field 'email')", "al ALTER n OPTIONS (ADD field 'm')", 'al RENAME team TO club', "al ADD x int DEFAULT 1",
        "al OPTIONS (SET prefix 'copied/')", "part OPTIONS (SET prefix 'al/8/')";
    is($there->ask("ALTER TABLE al OPTIONS (keep_fields 'true'); ALTER TABLE al RENAME email TO mail"), '', "the hint's remedy works");
    like($there->ask("INSERT INTO al VALUES (1, 2, 'a', 0)"), $duplicate, 'and keeps the index');
    is($there->ask("DROP INDEX al_email; ALTER TABLE al ALTER mail OPTIONS (SET field 'mail')"), '', 'so does dropping it');
};

subtest 'a unique index on a member that has no column of its own' => sub {
    for ([ doc => "doc jsonb OPTIONS (role 'document')", 'x', '{"x": "a"}' ], [ nest => 'addr jsonb', 'addr.x', '{"x": "a"}' ]) {
        my ($name, $column, $member, $value) = @$_;
        $there->ask("CREATE FOREIGN TABLE $name (id int OPTIONS (key '1'), $column) SERVER cairn OPTIONS (prefix '$name/', format 'json')");
        $cluster->cairn(qw(index create --unique), $_, $member) for "$name/", "${name}2/";
        my $move = sub { $there->ask("BEGIN; ALTER TABLE $name OPTIONS (SET prefix '$_[0]'); INSERT INTO $name VALUES (1, '$value'), (2, '$value'); ROLLBACK") };
        like($move->('other/'), qr/2BP01: cannot alter.*"\Q$member\E_idx"/, "$member: another prefix is refused");
        like($move->("${name}2/"), qr/^ERROR:  $duplicate/, 'unless it has the same index');
    }
    $there->ask("CREATE FOREIGN TABLE bytes (key text, value text) SERVER cairn OPTIONS (prefix 'doc/', exclude '*~')");
    my $alter = sub { $there->ask("BEGIN; ALTER FOREIGN TABLE $_[0]; ROLLBACK") };
    like($alter->($_), qr/2BP01: cannot alter.*x_idx"/, "$_ is refused") for
        "nest ALTER addr OPTIONS (ADD field 'home')", "nest ALTER addr OPTIONS (ADD role 'document')", 'nest ALTER addr TYPE text',
        q{nest ALTER addr OPTIONS (ADD missing '{"x": "a"}')}, "nest OPTIONS (SET prefix 'nest2/'), ALTER addr OPTIONS (ADD field 'home')",
        'doc ALTER doc OPTIONS (DROP role)', "bytes OPTIONS (SET prefix 'other/')", 'bytes OPTIONS (DROP exclude)',
        "bytes OPTIONS (ADD format 'json'), ALTER key OPTIONS (ADD key '1')";
    unlike($alter->($_), qr/ERROR|index/, "$_ is allowed") for
        'nest ALTER addr TYPE json', 'doc RENAME doc TO body', "bytes OPTIONS (SET prefix 'doc2/')", "bytes OPTIONS (SET exclude '*.bak *~')",
        "kv OPTIONS (ADD prefix 'other/')";
    like($there->ask("BEGIN; ALTER SERVER cairn OPTIONS (SET endpoints '127.0.0.1:@{[ (free_ports(1))[0] ]}', SET timeout '100ms');"
        . "ALTER TABLE bytes OPTIONS (SET prefix 'other/'); ROLLBACK"), qr/ERROR:  08.*could detach/s, 'a change that cannot be checked is refused');
    like($there->ask("BEGIN; ALTER TABLE doc DROP doc; ALTER TABLE doc OPTIONS (SET prefix 'other/'); ROLLBACK"),
        qr/\A(?!.*ERROR).*WARNING.*"x_idx"/s, 'a table that cannot write the member gets a warning');
};

subtest 'an ALTER that is older than a column' => sub {
    my ($first, $second) = @{ $sessions{there} };
    my $pid    = $second->ask('SELECT pg_backend_pid()') + 0;
    my $add    = sub { "ALTER TABLE old ADD $_[0] text; CREATE UNIQUE INDEX ON old ($_[0])" };
    my $detach = sub { "ALTER TABLE old ALTER $_[0] OPTIONS (ADD field 'other'); ROLLBACK" };
    my $waiting = sub {
        $first->ask("BEGIN; $_[0]");
        $second->send("BEGIN; $_[1]");
        $pg->wait_locked($pid);
        $first->ask('COMMIT');
        return $second->receive;
    };
    table('old', 'n int');
    like($waiting->($add->('a'), $detach->('a')), qr/2BP01.*"old_a_idx"/, 'cannot detach its index after waiting for the lock');
    $second->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
    $first->ask($add->('b'));
    like($second->ask($detach->('b')), qr/2BP01.*"old_b_idx"/, 'nor in REPEATABLE READ');
    is($waiting->('ALTER TABLE old DROP b', 'ALTER TABLE old ADD c int; ROLLBACK'), '', "is not blamed for the other session's change");
    $first->ask('DROP INDEX old_a_idx; DROP INDEX IF EXISTS old_b_idx');
    like($waiting->("ALTER TABLE old ADD k int OPTIONS (key '2'); INSERT INTO old (id, k) VALUES (1, 1)", 'ALTER TABLE old DROP k; COMMIT'),
        qr/ERROR:  0A000.*key/s, 'and knows that it drops a key column');
};

subtest 'two servers for one cluster in one transaction' => sub {
    my $endpoints = join ',', ($cluster->endpoints) x 2;
    table('one', 'email text', 'ON one (email)');
    $there->ask("CREATE SERVER alias FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints', timeout '60s', commit_timeout '60s');"
        . "CREATE SCHEMA alias; CREATE FOREIGN TABLE alias.one (id int OPTIONS (key '1'), email text) SERVER alias OPTIONS (prefix 'one/', format 'json')");
    like($there->ask($_), $duplicate, $_) for
        "BEGIN; INSERT INTO one VALUES (1, 'a'); INSERT INTO alias.one VALUES (2, 'a'); COMMIT",
        "BEGIN; INSERT INTO alias.one VALUES (1, 'a'); INSERT INTO one VALUES (2, 'a') ON CONFLICT (email) DO NOTHING; COMMIT",
        "WITH first AS (INSERT INTO one VALUES (1, 'a') RETURNING email) INSERT INTO alias.one SELECT 2, email FROM first";
    $there->ask("BEGIN; INSERT INTO one VALUES (1, 'a'); INSERT INTO alias.one VALUES (2, 'b'); COMMIT");
    is($there->ask('TABLE one ORDER BY id'), "1|a\n2|b\n", 'only different values are stored');
    like($there->ask("BEGIN; DELETE FROM one WHERE id = 1; INSERT INTO alias.one VALUES (3, 'a'); COMMIT"), $duplicate, 'a freed value stays taken for the other server');

    # The second server's writes would be refused only after the first has committed.
    $there->ask("ALTER TABLE alias.one ADD code int; ALTER TABLE one ADD code int");
    $there->ask("BEGIN; INSERT INTO one VALUES (3, 'c'); INSERT INTO alias.one VALUES (4, 'd', 1), (5, 'e', 1)");
    is($pg->value('CREATE UNIQUE INDEX ON there.one (code)'), '', 'an index is created meanwhile');
    like($there->ask('COMMIT'), $duplicate, 'and binds the commit');
    is($there->ask('SELECT count(*) FROM one'), "2\n", 'before anything is applied');
    $there->ask('DROP SERVER alias CASCADE');
};

subtest 'two roles with different credentials in one transaction' => sub {
    table('two', 'email text', 'ON two (email)');
    $there->ask("CREATE ROLE second SUPERUSER; CREATE USER MAPPING FOR second SERVER cairn OPTIONS (token 'other')");
    my $begin = "BEGIN; INSERT INTO two VALUES (1, 'a'); SET LOCAL ROLE second";
    like($there->ask("$begin; INSERT INTO two VALUES (2, 'a') $_; COMMIT"), $duplicate, "one value is refused $_") for '', 'ON CONFLICT (email) DO NOTHING';
    $there->ask("$begin; INSERT INTO two VALUES (2, 'b'); COMMIT");
    is($there->ask('TABLE two ORDER BY id'), "1|a\n2|b\n", 'two values are stored');
    like($there->ask("BEGIN; DELETE FROM two WHERE id = 1; SET LOCAL ROLE second; INSERT INTO two VALUES (3, 'a'); COMMIT"), $duplicate, 'a freed value stays taken for the other role');
};

subtest 'rights' => sub {
    $there->ask('CREATE ROLE clerk; GRANT USAGE ON SCHEMA there TO clerk; GRANT INSERT ON u TO clerk');
    my $hidden = $there->ask("SET ROLE clerk; INSERT INTO u VALUES (95, 'ann', 0); RESET ROLE");
    ok($hidden =~ $duplicate && $hidden !~ /DETAIL/, 'a role that may not read the column gets no detail') or diag $hidden;

    my $folder = $cluster->folder;
    $cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    my (undef, $token) = $cluster->cairn('--token-file', "$folder/root", qw(user add part --raw-prefix --write u/ --read u/9));
    chomp $token;
    $there->ask("CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token')");
    like($there->ask("INSERT INTO u VALUES (95, 'ann', 0)"), qr/42501.*right to read all keys/s, 'a Cairn user who may read only some rows is refused');
};

done_testing;
