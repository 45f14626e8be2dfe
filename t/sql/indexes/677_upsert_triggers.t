#!/usr/bin/perl
# Shows that INSERT with ON CONFLICT fires the triggers of a Cairn table as it does those of a local
# one: the same statements run in the schemas "here" (local) and "there" (Cairn). Then runs the
# manual's recipe for foreign keys on two servers.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Pages qw(code_blocks);
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = map {
    Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'")
} 1, 2;
my ($here, $there, $near, $far) = map { $_->select->session } @servers[ 0, 0, 0, 1 ];
$_->ask("LOAD 'cairn_fdw'") for $here, $there, $near, $far;

my $columns = 'code text, n int CHECK (n < 1000), note text, twice int GENERATED ALWAYS AS (n * 2) STORED';
$here->ask("CREATE SCHEMA here; SET search_path = here; CREATE TABLE t (id int PRIMARY KEY, $columns)");
$there->ask(<<SQL);
CREATE SCHEMA there; SET search_path = there;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, $columns)
    SERVER cairn OPTIONS (prefix 't/', format 'json')
SQL

sub same {
    my ($sql, $pattern) = @_;
    my ($expected, $got) =
        map { $_->ask($sql) =~ s/^(ERROR:  \w+).*/$1/mgr =~ s/^(?!ERROR|NOTICE)[A-Z ]+:  .*\n//mgr } $here, $there;
    s/\A.*(?=ERROR:  23505)//s for $expected, $got;    # Cairn checks after the statement's triggers
    is($got, $expected, substr $sql =~ s/\s+/ /gr, 0, 100);
    like($got, $pattern, '... as intended') if $pattern;
    return;
}

# The column `note` tells a BEFORE trigger what to do.
my @triggers = map {
    my ($when, $event, $level) = @$_;
    "CREATE TRIGGER ${when}_${event}_$level $when $event ON t FOR EACH $level EXECUTE FUNCTION tell();"
} map { my $when = $_; map { ([ $when, $_, 'ROW' ], [ $when, $_, 'STATEMENT' ]) } qw(INSERT UPDATE) } qw(BEFORE AFTER);
same(<<'SQL' . "@triggers", qr/^$/);
CREATE UNIQUE INDEX t_code ON t (code);
CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    RAISE NOTICE '% % -> %, sum %', TG_NAME, OLD, NEW, (SELECT sum(n) FROM t);
    IF TG_WHEN = 'BEFORE' THEN
        CASE NEW.note
            WHEN 'skip ' || TG_OP THEN RETURN NULL;
            WHEN 'add ' || TG_OP THEN NEW.n := NEW.n + 500;
            WHEN 'move ' || TG_OP THEN NEW.id := NEW.id + 100;
            WHEN 'clash ' || TG_OP THEN NEW.code := 'b';
            WHEN 'write ' || TG_OP THEN UPDATE t SET note = 'written' WHERE id = NEW.id;
            ELSE NULL;
        END CASE;
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER of_code AFTER UPDATE OF code ON t FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER when_even BEFORE UPDATE ON t FOR EACH ROW WHEN (OLD.n % 2 = 0) EXECUTE FUNCTION tell();
SQL

my $set = 'DO UPDATE SET n = t.n + excluded.n, note = excluded.note';
my $mixed = "INSERT INTO t VALUES (1, 'a', 1), (7, 'g', 1), (2, 'b', 1), (8, 'h', 1)";

sub undone { return "BEGIN; $_[0]; TABLE t ORDER BY id; ROLLBACK" }

subtest 'all kinds of trigger' => sub {
    same("INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 2) ON CONFLICT (id) $set");
    same(undone("$mixed ON CONFLICT $_"), qr/after_insert_row/) for "(id) $set", "(code) $set RETURNING *",
        "(id) $set WHERE t.id = 2", '(id) DO UPDATE SET code = upper(t.code)', 'DO NOTHING', '(code) DO NOTHING';
    for my $note (map { ("$_ INSERT", "$_ UPDATE") } qw(skip add move clash write)) {
        same(undone("INSERT INTO t VALUES (1, 'a', 1, '$note'), (7, 'g', 1, '$note') ON CONFLICT (id) $set RETURNING *"));
    }
    same("INSERT INTO t VALUES (1, 'a', 600, 'add UPDATE') ON CONFLICT (id) $set", qr/23514/);
    same("INSERT INTO t VALUES (1, 'a', 1), (1, 'a', 1) ON CONFLICT (id) $set", qr/21000/);
    same(undone("WITH u AS ($mixed ON CONFLICT (id) $set RETURNING id) INSERT INTO t SELECT id + 20 FROM u"));
    same("PREPARE p AS $mixed ON CONFLICT (id) $set; EXECUTE p; EXECUTE p; TABLE t ORDER BY id", qr/after_update_row/);
};

subtest 'one row trigger alone, for more rows than a batch has' => sub {
    my @names = map { ("${_}_insert_row", "${_}_update_row") } qw(before after);
    same(join '', map {"ALTER TABLE t DISABLE TRIGGER $_;"} @names);
    same(join '', map {"DROP TRIGGER $_ ON t;"} @names, qw(of_code when_even));
    same(q{CREATE OR REPLACE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS
           'BEGIN RAISE NOTICE ''% % %'', TG_NAME, OLD.n, NEW.n; RETURN NEW; END'});
    for my $trigger (grep {/EACH ROW/} @triggers) {
        same(undone("$trigger INSERT INTO t (id, n) SELECT i, i FROM generate_series(1, 300) AS i ON CONFLICT (id) $set"),
            qr/_row /);
    }
};

subtest 'the recipe for foreign keys' => sub {
    my ($recipe) = grep { $_->{text} =~ /players_check/ } code_blocks('docs/reference/sql.md');
    my $options  = "format 'json', keep_fields 'true', on_invalid 'error'";
    my $tables   = <<SQL;
CREATE FOREIGN TABLE teams (id int OPTIONS (key '1'), code text, name text)
    SERVER cairn OPTIONS (prefix 'teams/', $options);
CREATE UNIQUE INDEX IF NOT EXISTS teams_code ON teams (code);
CREATE FOREIGN TABLE players (id int OPTIONS (key '1'), team text)
    SERVER cairn OPTIONS (prefix 'players/', $options);
CREATE INDEX IF NOT EXISTS players_team ON players (team);
SQL
    unlike($_->ask($tables . $recipe->{text}), qr/ERROR/, 'it runs') for $near, $far;
    my $pid = $far->ask('SELECT pg_backend_pid()') + 0;
    my $meet = sub {
        $near->ask("BEGIN; $_[0]");
        $far->send(sprintf '/* meet %d */ %s', $far->{mark} + 1, $_[1]);
        $servers[1]->select;
        my $state = wait_until('a wait or an answer', sub {
            $servers[1]->value("SELECT coalesce(wait_event_type, '') FROM pg_stat_activity WHERE pid = $pid AND query ~ 'meet $far->{mark} '")
                =~ /^(Lock|Client)$/ && $1;
        });
        $near->ask('COMMIT');
        return ($state eq 'Lock' ? '' : 'no wait: ') . $far->receive;
    };
    $near->ask("INSERT INTO teams SELECT i, 't' || i FROM generate_series(1, 200) AS i");
    like($far->ask("INSERT INTO players VALUES (1, 'none') ON CONFLICT (id) DO UPDATE SET team = 't1'"), qr/23503/, 'a child needs a parent');
    like($meet->("INSERT INTO players VALUES (1, 't99') ON CONFLICT DO NOTHING", $_), qr/23503: team t99 has/, $_)
        and $near->ask('DELETE FROM players')
        for "UPDATE teams SET code = 'new' WHERE id = 99", "UPDATE teams SET code = code || '!'", 'DELETE FROM teams WHERE id = 99',
        "INSERT INTO teams VALUES (99, 'new') ON CONFLICT (id) DO UPDATE SET code = excluded.code";
    $near->ask("INSERT INTO players VALUES (1, 't1')");
    like($meet->("UPDATE teams SET code = 'new' WHERE id = 2", "INSERT INTO players VALUES (1, 't1') ON CONFLICT (id) DO UPDATE SET team = 't2'"),
        qr/23503: team t2 does not/, 'a child waits for a change of its parent');
    like($far->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; DELETE FROM teams WHERE id = 3; ROLLBACK'), qr/0A000/, 'REPEATABLE READ is refused');
    $far->ask('BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM teams');
    $near->ask("INSERT INTO players VALUES (2, 't3')");
    like($far->ask('DELETE FROM teams WHERE id = 3; COMMIT'), qr/40001/, 'SERIALIZABLE notices a later child');

    $far->ask('DROP TRIGGER teams_check ON teams');
    is($meet->("SELECT FROM teams WHERE id = 99 FOR KEY SHARE", "UPDATE teams SET code = code || '!'"), '',
        'a bulk UPDATE waits, although it leaves its other locks to its commit');
};

done_testing;
