#!/usr/bin/perl
# Shows that what PostgreSQL keeps in a session does not make a Cairn table give a wrong result:
# lastval and DISCARD with Cairn's sequences, DateStyle and the time zone with JSON values, and the
# command ids from which SERIALIZABLE tells a writer from a reader.
#
# Tier: short
use strict;
use warnings;
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(sql);
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");

sub table {
    my ($name, $columns, $options) = @_;
    return "CREATE FOREIGN TABLE $name (id $columns) SERVER cairn OPTIONS (prefix '$name/', format 'json'"
        . ($options ? ", $options" : '') . ')';
}

subtest 'sequences' => sub {
    is(sql(table('s', "int OPTIONS (key '1') DEFAULT cairn_nextval('ids'), v int"), 'CREATE TABLE native (id serial)',
        "SELECT cairn_setval('ids', 100)", 'CREATE ROLE ann', 'GRANT ALL ON s TO ann',
        'GRANT USAGE ON FOREIGN SERVER cairn TO ann'), 100, 'the tables are created');
    my ($ours, $theirs, $last) = ('INSERT INTO s DEFAULT VALUES', 'INSERT INTO native DEFAULT VALUES', 'SELECT lastval()');
    is(sql($theirs, $ours, $last, "SELECT currval('native_id_seq')"), "101\n1", 'lastval is that of the Cairn sequence');
    is(sql($ours, $theirs, $last), 2, 'until the next local nextval');
    is(sql('BEGIN', $ours, 'SELECT txid_current_if_assigned() IS NULL', 'ROLLBACK', $last), "t\n103",
        'it takes no transaction id, and survives a rollback');

    my $first = $postgres->session;
    $first->ask($ours);
    is(sql('SET ROLE ann', $ours, $last, 'SELECT current_user'), "105\nann", 'it needs no privilege');
    is($first->ask($last), "104\n", 'each session has its own');
    is(sql("SELECT pg_sequence_last_value('cairn_lastval') IS NULL"), 't', 'which others cannot read');
    $first->close;
    is(sql("SELECT cairn_setval('max', 9223372036854775806) - cairn_nextval('max')", $last, $ours, $last),
        "-1\n9223372036854775807\n106", 'the largest number');

    for my $what (qw(SEQUENCES ALL)) {
        my $next = "SELECT cairn_nextval('$what', 10)";
        is(sql($next, 'DISCARD PLANS', $next, "DISCARD $what", $next), "1\n2\n11", "DISCARD $what drops the reserved numbers");
    }
    like(sql($ours, 'DISCARD SEQUENCES', $last), qr/55000/, 'and the last value');
    like(sql('TRUNCATE s RESTART IDENTITY'), qr/0A000.*column "id".*cairn_setval/s, 'RESTART IDENTITY is refused');
    is(sql(table('plain', "int OPTIONS (key '1') DEFAULT abs(1)"), 'TRUNCATE plain RESTART IDENTITY', 'SELECT count(*) FROM s'),
        6, 'only for such a table, and it changes nothing');
};

subtest 'dates in JSON' => sub {
    my $settings = "SET DateStyle = 'ISO, MDY'; SET TimeZone = 'UTC'";
    sql(table('d', "int OPTIONS (key '1'), day date, at timestamptz, days date[]"), <<'SQL');
INSERT INTO kv VALUES ('d/1', '{"day": "04.03.2026", "at": "2026-03-04 10:00", "days": ["05.03.2026"]}'),
                      ('d/2', '{"day": "2026-03-04", "at": "2026-03-04T10:00:00Z"}')
SQL
    my (undef, $out, $err) = $postgres->run("$settings; SELECT day, at FROM d");
    is($out, "2026-04-03|2026-03-04 10:00:00+00\n2026-03-04|2026-03-04 10:00:00+00\n", 'without options, the session decides');
    like($err, qr/read 1 row with an ambiguous date.*"d\/1": "04.03.2026".*"date_order"/s, 'with a warning for the date');
    like($err, qr/read 1 row with a local time.*"time_zone"/s, 'and one for the time');
    is(($postgres->run('SELECT * FROM d WHERE id = 2'))[2], '', 'ISO 8601 gets none');
    is(sql("UPDATE d SET id = id WHERE id = 1 RETURNING id"), 1, 'such a row can be updated');

    sql("ALTER TABLE d OPTIONS (ADD date_order 'DMY', ADD time_zone 'Europe/Berlin')");
    is_deeply([ $postgres->run("$settings; SELECT day, at, days FROM d WHERE id = 1") ],
        [ 0, "2026-03-04|2026-03-04 09:00:00+00|{2026-03-05}\n", '' ], 'the options decide');
    is(sql($settings, "SELECT count(*) FROM d WHERE day = '2026-03-04'", "SELECT max(day) FROM d"), "2\n2026-03-04",
        'also for what the nodes filter and aggregate');
    sql(q{INSERT INTO kv VALUES ('d/3', '{"day": "03/31/2026"}')});
    my $session = $postgres->session;
    like($session->ask("$settings; TABLE d"), qr/22008/, 'the other order is an error');
    is($session->ask("SELECT '04.03.2026'::date, '2026-03-04 10:00'::timestamptz"), "2026-04-03|2026-03-04 10:00:00+00\n",
        'after which the session has its own settings');
    $session->close;
    like(sql("ALTER TABLE d OPTIONS (SET date_order 'ISO')"), qr/invalid value for option/, 'a wrong value is refused');
    like(sql("ALTER TABLE kv OPTIONS (ADD date_order 'DMY')"), qr/requires format 'json'/, 'and so is a raw table');
};

subtest 'SERIALIZABLE' => sub {
    sql(table('r', "int OPTIONS (key '1'), n int"), table('w', "int OPTIONS (key '1')"), 'INSERT INTO r VALUES (1, 0)',
        "CREATE FUNCTION writes() RETURNS int LANGUAGE sql AS 'INSERT INTO w VALUES (1) RETURNING id'");
    my $lock    = 'SELECT FROM r FOR KEY SHARE';
    my $session = $postgres->session;
    for ([ '', $lock ], [ '', "$lock; $lock" ], [ 40001, "$lock; INSERT INTO w VALUES (1)" ],
        [ 40001, "INSERT INTO w VALUES (1); $lock" ], [ 40001, 'SELECT writes() FROM r FOR KEY SHARE' ],
        [ 40001, "WITH i AS (INSERT INTO w VALUES (1)) $lock" ], [ 40001, "$lock; INSERT INTO native VALUES (0)" ]) {
        my ($state, $statements) = @$_;
        $session->ask("BEGIN ISOLATION LEVEL SERIALIZABLE; $statements");
        sql('UPDATE r SET n = n + 1');
        is($session->ask('COMMIT') =~ s/\AERROR: +(\w+).*/$1/sr, $state, "$statements: " . ($state || 'commits'));
    }
    $session->close;
};
done_testing;
