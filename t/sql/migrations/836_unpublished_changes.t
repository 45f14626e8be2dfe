#!/usr/bin/perl
# Tables that differ from the published definition in other ways than by missing a migration give the
# right result or an error: one made by hand, one with an unpublished ALTER, and one whose types
# differ. cairn_publish checks what other servers have written since the ALTER.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Copies qw(start_servers next_name named ask_a ask_b must_a must_b creation new_table migrate
    fresh_b $OUTDATED $REPLACE);
use Test::More;

my $cluster     = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers     = start_servers($cluster);
my $unpublished = qr/ERROR:  55000: foreign table "\w+" has a change that is not published/;
my $publish     = "SELECT cairn_publish('\@')";
my $refresh     = "SELECT cairn_refresh('\@')";
my $import      = 'IMPORT FOREIGN SCHEMA d LIMIT TO (@) FROM SERVER cairn INTO public';
my $double      = 'g int GENERATED ALWAYS AS (n * 2) STORED';

# Runs statements while the table has another name, so that they publish nothing.
sub aside { return must_a('ALTER TABLE @ RENAME TO aside', (map { s/@/aside/gr } @_), 'ALTER TABLE aside RENAME TO @') }

subtest 'a table that was made by hand, and is only read' => sub {
    for my $keeps ('true', 'false') {
        next_name();
        must_a(creation('n int, s text'), "INSERT INTO @ VALUES (1, 5, 'x')");
        must_b(creation('n int, s text') =~ s/'true'/'$keeps'/r, 'TABLE @');
        migrate($REPLACE, 'UPDATE @ SET n = 6');
        like(ask_b('SELECT n FROM @'), $OUTDATED, "keep_fields $keeps: a session that has read it");
        for my $query ('SELECT n FROM @ WHERE id = 1', 'SELECT sum(n) FROM @', 'SELECT 1 FROM @ WHERE n = 6',
            'CREATE INDEX ON @ (n)') {
            fresh_b();
            like(ask_b($query), $OUTDATED, "a new session: $query");
        }
        is(ask_b('SELECT s FROM @'), 'x', 'other columns are read');
    }
    must_b('DROP FOREIGN TABLE @', creation('wide text') =~ s/'true'/'false'/r);
    is(ask_b('SELECT wide FROM @'), 6, 'without keep_fields, it may read a member its own way');

    next_name();
    $_->(creation('n int')) for \&must_a, \&must_b;
    must_a('INSERT INTO @ VALUES (1, 5)', 'BEGIN', $REPLACE, 'UPDATE @ SET n = 6', $publish);
    is(ask_b('SELECT n FROM @'), 5, 'a first publication that is under way');
    must_a('COMMIT');
    like(ask_b('SELECT n FROM @'), $OUTDATED, 'is noticed when it commits');
};

