#!/usr/bin/perl
# The columns of an owned table lose nothing in silence: DROP COLUMN names its unique indexes, CREATE
# refuses a name that is a path into another column, and sequence calls work or fail.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(cairn must_run sql);
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $LOAD     = "LOAD 'cairn_fdw'";

sub must   { my $said = sql(@_); die $said if $said =~ /ERROR|FATAL|closed/; return $said }
sub create { return "CREATE FOREIGN TABLE $_[0] (id bigserial OPTIONS (key '1'), $_[1]) SERVER app" }

sub server {
    return sprintf "CREATE SERVER app FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '%s', owns '%s', timeout '30s')",
        $cluster->endpoints, @_;
}

must(server('shop/'));

subtest 'DROP COLUMN' => sub {
    must(create('d', 'a int, b int'), 'CREATE INDEX plain ON d (a, id)',
        map { "CREATE UNIQUE INDEX $_" } 'one ON d (a)', 'pair ON d (b, a)', 'kept ON d (b)');
    my (undef, undef, $said) = $postgres->run('ALTER TABLE d DROP a');
    is(join(' ', sort $said =~ /NOTICE: .*unique index "(\w+)"/g), 'one pair', 'it names the unique indexes');
    is(sql('SELECT DISTINCT name FROM cairn_indexes WHERE is_unique'), 'kept', 'and drops them');
};

subtest 'overlapping members' => sub {
    like(sql(create('o', $_)), qr/55000: column "a\.b" .* would share its values/, "refused: $_")
        for '"a.b" int, a jsonb', 'a jsonb, "a.b" int', q{x jsonb OPTIONS (field 'a'), "a.b" int};
    is(sql('BEGIN', create('o', $_), 'ROLLBACK'), '', "accepted: $_")
        for q{"a.b" int OPTIONS (field 'a.b'), a jsonb}, '"a.b" int, "a.bc" int, "id.x" int';
    is(sql(create('o', q{"a.b" int OPTIONS (field 'b'), a jsonb}), q{INSERT INTO o VALUES (1, 3, '{"b": 9}')}, 'TABLE o'),
        '1|3|{"b": 9}', 'another member separates them');

    # Stored definitions can have such columns.
    must(create('early', '"a.b" int, other jsonb'), 'DROP FOREIGN TABLE early');
    cairn('put', 'shop/.sql-tables/early', cairn(qw(get shop/.sql-tables/early)) =~ s/"other"/"a"/r);
    must("SELECT cairn_join('app')");
    is(sql('INSERT INTO early VALUES (1, 3)', 'SELECT a FROM early'), '{"b": 3}', 'an existing table can be joined');
    must(must_run([qw(pg_dump --clean --table early)]));
    is(sql('ALTER TABLE early ADD n int', 'SELECT "a.b" FROM early'), 3, 'and restored, and altered');
};

my $OF_T = "pg_get_serial_sequence('t', 'id')";
my $NEXT = 'INSERT INTO t DEFAULT VALUES RETURNING id';

subtest 'calls around pg_get_serial_sequence' => sub {
    my $refused = qr/0A000: .*column "id" of owned table "t".*HINT: .*RETURNING/s;
    my $of_row  = 'pg_get_serial_sequence(name, col)';
    must(create('t', 'n bigint'), 'CREATE TABLE native (id serial, n int)', 'CREATE ROLE guest',
        "CREATE TABLE names AS SELECT unnest('{t,native}'::text[]) AS name, 'id'::name AS col");
    for my $call (qw(currval nextval)) {
        like(sql($NEXT, "INSERT INTO t (n) VALUES ($call($OF_T))"), $refused, "$call is refused");
        like(sql($LOAD, "SELECT $call(${of_row}::regclass) FROM names"), $refused, 'with computed names');
        like(sql($LOAD, "DO \$\$DECLARE n int; BEGIN n := $call($OF_T); END\$\$"), $refused, 'in PL/pgSQL');
        is(sql($LOAD, "SELECT $call($OF_T) FROM native"), '', 'but only if it is executed');
    }
    is(sql($LOAD, "SELECT $OF_T IS NULL"), 't', 'the bare call');
    is(sql($LOAD, "SELECT setval($of_row, 50) FROM names", $NEXT, "SELECT nextval('native_id_seq')"),
        "50\n50\n51\n51", 'setval with computed names');
    like(sql($LOAD, 'BEGIN', 'CREATE TABLE late (id serial)', "PREPARE p AS SELECT nextval(pg_get_serial_sequence('late', 'id'))",
        'EXECUTE p', 'DROP TABLE late', create('late', 'n int'), 'EXECUTE p'), qr/0A000/, 'a plan that is older than the table');

    # A session that has not loaded the library shows what PostgreSQL does.
    for my $names ("'native', 'id'", "'native', 'n'", "'t', 'n'", "'native', 'absent'", "'absent', 'id'", "NULL, 'id'") {
        my $of = "pg_get_serial_sequence($names)";
        my $calls = "SELECT setval($of, 7, false), nextval($of), setval($of, 9), currval($of), nextval($of), lastval()";
        is(sql($LOAD, $_, $calls), sql($_, $calls), "as in PostgreSQL: $names; $_") for 'RESET ROLE', 'SET ROLE guest';
    }
    is(sql($LOAD, 'BEGIN', 'REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC', 'GRANT ALL ON native_id_seq TO guest',
        'SET ROLE guest', "SELECT nextval(pg_get_serial_sequence('native', 'id'))"), 11, "without a right to the extension's functions");
};

