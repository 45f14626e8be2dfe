#!/usr/bin/perl
# Migrations whose statements each commit, and that never call cairn_publish, work on their own
# server, and lose no write of another. An outdated copy does not miss a domain's rules.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Copies qw(start_servers ask_a ask_b must_a must_b new_table migrate $OUTDATED $REPLACE);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = start_servers($cluster);
my $refresh = "SELECT cairn_refresh('\@')";

# A change, a statement that depends on it, and its result.
for (
    [ 'ADD g int GENERATED ALWAYS AS (n * 2) STORED', 'SELECT g FROM @',                     10 ],
    [ 'DROP CONSTRAINT c',                            'UPDATE @ SET n = 9 RETURNING n',      9 ],
    [ 'ALTER n DROP NOT NULL',                        'INSERT INTO @ VALUES (2) RETURNING id', 2 ],
    [ 'ALTER n TYPE numeric',                         'UPDATE @ SET n = 1.5 RETURNING n',    1.5 ],
) {
    my ($change, $statement, $result) = @$_;
    new_table('CONSTRAINT c CHECK (n < 9)');
    migrate('ALTER TABLE @ ALTER n SET NOT NULL');
    is(ask_a("ALTER TABLE @ $change", $statement), $result, $change);
}

# A new constraint, and a write of the other server that began before it.
for (
    [ 'ALTER TABLE @ ADD CHECK (n < 9)',  '(2, 9)',    qr/23514/ ],
    [ 'ALTER TABLE @ ALTER n SET NOT NULL', '(2, NULL)', qr/23502/ ],
    [ 'ALTER TABLE @ ADD c int; UPDATE @ SET c = 1; ALTER TABLE @ ALTER c SET NOT NULL', '(2, 1)', $OUTDATED ],
) {
    my ($change, $row, $error) = @$_;
    new_table();
    must_b('BEGIN', "INSERT INTO @ VALUES $row");
    must_a($change);
    like(ask_b('COMMIT'), $error, "a new constraint binds all servers: $change");
    is(ask_b($change, $refresh), 'f', 'which may repeat the migration');
}

new_table();
must_a('ALTER TABLE @ ADD CONSTRAINT c CHECK (n < 9)');
like(ask_b('INSERT INTO @ VALUES (2, 9)'), qr/23514/, 'a session has learned of a constraint');
must_a('ALTER TABLE @ DROP CONSTRAINT c');
is(ask_b('INSERT INTO @ VALUES (2, 9)'), '', 'and does not apply it once it is dropped');

new_table();
must_a($REPLACE);
like(ask_b('UPDATE @ SET n = 7'), $OUTDATED, 'a write to a replaced column is not lost');
is(ask_a('UPDATE @ SET n = 1.5 RETURNING n'), 1.5, 'the new column works');

new_table();
must_a('ALTER TABLE @ ADD c int', 'ALTER TABLE @ DROP s');
is(ask_b($refresh), 'f', 'changes that need no publication stay local');
must_a('BEGIN', 'ALTER TABLE @ ALTER n TYPE numeric', 'ROLLBACK');
is(ask_b($refresh), 'f', 'a rollback publishes nothing');
must_b("ALTER TABLE @ OPTIONS (ADD updatable 'false')", 'ALTER TABLE @ ALTER n TYPE numeric');
is(ask_a('UPDATE @ SET n = 6 RETURNING n'), 6, 'and neither does a read-only copy');

new_table();
$_->('ALTER TABLE @ ALTER n TYPE numeric', 'ALTER TABLE @ ADD c int') for \&must_a, \&must_b;
unlike(ask_b("SELECT cairn_publish('\@')"), qr/ERROR/, 'a server that has repeated a migration is current');

new_table('CONSTRAINT c CHECK (n < 9)');
must_a('CREATE FUNCTION own() RETURNS text RETURN 1', 'ALTER TABLE @ ALTER s SET DEFAULT own()',
    'ALTER TABLE @ ADD CONSTRAINT a CHECK (n > 0) NOT VALID', 'ALTER TABLE @ ALTER n TYPE numeric');
is(ask_a('INSERT INTO @ VALUES (2, 1.5) RETURNING n, s'), '1.5|1', 'local expressions are no obstacle');
is(ask_b($refresh, 'INSERT INTO @ VALUES (3, -1.5) RETURNING n, s'), "t\n-1.5|", 'and stay local');

new_table();
must_a('ALTER TABLE @ RENAME TO aside', 'ALTER TABLE aside ADD CHECK (n < 9)', 'ALTER TABLE aside RENAME TO @');
must_b('UPDATE @ SET n = 9');
must_a('SET client_min_messages = warning');
like(ask_a('ALTER TABLE @ DROP s, ADD s text'), qr/WARNING: .*could not publish.*violated/,
    'rows that break an earlier change prevent the publication');
like(ask_a('SELECT s FROM @'), qr/55000.*HINT: .*SELECT cairn_publish\('public\.\w+'\)/s,
    'and the error says what to run');

new_table('j jsonb');
is(ask_a('BEGIN', 'ALTER TABLE @ ALTER j TYPE text', 'ALTER TABLE @ ADD c int', "UPDATE @ SET j = 'x'",
        "SELECT FROM cairn_publish('\@')", 'SELECT j FROM @', 'COMMIT') =~ s/\A\s+//r,
    'x', 'a second publication in a transaction is checked against the first');

my $number = 0;
for my $rule ('DEFAULT 4', 'NOT NULL') {
    my $domain = 'domain' . ++$number;
    $_->("CREATE DOMAIN $domain AS int") for \&must_a, \&must_b;
    new_table("d $domain");
    migrate('DELETE FROM @', "ALTER DOMAIN $domain SET $rule");
    like(ask_b('INSERT INTO @ (id) VALUES (2)'), $OUTDATED, "a domain gets $rule");
    new_table();
    migrate('DELETE FROM @', "ALTER TABLE @ ADD d $domain");
    like(ask_b('INSERT INTO @ (id) VALUES (2)'), $OUTDATED, "a new column's domain has $rule");
}

done_testing;