subtest 'a copy with an ALTER that it has not published' => sub {
    my $insert = 'INSERT INTO @ (id, n) VALUES (2, 7)';

    # A's change, and then its statements with their results.
    for (
        [ 'DROP g', 'UPDATE @ SET n = 6' => $unpublished, "UPDATE @ SET s = 'x' RETURNING n" => 5 ],
        [ 'ALTER g DROP EXPRESSION', $insert => $unpublished ],
        [ 'ALTER m DROP NOT NULL', 'UPDATE @ SET m = NULL' => qr/23502/, 'UPDATE @ SET m = 2' => '' ],
        [ 'DROP CONSTRAINT c', 'UPDATE @ SET m = 9' => qr/23514/ ],
        [ 'DROP s, ADD s text', "UPDATE @ SET s = 'x'" => $unpublished, 'SELECT s FROM @' => $unpublished ],
        [ "ALTER s OPTIONS (field 'other')", "UPDATE @ SET s = 'x'" => $unpublished ],
        [ 'ADD h int GENERATED ALWAYS AS (n + 1) STORED', 'SELECT h FROM @' => $unpublished, $insert => '' ],
        [ 'ADD c int', 'UPDATE @ SET c = 1 RETURNING c' => 1 ],
        [ 'RENAME s TO t', "UPDATE @ SET t = 'x' RETURNING t" => 'x' ],
        [ 'ALTER m TYPE bigint', 'UPDATE @ SET m = 2 RETURNING m' => 2 ],
        [ "ALTER s SET DEFAULT 'a'", "$insert RETURNING s" => 'a' ],
    ) {
        my ($change, @steps) = @$_;
        new_table("m int NOT NULL DEFAULT 1 CONSTRAINT c CHECK (m < 9), $double");
        aside("ALTER TABLE @ $change");
        my @statements;
        while (my ($statement, $result) = splice @steps, 0, 2) {
            like(ask_a($statement), ref $result ? $result : qr/\A$result\z/, "$change: $statement");
            push @statements, $statement if ref $result;
        }
        unlike(ask_a($publish, @statements), qr/ERROR/, 'and nothing is refused once it is published');
    }

    new_table('m int NOT NULL DEFAULT 1');
    migrate("ALTER TABLE @ ALTER m $_ NOT NULL") for qw(DROP SET);    # this sets an option that stays
    must_b($refresh);
    aside('ALTER TABLE @ ALTER m DROP NOT NULL');
    must_b("ALTER TABLE @ ALTER m $_ NOT NULL", $publish) for qw(DROP SET);
    like(ask_a('UPDATE @ SET m = NULL'), qr/23502.*HINT: .*SELECT cairn_publish\('public\.\w+'\)/s,
        'another server has made that change, and reverted it');
    is(ask_a($refresh, $refresh), "t\nf", 'a refresh gives it up');

    new_table($double);
    must_a('BEGIN');
    aside('ALTER TABLE @ DROP g', 'UPDATE @ SET n = 6');
    like(ask_a('COMMIT'), $unpublished, 'a migration that commits without publishing');
    is(ask_a('SELECT n, g FROM @'), '5|10', 'has no effect');
};

subtest 'cairn_publish checks what was written since the ALTER' => sub {
    for (
        [ "ADD $double",              'n = 6',      qr/0A000.*generated/, 'g = DEFAULT' ],
        [ 'ALTER n TYPE smallint',    'n = 100000', qr/22003/ ],
        [ 'ALTER s TYPE varchar(2)',  "s = 'long'", qr/22001/ ],
        [ 'ALTER s TYPE int USING s::int', "s = 'x'", qr/22P02/ ],
        [ 'ALTER id TYPE smallint',   'id = 100000', qr/22003/ ],
    ) {
        my ($change, $write, $error, $repair) = @$_;
        new_table();
        aside("ALTER TABLE @ $change");
        must_b("UPDATE @ SET $write");
        like(ask_a($publish), $error, $change);
        $repair ? must_a("UPDATE @ SET $repair") : must_b("UPDATE @ SET id = 1, n = 1, s = '1'");
        is(ask_a($publish), named('d/.sql-tables/@'), 'until the rows fit');
    }

    new_table();
    aside('ALTER TABLE @ ADD CHECK (n < 9)');
    must_a('BEGIN ISOLATION LEVEL REPEATABLE READ', 'TABLE @');
    must_b('UPDATE @ SET n = 9');
    like(ask_a($publish, 'ROLLBACK'), qr/23514/, 'it reads the newest rows');
};