subtest 'setval of a name in a variable' => sub {
    my $refused = qr/0A000: setval cannot set a sequence whose name is NULL.*HINT: .*cairn_advance/s;
    my $loop    = sub {
        "DO \$\$DECLARE r record; BEGIN FOR r IN SELECT name, pg_get_serial_sequence(name, col) AS s FROM names LOOP $_[0]; END LOOP; END\$\$";
    };
    my $dynamic = sub { $loop->("EXECUTE format('SELECT setval(%L, $_[0]) FROM %I', r.s, r.name)") };
    like(sql($LOAD, $_), $refused, "refused: $_")
        for $loop->('PERFORM setval(r.s, 900)'), $dynamic->('max(id) + 900, false'),
        "DO \$\$DECLARE s regclass := $OF_T; n int; BEGIN n := setval(s, 900); END\$\$",
        "SELECT setval(s, 900) FROM (SELECT $OF_T AS s) q", 'SELECT setval(NULL, 1)';

    must($LOAD, map({ "INSERT INTO $_ VALUES (100)" } qw(t native)),
        $loop->("CONTINUE WHEN r.s IS NULL; EXECUTE format('SELECT setval(%L, max(id)) FROM %I', r.s, r.name)"));
    is(sql($NEXT, "SELECT nextval('native_id_seq')"), "101\n101", 'a script that skips NULL leaves both sequences right');

    for my $arguments ('s, 7', 's, 7, false', 's, NULL', 's, 7, NULL', 's, 0') {
        my $calls = "SELECT setval($arguments), nextval(s) > 7 FROM pg_get_serial_sequence('native', 'id') s";
        my @first = ('BEGIN', "SELECT setval('native_id_seq', 1)");
        is(sql($LOAD, @first, $_, $calls), sql(@first, $_, $calls), "as in PostgreSQL: $arguments; $_") for 'RESET ROLE', 'SET ROLE guest';
    }
    like(sql($LOAD, 'BEGIN', 'REVOKE ALL ON FUNCTION setval(regclass, bigint) FROM PUBLIC', 'GRANT ALL ON native_id_seq TO guest',
        'SET ROLE guest', "SELECT setval($_, 5)"), qr/42501/, "a revoked setval stays revoked: $_")
        for "'native_id_seq'::text", "pg_get_serial_sequence('native', 'id')";
};

subtest 'a missing type' => sub {
    like(sql("CREATE TYPE mood AS ENUM ('ok')", create('moody', 'm mood'), 'DROP FOREIGN TABLE moody', 'DROP TYPE mood',
        "SELECT cairn_join('app')"), qr/42704: .*mood.*HINT: +Create the type/s, 'cairn_join gives a hint');
};

subtest 'another database' => sub {
    must('CREATE DATABASE other');
    local $ENV{PGDATABASE} = 'other';
    my $native = "SELECT nextval(pg_get_serial_sequence('native', 'id'))";
    is(sql($LOAD, 'CREATE TABLE native (id serial)', $native), 1, 'without the extension');
    must("CREATE EXTENSION cairn_fdw VERSION '1.6'");
    is(sql($LOAD, 'SELECT setval(NULL, 1) IS NULL'), 't', 'without an owned directory, setval takes NULL');
    like(sql($LOAD, 'PREPARE p AS SELECT setval(NULL, 1)', 'EXECUTE p', server('other/'), 'EXECUTE p'),
        qr/55000: .*must be updated/, 'with one, an old catalog needs its update, even for an earlier plan');
    must('ALTER EXTENSION cairn_fdw UPDATE', create('t', 'n int'), 'CREATE SCHEMA own',
        "CREATE FUNCTION own.cairn_serial_sequence(text, text) RETURNS text LANGUAGE sql AS 'SELECT ''absent'''");
    is(sql($LOAD, $native), 2, "a user's function of the same name is not called");
    is(sql($LOAD, 'BEGIN', 'REVOKE ALL ON FUNCTION cairn_serial_setval FROM PUBLIC', 'GRANT ALL ON t TO guest', 'SET ROLE guest',
        "SELECT setval($OF_T, 5)", $NEXT), "5\n6", 'setval with literal names needs no right to the internal functions');
};

subtest 'a flat member with a dot' => sub {
    must(create('flat', q{"a.b" int, doc jsonb OPTIONS (role 'document')}), 'INSERT INTO flat (id, "a.b") VALUES (1, 1)',
        q{INSERT INTO flat (id, doc) VALUES (2, '{"a.b": 2}')}, 'UPDATE flat SET "a.b" = "a.b" * 10');
    is(sql('SELECT doc FROM flat ORDER BY id'), qq({"a": {"b": 10}}\n{"a.b": 20}), 'only a document creates it');
};

subtest "cairn_undo's advice after DROP COLUMN" => sub {
    cairn(qw(history keep shop/ --for 1h));
    must(create('u', 'total numeric'), 'INSERT INTO u VALUES (1, 55)');
    my $time = sql('SELECT clock_timestamp()');
    must('DELETE FROM u', 'ALTER TABLE u DROP total');
    my ($add) = sql("SELECT cairn_undo('u', '$time')") =~ /HINT: .*as in (ADD .*?\))/ or return fail('the hint');
    my $history = "SELECT * FROM cairn_history(NULL::u)";
    unlike(must($history), qr/\(1,55\)/, 'the history lacks the column');
    like(must("ALTER TABLE u $add", $history), qr/\(1,55\)/, 'until it is added again');
};

done_testing;
