#!/usr/bin/perl
# The history functions take timestamps and intervals without casts, and cairn_undo_row undoes one
# row. Calls that worked in version 1.3 of the extension resolve as before.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(sql);
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 1, args => ['--partitions', 16]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");

sub fails { like(sql($_[0]), $_[1], $_[2] // $_[0]) }

is(sql(<<'END'), "\n", 'tables, a rule and a snapshot');
CREATE FOREIGN TABLE users (id int OPTIONS (key '1'), name text) SERVER cairn OPTIONS (prefix 't/users/', format 'json');
CREATE FOREIGN TABLE pairs (n int, day date OPTIONS (key '2'), name text OPTIONS (key '1')) SERVER cairn OPTIONS (prefix 't/pairs/', format 'json');
SELECT cairn_history_keep('t/', '30 days');
INSERT INTO users SELECT i, 'old' FROM generate_series(1, 12) i;
INSERT INTO pairs VALUES (0, '2026-01-01', 'a/"b'), (0, '2026-01-02', 'a/"b');
SELECT cairn_snapshot_create('first', 't/');
END
my $time = "timestamptz '" . sql('SELECT clock_timestamp()') . "'";
sql("UPDATE users SET name = 'new'", 'UPDATE pairs SET n = 1');

subtest 'points' => sub {
    my $styles = "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = German; SET IntervalStyle = iso_8601";
    for my $arguments ($time, "${time}::timestamp", "$time, now()", "$time, 'now'", "'first', now()", "'first'::text, interval '0'",
        "until => now(), since => $time")
    {
        is(sql($styles, map { "SELECT count(*) FROM $_, $arguments)" } "cairn_log('users'", 'cairn_diff(NULL::users', 'cairn_history(NULL::users'),
            "12\n12\n24", $arguments);
    }
    is(sql("SELECT count(*) FROM cairn_log('users', NULL, $time)"), 12, 'only an end');
    is(sql("SELECT count(*) FROM cairn_undo('users', $time, dry_run => true)"), 12, 'an undo');
    is(sql($styles, "SELECT count(*) FROM cairn_log('users', $_)"), 24, "$_ under a new rule") for "'1d'", "interval '14:30:00'";
    is(sql("SELECT count(*) FROM cairn_history(NULL::users, '1d')"), 24, 'the versions of the last day');
    fails("SELECT cairn_log('users', $_)", qr/55C02/) for "interval '31 days'", 'current_date - 2';
    fails("SELECT $_, interval '1 day')", qr/55C02/) for 'cairn_diff(NULL::users', "cairn_undo('users'";
    fails("SELECT cairn_log('users', $_)", qr/22023/) for "interval '-1 hour'", "timestamptz 'infinity'";
    fails("SELECT cairn_log('users', 10)", qr/42804.*"since"/);
    fails("SELECT cairn_undo('users', NULL::timestamptz)", qr/22004.*"since"/);
};

subtest 'calls of version 1.3' => sub {
    my @points = ("'first'", "'first'::text", "'first'::varchar", "'first'::name", "'first'::char(5)", 'NULL');
    my @calls = ("cairn_log('users')", 'cairn_history(NULL::users)', "cairn_log('users', until => 'now')", "cairn_log('users', author => 'x')",
        map { ("cairn_log('users', $_)", "cairn_log('users', $_, 'now')", "cairn_log('users', 'first', $_)", "cairn_diff(NULL::users, $_)",
            "cairn_history(NULL::users, since => $_)", "cairn_undo('users', $_, '1')") } @points);
    my $new = q{SELECT count(*) FROM pg_rewrite, pg_proc WHERE ev_class = 'v'::regclass AND '"any"'::regtype = ANY (proargtypes)
        AND ev_action LIKE '%:funcid ' || pg_proc.oid || ' %'};
    is(sql('BEGIN', 'CREATE VIEW v AS SELECT 1 FROM ' . join(', ', map { "$calls[$_] f$_" } 0 .. $#calls), $new), 0, 'use the old functions');
    is(sql('BEGIN', "CREATE VIEW v AS SELECT 1 FROM cairn_log('users', now())", $new), 1, 'unlike a call with a timestamp');
    is(sql("PREPARE p AS SELECT count(*) FROM cairn_log('users', \$1)", 'SELECT parameter_types FROM pg_prepared_statements', "EXECUTE p('first')"),
        "{text}\n12", 'a parameter is still a text');
};

subtest 'one row' => sub {
    my $old = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM users WHERE name = 'old'";
    is(sql("SELECT key, action FROM cairn_undo_row('users', 'first', 1)", $old), "t/users/1|update\n1", 'row 1, and not 10 or 11');
    sql('DELETE FROM users WHERE id = 2');
    is(sql("SELECT action FROM cairn_undo_row('users', $time, '2')", $old), "create\n1 2", 'a deleted row');
    is(sql("SELECT count(*) FROM cairn_undo_row('users', 'first', 3, author => 'role:postgres', dry_run => true)", $old), "1\n1 2", 'a dry run');
    my $pairs = "SELECT string_agg(n::text, ' ' ORDER BY day) FROM pairs";
    is(sql(qq{SELECT action FROM cairn_undo_row('pairs', 'first', ('a/"b', '2026-01-02'))}, $pairs), "update\n1 0", 'a key of two columns');
    is(sql("SELECT action FROM (SELECT DISTINCT key FROM cairn_log('pairs', 'first')) l, cairn_undo_row('pairs', 'first', l.key)", $pairs),
        "update\n0 0", 'the keys of cairn_log');
    fails("SELECT cairn_undo_row('pairs', 'first', $_)", qr/22023.*each key column/) for "'a'", "ROW('a')", q{'{"name": "a", "x": 1}'::jsonb};
    fails("SELECT cairn_undo_row('users', 'first', NULL)", qr/22004.*"row_key"/);
    fails("SELECT cairn_undo_row('users', 'first', ROW(NULL::int))", qr/23502/);
    fails("SELECT cairn_undo_row('users', 'first', 'one')", qr/22P02/);
    fails("BEGIN; SELECT cairn_undo_row('users', 'first', 3)", qr/25001/);
    fails("CREATE ROLE eve; GRANT SELECT ON users TO eve; SET ROLE eve; SELECT cairn_undo_row('users', 'first', 3)", qr/42501/, 'a reader');
};
done_testing;
