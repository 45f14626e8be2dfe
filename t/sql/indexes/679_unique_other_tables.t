#!/usr/bin/perl
# Shows that a table without a column of a unique index cannot store a value that the indexed table
# reads as a duplicate: through a default, a time zone, or the digits of a widened column.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $pg = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
my ($typed, $other) = map { $pg->session } 1, 2;
$_->ask("LOAD 'cairn_fdw'; SET client_min_messages = error") for $typed, $other;
$typed->ask('CREATE FOREIGN TABLE raw (key text COLLATE "C", value text) SERVER cairn');
my $other_pid = $other->ask('SELECT pg_backend_pid()') + 0;
my $unknown   = qr/55000: cannot check a row/;

sub table {
    my ($name, $prefix, $columns, $options) = @_;
    is($typed->ask("CREATE FOREIGN TABLE $name (id int OPTIONS (key '1'), $columns) SERVER cairn "
            . "OPTIONS (prefix '$prefix/', format 'json'@{[ $options // '' ]})"), '', "table $name");
    return;
}

sub put { return "INSERT INTO raw VALUES ('$_[0]', '$_[1]')" }

sub other_waits {
    $other->send($_[0]);
    my $waits = sub { $pg->value("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $other_pid") eq 'Lock' };
    ok(eval { wait_until('the lock wait', $waits) }, "$_[0] waits") or diag $@;
    return;
}

subtest 'an absent member' => sub {
    table('t',   't', 'org int NOT NULL DEFAULT 3, name text, note text');
    table('old', 't', 'name text, note text');
    $typed->ask("INSERT INTO old VALUES (1, 'a'); BEGIN; CREATE UNIQUE INDEX u ON t (org, name)");
    other_waits("INSERT INTO old VALUES (2, 'b')");
    $typed->ask('ROLLBACK');
    is($other->receive, '', 'an index that is rolled back refuses nothing');
    $typed->ask('CREATE UNIQUE INDEX u ON t (org, name)');

    like($other->ask($_), qr/$unknown.*lacks member "org"/s, $_)
        for put('t/3', '{"name": "a"}'), "INSERT INTO old VALUES (3, 'a')",
        "INSERT INTO old VALUES (3, 'a') ON CONFLICT DO NOTHING",
        "UPDATE old SET name = 'a' WHERE id = 2";
    is($other->ask($_), '', $_)
        for put('t/3', '{"name": "a", "org": 4}'), put('t/4', '{"name": "a", "org": null}'),
        put('t/README', '{"name": "a"}'), 'INSERT INTO old VALUES (5, NULL)',
        "UPDATE old SET note = 'x' WHERE id = 1",
        "BEGIN; DELETE FROM old WHERE id = 5; UPDATE t SET name = 'c' WHERE id = 2; COMMIT";
    like($other->ask(q{UPDATE raw SET value = '{"name": "a"}' WHERE key = 't/4'}),
        $unknown, 'removing a null');
    $typed->ask('DROP INDEX u');
    is($other->ask("INSERT INTO old VALUES (6, 'a')"), '', 'a dropped index refuses nothing');

    table('d', 'd', 'org int NOT NULL DEFAULT 3');
    is($typed->ask('CREATE UNIQUE INDEX ON d (org); ALTER TABLE d DROP org; INSERT INTO d VALUES (1)'),
        '', 'nor does the index of a dropped column');
};

subtest 'dates and times' => sub {
    table('z', 'z', 'at timestamptz, day date', ", time_zone 'Asia/Tokyo', date_order 'dmy'");
    $typed->ask('CREATE UNIQUE INDEX ON z (at); CREATE UNIQUE INDEX ON z (day)');
    $typed->ask("INSERT INTO z VALUES (1, '2026-03-04 00:00Z', '2026-03-04')");
    like($other->ask(put('z/2', '{"at": "2026-03-04T09:00:00"}')), qr/$unknown.*zone/s, 'no offset');
    like($other->ask(put('z/2', '{"day": "04.03.2026"}')), qr/$unknown.*month/s, 'no order');
    like($other->ask(put('z/2', '{"at": "2026-03-04T09:00:00+09"}')), qr/23505/, 'a duplicate');
    is($other->ask(put('z/2', '{"at": "2026-03-04T09:00:00Z", "day": "2026-04-03"}')), '', 'none');
};

subtest 'a table with a wider column than the index' => sub {
    for (['n', 'numeric(6, 1)', 'numeric(8, 3)', '3.345', '3.346'],
        ['s', 'timestamp(0)', 'timestamp', '2026-03-04T05:06:07.25', '2026-03-04T05:06:07.26'])
    {
        my ($name, $old, $new, $value, $near) = @$_;
        table("narrow_$name", $name, "v $old");
        table($name,          $name, "v $new");
        $typed->ask("CREATE UNIQUE INDEX ON narrow_$name (v)");
        is($typed->ask("BEGIN; INSERT INTO $name VALUES (1, '$value'), (2, '$near')"),
            '', 'two values that the index rounds alike');
        like($typed->ask("SAVEPOINT s; INSERT INTO $name VALUES (3, '$near'); ROLLBACK TO s"),
            qr/23505/, 'a duplicate of one');
        other_waits(put("$name/4", qq({"v": "$value"})));
        is($typed->ask('COMMIT'), '', 'the typed writer commits');
        like($other->receive, qr/23505/, 'the raw one has waited, and is refused');
    }
};

subtest 'a migration replaces an index that would mislead other tables' => sub {
    table($_, 'm', 'org int, v numeric(6, 2)', ", keep_fields 'true'") for qw(m m_later);
    $typed->ask('CREATE UNIQUE INDEX once ON m (org, v) NULLS NOT DISTINCT');
    my $indexes = sub { ($cluster->cairn(qw(index list m/ -o json)))[1] =~ s/"(?:entries|bytes)":\s*\d+//gr };
    my $before  = $indexes->();
    my $widen   = 'ALTER v TYPE numeric(7, 3)';
    is($typed->ask("BEGIN; ALTER TABLE m $widen; ROLLBACK"), '', 'a migration is rolled back');
    is($indexes->(), $before, 'and leaves the index');

    is($typed->ask("ALTER TABLE m $widen; INSERT INTO m VALUES (1, 7, 1.005)"), '', 'more digits');
    like($other->ask(put('m/2', '{"org": 7, "v": 1.0049}')), qr/23505.*"once"/s, 'a raw value that rounds to it');
    is($other->ask(put('m/2', '{"org": 7, "v": 1.006}')), '', 'one that only the old type took for equal');

    my $require = 'ALTER org SET DEFAULT 7, ALTER org SET NOT NULL';
    is($typed->ask("ALTER TABLE m $require"), '', 'a value for absent members');
    like($other->ask(put('m/3', '{"v": 1.005}')), $unknown, 'a raw row that lacks the member');
    like($typed->ask('INSERT INTO m VALUES (4, 1, NULL), (5, 1, NULL)'), qr/23505/, 'NULLs are still equal');

    $before = $indexes->();
    is($typed->ask("ALTER TABLE m_later $widen; ALTER TABLE m_later $require"), '', 'the migrations are repeated');
    is($indexes->(), $before, 'and replace nothing');
};

done_testing;