subtest 'types that each server creates' => sub {
    my $number = 0;

    # The published type, and a different one.
    for (
        [ "TYPE % AS ENUM ('a', 'b')",        "TYPE % AS ENUM ('b', 'a')" ],
        [ "TYPE % AS ENUM ('a', 'b')",        "TYPE % AS ENUM ('a')" ],
        [ 'TYPE % AS (x int, y int)',         'TYPE % AS (x int)' ],
        [ 'TYPE % AS (x numeric(4, 2))',      'TYPE % AS (x numeric(4, 1))' ],
        [ 'DOMAIN % AS int CHECK (VALUE > 0)', 'DOMAIN % AS int' ],
        [ 'TYPE % AS RANGE (subtype = int)',  'TYPE % AS RANGE (subtype = numeric)' ],
    ) {
        my $type = 'type' . ++$number;
        my ($right, $wrong) = map { "CREATE $_" =~ s/%/$type/r } @$_;
        my $outer = "CREATE TYPE outer_$type AS (items $type\[])";
        next_name();
        must_a($right, $outer, creation("v outer_$type"), $publish);
        must_b($wrong, $outer);
        like(ask_b($import), qr/42804.*differs/, "IMPORT refuses $wrong");
        is(ask_b("DROP TYPE outer_$type, $type", $right, $outer, $import, $refresh), 'f', "and accepts $right");
    }

    $_->("CREATE TYPE mood AS ENUM ('sad', 'ok')", 'CREATE TYPE place AS (x int)') for \&must_a, \&must_b;
    new_table('m mood, p place');
    migrate('ALTER TYPE place ADD ATTRIBUTE y int', 'UPDATE @ SET p = (1, 2)');
    like(ask_b('UPDATE @ SET p.x = 3'), $OUTDATED, 'a composite type that lacks an attribute');
    like(ask_b($refresh), qr/42804/, 'is not refreshed');
    is(ask_b('ALTER TYPE place ADD ATTRIBUTE y int', $refresh, 'UPDATE @ SET p.x = 3 RETURNING p'),
        "f\n(3,2)", 'until it has it, which makes the copy current');

    migrate("ALTER TYPE mood ADD VALUE 'glad'");
    is(ask_b("UPDATE @ SET m = 'sad' RETURNING m"), 'sad', 'an enum that lacks a label works');
    must_a("UPDATE @ SET m = 'glad'");
    like(ask_b('SELECT m FROM @'), qr/22P02/, 'until a row has that');
    aside("ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'");
    like(ask_a("UPDATE @ SET m = 'fine'"), $unpublished, 'a renamed label must be published');
    must_b("UPDATE @ SET m = 'ok'") if must_a("UPDATE kv SET value = '{}' WHERE key = 'd/@/1'") eq '';
    like(ask_a($publish), qr/22P02/, 'which checks the rows again');
};

subtest 'partitions' => sub {
    my $json = "SERVER cairn OPTIONS (prefix 'd/@/', format 'json', keep_fields 'true')";
    my $key  = "ALTER FOREIGN TABLE @ ALTER id OPTIONS (key '1')";
    must_a('CREATE TABLE files (key text, value text) PARTITION BY RANGE (key)',
        'CREATE TABLE items (id int, n int) PARTITION BY RANGE (id)');
    next_name();
    $cluster->cairn('put', named('d/@/50'), '{"n": 1}');
    my $raw = "CREATE FOREIGN TABLE raw PARTITION OF files FOR VALUES FROM ('%s') TO ('z') SERVER cairn "
        . "OPTIONS (prefix 'd/@/')";
    like(ask_a(sprintf $raw, 'x'), qr/23514/, 'stored keys outside the bounds are refused');
    is(ask_a(sprintf($raw, '0'), 'SELECT count(*) FROM files'), 1, 'and those inside are shown');

    my $part = "CREATE FOREIGN TABLE @ PARTITION OF items FOR VALUES FROM (0) TO (%d) $json";
    like(ask_a('BEGIN', sprintf($part, 10), $key, 'ROLLBACK'), qr/23514/, 'also when an option completes the table');
    is(ask_a(sprintf($part, 100), $key, 'TABLE items'), '50|1', 'unless they fit');
    $cluster->cairn('put', 'd/far/500', '{}');
    like(ask_a("ALTER FOREIGN TABLE @ OPTIONS (SET prefix 'd/far/')"), qr/23514/, 'or gives it other keys');

    must_a($publish);
    must_b($import, 'ALTER TABLE @ ADD CHECK (n > 0)', $publish);
    is(ask_a($refresh, $refresh), "t\nf", 'a partition is refreshed');
    must_b('ALTER TABLE @ ADD c int', $publish);
    like(ask_a($refresh), qr/42809/, 'but gets no column of its own');
};

done_testing;
