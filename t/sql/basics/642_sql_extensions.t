#!/usr/bin/perl
# Shows that the wrapper works beside other parts of PostgreSQL. pg_stat_statements, auto_explain and
# pgaudit report an autocommit write once and correctly, whether they are loaded before or after it.
# A logical replication worker can upsert if the wrapper is in shared_preload_libraries.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Postgres;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
$cluster->wait_ready;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $has_pgaudit = -e (`pg_config --pkglibdir` =~ s/\n//r) . '/pgaudit.so';
my @others = ('pg_stat_statements', 'auto_explain', $has_pgaudit ? 'pgaudit' : ());

sub restart_with {
    my $list = join ', ', @_;
    is($postgres->value("ALTER SYSTEM SET shared_preload_libraries = $list"), '', "preload $list");
    for my $command (qw(stop start)) {
        my ($exit, undef, $err) =
            run_command([ 't/lib/private-pg', $postgres->{folder}, $command, ($ENV{BUILD} // 'build') . '/pgext' ], timeout => 120);
        die "cannot $command PostgreSQL: $err" if $exit ne '0';
    }
}

is($postgres->value(<<'SQL'), '', 'a table of five rows');
CREATE EXTENSION pg_stat_statements;
CREATE FOREIGN TABLE c (id int OPTIONS (key '1'), u text) SERVER cairn OPTIONS (prefix 'c/', format 'json');
INSERT INTO c SELECT generate_series(1, 5);
ALTER SYSTEM SET wal_level = logical;
SQL

# The volatile function makes the wrapper run the statement in an executor of its own.
my $update = 'UPDATE c SET u = pg_sleep(0.04)::text';
for my $order ([ @others, 'cairn_preload' ], [ 'cairn_preload', @others ], [ $others[0], 'cairn_preload', @others[ 1 .. $#others ] ]) {
    restart_with(@$order);
    my (undef, $out, $log) = $postgres->run(<<"SQL");
DO 'BEGIN PERFORM pg_stat_statements_reset(); END';
SET auto_explain.log_min_duration = 200; SET auto_explain.log_analyze = on; SET auto_explain.log_level = notice;
SET pgaudit.log = write; SET pgaudit.log_rows = on; SET pgaudit.log_client = on; SET pgaudit.log_level = notice;
$update;
SELECT calls, rows, total_exec_time >= 200 FROM pg_stat_statements WHERE query LIKE 'UPDATE c%';
SQL
    is($out, "1|5|t\n", 'pg_stat_statements has one call with its rows and time') or diag $log;
    is(scalar(() = $log =~ /Query Text: \Q$update\E/g), 1, 'auto_explain logs the slow statement once');
    like($log, qr/Foreign Scan on c .*actual time=\S+ rows=5\b/, 'with the rows that it read');
    unlike($log, qr/(Keys Read|Round Trips|Buffered Keys): 0/, 'and without counters that did not see it run');
  SKIP: {
        skip 'pgaudit is not installed', 2 unless $has_pgaudit;
        is(join(' ', $log =~ /AUDIT: SESSION,\d+,\d+,WRITE,UPDATE,.*,(\d+)$/mg), '5', 'pgaudit logs it once, with its rows');
        (undef, undef, $log) = $postgres->run(<<'SQL');
SET pgaudit.log_client = on; SET pgaudit.log_level = notice; SET pgaudit.log = ddl;
CREATE INDEX i ON c (u); DROP INDEX i;
SET pgaudit.log = none; CREATE EXTENSION pgaudit; SET pgaudit.log = ddl;
CREATE INDEX i ON c (u); DROP INDEX i;
SET pgaudit.log = none; DROP EXTENSION pgaudit;
SQL
        is(join(', ', $log =~ /(?:AUDIT: SESSION,\d+,\d+,DDL,|ERROR: )([^,\n]+)/g), join(', ', ('CREATE INDEX, DROP INDEX') x 2),
            'and index DDL, without and with its event triggers');
    }
}

SKIP: {
    skip 'pgaudit is not installed', 1 unless $has_pgaudit;
    my (undef, undef, $log) = $postgres->run(<<'SQL');
CREATE TABLE journal (id int);
CREATE FUNCTION note(id int) RETURNS text LANGUAGE plpgsql AS 'BEGIN INSERT INTO journal VALUES (id); RETURN id; END';
SET pgaudit.log = write; SET pgaudit.log_client = on; SET pgaudit.log_level = notice;
UPDATE c SET u = note(id) WHERE id = 1;
SQL
    is(join(' ', $log =~ /AUDIT: SESSION,\d+,\d+,WRITE,(\w+),/g), 'UPDATE INSERT', 'what the statement calls is audited too');
}

is($postgres->value(<<"SQL"), "made", 'a subscription whose trigger upserts into a Cairn table');
SET client_min_messages = warning;
CREATE TABLE source (id int PRIMARY KEY, u text);
CREATE FUNCTION mirror() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
    INSERT INTO public.c VALUES (NEW.id, NEW.u) ON CONFLICT (id) DO UPDATE SET u = excluded.u; RETURN NEW; END';
CREATE TRIGGER mirror AFTER INSERT ON source FOR EACH ROW EXECUTE FUNCTION mirror();
ALTER TABLE source ENABLE ALWAYS TRIGGER mirror;
CREATE DATABASE origin;
\\connect origin
CREATE TABLE source (id int PRIMARY KEY, u text);
CREATE PUBLICATION everything FOR TABLE source;
SELECT 'made' FROM pg_create_logical_replication_slot('mirror', 'pgoutput');
INSERT INTO source VALUES (1, 'replicated');
\\connect postgres
CREATE SUBSCRIPTION mirror CONNECTION 'host=$postgres->{folder} dbname=origin user=postgres'
    PUBLICATION everything WITH (create_slot = false, copy_data = false);
SQL
wait_until('the replicated row', sub { $postgres->value('SELECT count(*) FROM source') eq '1' }, 60);
is($postgres->value('SELECT u FROM c WHERE id = 1'), 'replicated', 'the worker has upserted it');

done_testing;
