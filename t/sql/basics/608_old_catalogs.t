#!/usr/bin/perl
# Shows that catalogs and dumps with the obsolete options `isolation` and `row_locks` still load, and
# that their tables get snapshots and the cluster's row locks. A catalog below version 1.8 asks for its
# update, and can always be updated, dumped and dropped.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(cairn must_run sql);
use Cairn::Upgrade qw(released_path);
use Test::More;

my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $endpoints = $cluster->endpoints;
my $postgres  = Cairn::Postgres->new(endpoints => $endpoints, options => "timeout '30s'");
my $SERVER    = "CREATE SERVER old FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints', timeout '30s'%s)";
my $TABLE     = "CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), n int) SERVER old OPTIONS (prefix 't/', format 'json', keep_fields 'true')";
my $OBSOLETE  = sprintf $SERVER, ", isolation 'downgrade', row_locks 'local', write_bytes_max '1GB'";

sub must { my $said = sql(@_); die $said if $said =~ /ERROR|FATAL|closed/; return $said }

# Runs the statements, and returns the options that they have warned of.
sub warned {
    my ($exit, undef, $said) = $postgres->run(join ";\n", @_);
    return $exit eq '0' ? join ' ', $said =~ /WARNING: .*option "(\w+)" is obsolete and is ignored/g : $said;
}

sub in_new_database {
    my ($name, $code) = @_;
    must("CREATE DATABASE $name");
    local $ENV{PGDATABASE} = $name;
    return $code->();
}

# With other text in `endpoints`, a server shares no local locks, like one on another machine.
sub check_safe_behavior {
    my ($name) = @_;
    cairn(qw(put t/1 {"n":1}));
    must("CREATE SERVER far FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints,$endpoints', timeout '30s')",
        'CREATE FOREIGN TABLE far (key text) SERVER far');
    my $session = $postgres->session;
    is($session->value('BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT n FROM t WHERE id = 1 FOR UPDATE'), 1,
        "$name: the table is read without a warning");
    like(sql("SELECT FROM far WHERE key = 't/1' FOR UPDATE NOWAIT"), qr/55P03/, "$name: its row is locked in the cluster");
    cairn(qw(put t/1 {"n":2}));
    is($session->value('SELECT n FROM t', 'ROLLBACK'), 1, "$name: the transaction has a snapshot");
    is($session->value('UPDATE t SET n = n + 1 RETURNING n'), 3, "$name: the table is written");
    $session->close;
}

subtest 'the obsolete options' => sub {
    is(warned($OBSOLETE, $TABLE), 'isolation row_locks', 'CREATE SERVER warns');
    check_safe_behavior('a new server');
    is(warned("ALTER SERVER old OPTIONS (SET isolation 'strict', SET row_locks 'cluster')"), '', 'their defaults get no warning');
    is(warned("ALTER SERVER old OPTIONS (SET row_locks 'local')"), 'row_locks', 'ALTER SERVER warns');
    is(warned("ALTER SERVER old OPTIONS (DROP isolation, DROP row_locks)"), '', 'they can be dropped');
    is(warned(sprintf($SERVER, ", owns 'shop/', row_locks 'local'") =~ s/SERVER old/SERVER owning/r), 'row_locks',
        'a server that owns a directory ignores them too');
    unlike(sql("ALTER SERVER old OPTIONS (ADD row_lock 'local')"), qr/row_locks|isolation/, 'no hint offers them');
    like(sql("ALTER FOREIGN TABLE t OPTIONS (ADD isolation 'strict')"), qr/HV00D/, 'a table does not take them');
};

subtest 'the previous release' => sub {
    plan skip_all => 'it is not built, because the git history is missing' if !-e released_path('pgext/cairn_fdw.so');
    $postgres->install(released_path());
    my $dump = in_new_database(kept => sub {
        is(warned('CREATE EXTENSION cairn_fdw', $OBSOLETE, $TABLE), '', 'creates a server with these options');
        return must_run(['pg_dump']);
    });
    $postgres->install($ENV{BUILD} // 'build');
    in_new_database(restored => sub {
        is(warned($dump), 'isolation row_locks', 'its dump loads');
        check_safe_behavior('the dump');
    });
    local $ENV{PGDATABASE} = 'kept';
    check_safe_behavior('its catalog');
    is(sql('ALTER EXTENSION cairn_fdw UPDATE', 'SELECT n FROM t'), 3, 'which can be updated');
};

# The event triggers are off meanwhile, because they would ask for the update.
sub create_old {
    my ($version) = @_;
    my $set = sub {
        return "SELECT format('ALTER EVENT TRIGGER %I $_[0]', evtname) FROM pg_event_trigger \\gexec\n";
    };
    my ($exit, undef, $said) = $postgres->run("CREATE EXTENSION cairn_fdw VERSION '$version'; " . sprintf($SERVER, '') . ";\n"
        . $set->('DISABLE') . "$TABLE;\n" . $set->('ENABLE ALWAYS'));
    die $said if $exit ne '0';
}

for my $version (map {"1.$_"} 0 .. 7) {
    subtest "a catalog of version $version" => sub {
        in_new_database('v' . $version =~ tr/./_/r, sub {
            my $asks = qr/55000: extension "cairn_fdw" must be updated.*is \Q$version\E.*HINT: +Run ALTER EXTENSION cairn_fdw UPDATE/s;
            cairn(qw(put t/1 {"n":7}));
            create_old($version);
            like(sql($_), $asks, "$_ asks for the update") for 'TABLE t', 'INSERT INTO t VALUES (2, 2)';
            like(must_run(['pg_dump']), qr/CREATE FOREIGN TABLE public\.t/, 'pg_dump works');
            like(must_run([qw(pg_dump --include-foreign-data old)]), qr/^1\t7$/m, 'also with rows');
            unlike(sql("LOAD 'cairn_fdw'", 'BEGIN', "DROP $_ CASCADE", 'ROLLBACK'), qr/ERROR/, "DROP $_ works")
                for 'FOREIGN TABLE t', 'SERVER old', 'EXTENSION cairn_fdw';
            my $session = $postgres->session;
            like($session->ask('TABLE t'), $asks, 'a session is refused');
            is(sql('ALTER EXTENSION cairn_fdw UPDATE', 'TABLE t'), '1|7', 'the update works');
            is($session->value('TABLE t'), '1|7', 'and admits that session');
            is($session->value('ALTER TABLE t ADD b int DEFAULT 2', 'TABLE t'), '1|7|2', 'and ALTER TABLE');
            $session->close;
        });
    };
}

done_testing;
