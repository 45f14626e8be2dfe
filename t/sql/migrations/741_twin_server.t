#!/usr/bin/perl
# A dump never makes a database a member of an owned directory, not even on a twin: a server with the
# same system identifier, whose database has the same OID. A real member stays one through a restore
# in place, the update of the extension, and a failover.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Twins;
use Test::More;

my $JOIN = "SELECT cairn_join('app')";
my ($live, $staging) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]) } 1, 2;
my ($first, $twin)   = map { Cairn::Postgres->new(endpoints => $live->endpoints) } 1, 2;

sub table_on { return "CREATE FOREIGN TABLE $_[0]_t (id int OPTIONS (key '1')) SERVER $_[0]; INSERT INTO $_[0]_t VALUES ($_[1])" }

new_shop($_) for $first, $twin;
must_in_shop($first, 'CREATE EXTENSION cairn_fdw', owning_server($live, 'app'), table_on(app => 1),
    owning_server($live, 'other', "it''s, other/"), table_on(other => 2));
my $dump = dump_shop($first);

sub restore_twin { new_shop($twin); restore_shop($twin, $dump) }

subtest 'a dump on a twin' => sub {
    my $identity = "SELECT system_identifier, oid FROM pg_control_system(), pg_database WHERE datname = 'shop'";
    is(must_in_shop($twin, $identity), must_in_shop($first, $identity), 'the servers are twins');
    restore_twin();
    like(in_shop($twin, $_), qr/$UNJOINED.*copied, restored/s, "the twin is refused: $_")
        for 'TABLE app_t', 'TRUNCATE app_t', 'ALTER TABLE app_t ADD n int', "SELECT cairn_drop('app_t')",
        "CREATE FOREIGN TABLE u (id int OPTIONS (key '1')) SERVER app", 'ALTER EXTENSION cairn_fdw UPDATE; TABLE app_t';
    is(in_shop($first, 'TABLE app_t'), 1, 'the live row remains');
};

subtest 'joining' => sub {
    my $session = shop_session($twin);
    for my $rollback ('ROLLBACK', 'ROLLBACK TO s') {
        like($session->value('BEGIN', 'SAVEPOINT s', $JOIN, 'TABLE app_t', $rollback), qr/^0\n1\z/m, 'it has an effect at once');
        like($session->value('TABLE app_t'), $UNJOINED, "until $rollback");
    }
    $session->value('ROLLBACK');
    must_in_shop($twin, 'CREATE ROLE clerk', 'GRANT SELECT ON app_t TO clerk');
    like($session->value('SET ROLE clerk', $JOIN), qr/42501/, 'it needs USAGE');
    must_in_shop($twin, 'GRANT USAGE ON FOREIGN SERVER app TO clerk');
    like($session->value($JOIN), qr/NOTICE: .*live rows of directory "app\/".*not repeat a migration.*^0\z/ms,
        'and nothing else; a new member is told about migrations');
    is($session->value($JOIN, 'TABLE app_t'), "0\n1", 'but only once');
    like(in_shop($twin, 'TABLE other_t'), $UNJOINED, 'it does not cover another foreign server');
    $session->close;
    restore_twin();
    like(in_shop($twin, 'TABLE app_t'), $UNJOINED, 'nor a later database with the same OID');
};

for my $case ([qw(app COMMIT app)], [qw(app ROLLBACK app)], [qw(other COMMIT app other)]) {
    my ($server, $end, @members) = @$case;
    restore_twin();
    my ($holder, $waiter) = map { shop_session($twin) } 1, 2;
    my $pid = $waiter->value('BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT pg_backend_pid()');
    $holder->value('BEGIN', $JOIN);
    $waiter->send("SELECT cairn_join('$server'); COMMIT");
    $twin->wait_locked($pid);
    $holder->value($end);
    like($waiter->receive, qr/^0$/m, "two sessions join app and $server at once, and the first ends with $end");
    is(in_shop($twin, "SELECT count(*) FROM ${_}_t"), 1, "$_ has joined") for @members;
    $_->close for $holder, $waiter;
}

