#!/usr/bin/perl
# A READ COMMITTED statement waits for a row whose key another server changes. If it could still want
# that row, it fails instead of skipping it. It skips a row that was deleted. TRUNCATE deletes the
# row under its new key, and a new unique index makes its columns keys at once.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Copies qw(start_servers named ask_a ask_b must_a must_b new_table session_on $ON_B);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = start_servers($cluster);
my $moved   = qr/\AERROR:  40001: .*change of a key/;
my $move    = 'UPDATE @ SET id = 2, s = id';

sub await_b {
    return wait_until('the statement to wait', sub {
        $servers[1]->select->value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'") eq '1';
    });
}

sub race {
    my ($change, $statement, $result, $start) = @_;
    must_a('TRUNCATE @', 'INSERT INTO @ VALUES (9, 5)');
    must_a($start // 'TRUNCATE @; INSERT INTO @ VALUES (1, 5)', 'BEGIN', $change);
    $ON_B->send(named($statement));
    await_b();
    must_a('COMMIT');
    like($ON_B->receive, $result || qr/\A\z/, "$change, beside $statement");
}

new_table();
must_a('CREATE INDEX ON @ (n)');
race($move, $_, $moved)
    for 'UPDATE @ SET n = 6 WHERE n = 5', 'DELETE FROM @', 'SELECT id FROM @ WHERE n = 5 FOR SHARE',
    'DELETE FROM @ WHERE id IN (1, 2)', 'SELECT id FROM @ ORDER BY n LIMIT 1 FOR UPDATE';
race($move, 'UPDATE @ SET n = 6 WHERE n = 5', $moved, 'UPDATE @ SET id = 1'); # it has a file id by now
is(ask_a('SELECT id, n FROM @'), '2|5', 'the statement has changed nothing');

race($move, "DELETE FROM @ WHERE $_ RETURNING id", '') for 'id = 1', 'id IN (1, 3)';
race($_, 'UPDATE @ SET n = 6 RETURNING id', '') for 'DELETE FROM @', 'DELETE FROM @; INSERT INTO @ VALUES (2, 5)';

my $update = 'UPDATE @ SET n = 6 WHERE n = 5';
race("$move; INSERT INTO @ VALUES (1, 7)", $update, $moved);
race('UPDATE @ SET id = 0 - id WHERE id = 9; UPDATE @ SET id = 9 WHERE id = 1', $update, $moved,
    'INSERT INTO @ VALUES (1, 7)');

race('UPDATE @ SET id = 2, n = 0', "$update RETURNING id", '');

# While the statement waits for row 1, row 9 is updated, and then moved.
must_a('TRUNCATE @', 'INSERT INTO @ VALUES (1, 5), (9, 5)', 'BEGIN', 'SELECT FROM @ WHERE id = 1 FOR UPDATE');
$ON_B->send(named('SELECT id FROM @ ORDER BY id FOR UPDATE'));
await_b();
my $third = session_on($servers[0]);
is($third->ask(named("UPDATE @ SET s = 'x' WHERE id = 9", 'UPDATE @ SET id = 8 WHERE id = 9')), '', 'two commits');
must_a('COMMIT');
like($ON_B->receive, $moved, 'a key change after an update');

my $many = 'INSERT INTO @ SELECT g, 0 FROM generate_series(10, 1100) g';
race('UPDATE @ SET id = id + 5000', $update, $moved, $many);
race('UPDATE @ SET id = -id; UPDATE @ SET id = 1 - id', $update, $moved, "$many; INSERT INTO @ VALUES (8, 0)");
race("$move; INSERT INTO @ SELECT g, 0, repeat('x', 1000000) FROM generate_series(10, 19) g", $update, $moved);

# The notes of those moves concern no later statement.
race('DELETE FROM @ WHERE id = 9', "$update RETURNING id", '', 'INSERT INTO @ VALUES (1, 0)');
race("UPDATE @ SET s = 'x'", "$update RETURNING id", qr/\A1$/);

for my $truncate ('TRUNCATE @', 'BEGIN; TRUNCATE @; COMMIT') {
    must_a('TRUNCATE @', 'INSERT INTO @ VALUES (1, 5)', 'BEGIN', $move);
    $ON_B->send(named($truncate));
    await_b();
    must_a('COMMIT');
    is($ON_B->receive . ask_a('SELECT id FROM @'), '', "$truncate leaves no moved row");
}

new_table();
must_b('CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NULL; END$$',
    'CREATE TRIGGER children AFTER UPDATE ON @ FOR EACH ROW EXECUTE FUNCTION nothing()', 'UPDATE @ SET n = 6');
must_a('CREATE UNIQUE INDEX ON @ (n)');
must_b('BEGIN', 'UPDATE @ SET n = 7');
like(ask_a('SELECT FROM @ FOR KEY SHARE NOWAIT'), qr/55P03/, 'a change under a new unique index locks its row');
must_b('COMMIT', 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT FROM @');
must_a('CREATE UNIQUE INDEX ON @ (s)', "UPDATE @ SET s = 'x'");
like(ask_b('SELECT FROM @ FOR KEY SHARE'), qr/40001/, 'and FOR KEY SHARE notices such a change');
must_b('ROLLBACK');

SKIP: {
    skip 'PostgreSQL has no ICU', 4
        if ask_a("CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)") ne '';
    must_a("CREATE FOREIGN TABLE names (k text OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'names/', format 'json')",
        "INSERT INTO names VALUES ('Ann'), ('Bob')", 'ALTER TABLE names ALTER k TYPE text COLLATE any_case');
    like(ask_a("SET client_min_messages = warning; $_; SET client_min_messages = error"), qr/WARNING: .*may be a duplicate/,
        "a case-insensitive key: $_")
        for "INSERT INTO names VALUES ('joe')", "UPDATE names SET k = 'tom' WHERE k = 'bob'";
    is(ask_a("UPDATE names SET n = 1 WHERE k = 'ANN' RETURNING k"), 'Ann', 'other columns can be changed');
    is(ask_a('ALTER TABLE names ALTER k TYPE text COLLATE "C"', "INSERT INTO names VALUES ('eve')"), '', 'the hint works');
}

# A user who has rights on only some rows can neither leave nor read the note of a whole table.
my $root = $cluster->folder . '/root';
$cluster->cairn(qw(user add root --admin --keep-open --save), $root);
my (undef, $token) = $cluster->cairn('--token-file', $root, qw(user add part --write part/1/ --read part/1/));
chomp $token;
$_->("CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token')",
    "CREATE FOREIGN TABLE part (a int OPTIONS (key '1'), id int OPTIONS (key '2'), n int) "
        . "SERVER cairn OPTIONS (prefix 'part/', format 'json')") for \&must_a, \&must_b;
must_a('INSERT INTO part SELECT 1, g, g FROM generate_series(1, 1100) g');
is(ask_a('UPDATE part SET id = -id WHERE a = 1'), '', 'such a user changes many keys');
must_a('BEGIN', 'DELETE FROM part WHERE a = 1 AND id = -1');
$ON_B->send('DELETE FROM part WHERE a = 1 AND n < 3 RETURNING n');
await_b();
must_a('COMMIT');
like($ON_B->receive, qr/\A2$/, 'and skips a deleted row');

done_testing;
