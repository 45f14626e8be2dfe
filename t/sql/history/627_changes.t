#!/usr/bin/perl
# Shows that cairn_changes can maintain a local copy of a table. Each round applies the changes and
# saves the next token in one transaction. No change is lost with two writers, a killed node, and
# rounds that are rolled back. A token that is too old raises a distinct error.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use Cairn::Seed;
use POSIX ();
use Test::More;
use Time::HiRes qw(time);

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --watch-bytes 1MiB)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
is($postgres->value(<<'SQL'), '', 'tables');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int, version bigint OPTIONS (role 'version')) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE TABLE copy (id int PRIMARY KEY, v int, version bigint);
CREATE TABLE place (token text);
INSERT INTO place SELECT token FROM cairn_changes('t');
INSERT INTO t SELECT g, 0 FROM generate_series(1, 40) g;
SQL

my $round = <<'SQL' =~ s/\n/ /gr;
WITH changes AS MATERIALIZED (SELECT * FROM cairn_changes('t', (SELECT token FROM place), '0.5s')),
    next AS (UPDATE place SET token = changes.token FROM changes WHERE kind = 'mark'),
    last AS (SELECT DISTINCT ON (data -> 'id') kind, row.* FROM changes, jsonb_populate_record(NULL::t, data) AS row WHERE kind <> 'mark'
        ORDER BY data -> 'id', changes.version DESC),
    gone AS (DELETE FROM copy USING last WHERE kind = 'delete' AND copy.id = last.id)
INSERT INTO copy SELECT id, v, version FROM last WHERE kind = 'put' ON CONFLICT (id) DO UPDATE SET v = EXCLUDED.v, version = EXCLUDED.version
SQL

subtest 'a copy that follows' => sub {
    my $stop = $cluster->folder . '/stop';
    my $parent = $$;
    my @writers = map {
        my $pid = fork // die;
        if ($pid == 0) {
            my $session = $postgres->session;
            while (!-e $stop && getppid == $parent) {
                my ($id, $other) = map { 1 + int rand 40 } 1, 2;
                $session->ask("UPDATE t SET v = v + 1 WHERE id IN ($id, $other)");
                $session->ask("DELETE FROM t WHERE id = $id");
                $session->ask("INSERT INTO t VALUES ($id, -1) ON CONFLICT DO NOTHING") if $id % 2;
            }
            $session->close;
            POSIX::_exit(0);
        }
        $pid;
    } 1, 2;
    my $session = $postgres->session;
    my $follow = sub {
        my $end = time + $_[0];
        for (my $rounds = 0; $rounds < 6 || time < $end; $rounds++) {
            $session->ask('BEGIN') if $rounds % 3 == 1;
            my $said = $session->ask($round);
            $session->ask('ROLLBACK') if $rounds % 3 == 1;
            is($said, '', 'a round') if $said ne '';
        }
    };
    $follow->(2);
    $cluster->kill9(2);
    $follow->(4);
    mkdir $stop or die "$stop: $!";
    waitpid $_, 0 for @writers;
    $cluster->start(2);
    $cluster->wait_ready;
    $session->ask($round) for 1 .. 3;
    my $rows = 'SELECT string_agg(concat_ws($$ $$, id, v, version), $$,$$ ORDER BY id) FROM';
    is($session->ask("$rows copy"), $session->ask("$rows t"), 'the copy equals the table');
    $session->close;
};

subtest 'what was committed just now' => sub {
    my $session = $postgres->session;
    my %seen;
    for (1 .. 30) {
        chomp(my $token = $session->ask("SELECT token FROM cairn_changes('t')"));
        $session->ask('UPDATE t SET v = v + 1 WHERE id BETWEEN 2 AND 9');
        $seen{ $session->ask("SELECT count(*) = (SELECT count(*) FROM t WHERE id BETWEEN 2 AND 9) FROM cairn_changes('t', '$token') WHERE kind = 'put'") }++;
    }
    is_deeply([keys %seen], ["t\n"], 'is told as a whole, in whatever partitions');
    $session->close;
};

subtest 'the inodes of hard links' => sub {
    my $token = $postgres->value("SELECT token FROM cairn_changes('kv')");
    is(($cluster->cairn('put', $_, '1'))[0], 0, "$_ is written") for '.cairn-links/0000000000000001', 'plain';
    is($postgres->value("SELECT string_agg(data ->> 'key', ' ') FROM cairn_changes('kv', '$token')"), 'plain', 'are no rows, as in a scan');
};

subtest 'too old' => sub {
    is($postgres->value("INSERT INTO kv SELECT 'other/' || g, repeat('x', 200) FROM generate_series(1, 30000) g"), '', 'much else has changed since');
    like($postgres->value($round), qr/^ERROR:  55C01: .*the change history no longer reaches back to that position.*HINT:  Call cairn_changes\(\) without a token to get a new one/s, 'an error that programs can tell from others');
    is($postgres->value(<<'SQL'), 1, 'and a new beginning');
UPDATE place SET token = (SELECT token FROM cairn_changes('t'));
UPDATE t SET v = 7 WHERE id = (SELECT min(id) FROM t);
SELECT count(*) FROM cairn_changes('t', (SELECT token FROM place), '10s') WHERE kind = 'put';
SQL
};

subtest 'no cluster' => sub {
    $postgres->value("ALTER SERVER cairn OPTIONS (timeout '500ms')");
    $cluster->kill9($_) for $cluster->nodes;
    like($postgres->value("SELECT * FROM cairn_changes('t', (SELECT token FROM place), '20s')"), qr/^ERROR:  08/, 'is an error, not silence');
};
done_testing;