subtest 'a former member becomes staging, and gets a new dump' => sub {
    must_in_shop($twin, "ALTER SERVER app OPTIONS (SET endpoints '${\ $staging->endpoints }')", $JOIN);
    restore_shop($twin, $dump);
    like(in_shop($twin, 'TABLE app_t'), $UNJOINED, 'the old membership does not return');
    is(in_shop($twin, 'TABLE other_t'), 2, 'the one that it has kept still counts');
};

subtest 'sql setup names the servers that keep the old endpoints' => sub {
    restore_twin();
    must_in_shop($twin, owning_server($staging, 'moved'));
    my @setup = qw(sql setup --no-preload --owns app/ dbname=shop);
    is(join('', ($live->cairn(@setup))[ 0, 2 ]), 0, 'none if the endpoints stay');
    my ($exit, undef, $err) = $staging->cairn(@setup);
    like("$exit $err", qr/^0 cairn: warning: .*server other still .*\Q${\ $live->endpoints }\E.*\n\z/, 'one if they change');
    like(in_shop($twin, $err =~ /(ALTER SERVER .*)\)/, 'TABLE other_t'), $UNJOINED, 'its statement is valid');
};

subtest 'a recreated database' => sub {
    restore_twin();
    must_in_shop($twin, $JOIN);
    my $own = dump_shop($twin);
    Cairn::Twins::must_run([qw(pg_restore --clean --create -d postgres)], input => $own);
    like(in_shop($twin, 'TABLE app_t'), $UNJOINED, 'is refused after pg_restore --create');
    must_in_shop($twin, $JOIN, 'TABLE app_t');
    restore_shop($twin, $own);
    like(in_shop($twin, 'TABLE app_t'), $UNJOINED, 'and after a restore in place of the older dump');
};

subtest 'the update from 1.6' => sub {
    new_shop($twin);
    my $claim = must_in_shop($first, "SELECT option_value FROM information_schema.foreign_server_options "
        . "WHERE foreign_server_name = 'app' AND option_name = 'joined'");
    must_in_shop($twin, "CREATE EXTENSION cairn_fdw VERSION '1.6'", owning_server($live, 'app'),
        "ALTER SERVER app OPTIONS (joined '$claim')", owning_server($live, 'unused'));
    like(in_shop($twin, "SELECT cairn_nextval('app/n', 1, 'app')"), qr/must be updated/, 'is asked for');
    must_in_shop($twin, 'ALTER EXTENSION cairn_fdw UPDATE');
    is(in_shop($twin, "SELECT cairn_nextval('app/n', 1, 'app')"), 1, 'the update keeps a member');
    like(in_shop($twin, "SELECT cairn_nextval('unused/n', 1, 'unused')"), $UNJOINED, 'and makes no new one');
};

subtest 'a member' => sub {
    my @read = map {"TABLE ${_}_t"} qw(app other namesake);
    must_in_shop($first, owning_server($staging, 'namesake', 'app/'), table_on(namesake => 3));
    is(in_shop($first, @read), "1\n2\n3", 'can join directories of the same name in two clusters');
    restore_shop($first, dump_shop($first));
    is(in_shop($first, @read), "1\n2\n3", 'stays one after pg_restore --clean');

    my $count = "SELECT 'scans', seq_scan + idx_scan FROM pg_stat_xact_sys_tables WHERE relname = 'pg_seclabel'";
    my @scans = must_in_shop($first, 'BEGIN', (@read, 'DELETE FROM app_t WHERE id = 9', $count) x 2) =~ /^scans\|(\d+)/mg;
    cmp_ok($scans[0], '>', 0, 'reads the record when it connects');
    is($scans[1], $scans[0], 'but not for further statements');

    must_in_shop($first, 'ALTER SYSTEM SET max_replication_slots = 0');
    control_server($first, 'standby');
    is(in_shop($first, 'SELECT pg_is_in_recovery()', @read), "t\n1\n2\n3", 'can read on its hot standby');
    like(in_shop($first, $JOIN), qr/25006/, 'but not join there');
    is(in_shop($first, 'SELECT pg_promote()', 'INSERT INTO app_t VALUES (4) RETURNING id'), "t\n4", 'writes after a failover');
    is(in_shop($first, owning_server($live, 'late'), table_on(late => 5), 'TABLE late_t'), 5, 'needs no replication slot to join');
};

done_testing;
