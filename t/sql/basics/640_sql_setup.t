#!/usr/bin/perl
# Shows that `cairn sql setup` makes upserts work from a session's first statement, keeps other
# preloaded libraries, can be undone, and that removing the package locks nobody out. The package's
# scripts run on the private server's copy of the library directory.
#
# CAIRN_PGBOUNCER=/usr/sbin/pgbouncer also tests upserts through a connection pool.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(free_ports run_command wait_until);
use Cairn::Postgres;
use Cairn::Short qw(sql);
use File::Copy qw(copy);
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 1, standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $upsert   = "INSERT INTO kv (key, value) VALUES ('a', '1') ON CONFLICT (key) DO UPDATE SET value = '2'";
my ($lib)    = glob "$postgres->{folder}/usr/lib/postgresql/*/lib";

sub preloaded { return sql('SHOW session_preload_libraries') }
sub own_settings { return sql('SELECT count(*) FROM pg_db_role_setting') }

sub setup {
    my ($exit, $out, $err) = $cluster->cairn('sql', 'setup', @_, '');
    return "exit $exit\n$out$err";
}

sub package_script {
    my ($script, $action) = @_;
    my ($version) = $lib =~ m{(\d+)/lib$};
    local @ENV{qw(DPKG_ROOT DPKG_MAINTSCRIPT_PACKAGE)} = ($postgres->{folder}, "postgresql-$version-cairn");
    my ($exit, undef, $err) = run_command(['sh', "debian/postgresql-cairn.$script", $action]);
    is($exit, 0, "$script $action succeeds") or diag $err;
}

like(setup('--no-preload'), qr/^exit 0/, 'setup without preloading');
like(sql($upsert), qr/42P10/, 'leaves a first upsert refused');
like(setup(), qr/^exit 0.*set to 'cairn_preload'.*--undo-preload/s, 'setup says what it sets, and how to undo it');
is(sql($upsert), '', 'now an upsert works as the first statement');
like(setup(), qr/already 'cairn_preload'/, 'a second run changes nothing');

if (my $program = $ENV{CAIRN_PGBOUNCER}) {
    my ($port) = free_ports(1);
    my $folder = $postgres->{folder};
    open my $config, '>', "$folder/pgbouncer.ini" or die "pgbouncer.ini: $!";
    print $config "[databases]\npostgres = host=$folder user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = $port\n",
        "unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 4\n", $> == 0 ? "user = postgres\n" : '';
    close $config;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) { exec $program, '-q', "$folder/pgbouncer.ini" or POSIX::_exit(127) }
    local @ENV{qw(PGHOST PGPORT)} = ('127.0.0.1', $port);
    eval { wait_until('pgbouncer', sub { sql('SELECT 1') eq '1' }) };
    my ($exit, $out, $err) = $postgres->bench($upsert =~ s/'a'/'k' || :client_id/r, qw(-c 8 -t 20));
    kill 'TERM', $pid;
    waitpid $pid, 0;
    like($out, qr{processed: 160/160}, 'all upserts through pgbouncer work') or diag $err;
}

like(setup('--undo-preload'), qr/^exit 0\n.*removed/, 'the way back');
is(own_settings(), 0, 'leaves no setting');

subtest 'other libraries stay' => sub {
    sql("ALTER SYSTEM SET session_preload_libraries = plpgsql; SELECT pg_reload_conf()");
    wait_until('the reload', sub { preloaded() eq 'plpgsql' });
    setup();
    is(preloaded(), 'plpgsql, cairn_preload', "those of the server");
    setup('--undo-preload');
    is(own_settings(), 0, "whose setting applies again afterwards");
    sql(q{ALTER DATABASE postgres SET session_preload_libraries = '$libdir/dict_snowball', cairn_fdw, plpgsql});
    setup();
    is(preloaded(), '"$libdir/dict_snowball", plpgsql, cairn_preload', 'those of the database; cairn_fdw is replaced');
    setup('--undo-preload');
    is(preloaded(), '"$libdir/dict_snowball", plpgsql', 'also on the way back');
    sql('ALTER DATABASE postgres RESET ALL');
};

subtest 'roles' => sub {
    sql('CREATE ROLE app LOGIN; ALTER SERVER cairn OWNER TO app; GRANT ALL ON kv TO app');
    {
        local $ENV{PGUSER} = 'app';
        like(setup(), qr/^exit 0.*warning: cannot set session_preload_libraries.*superuser/s, 'an ordinary role gets a warning');
        like(setup('--undo-preload'), qr/^exit 1.*permission denied/s, 'and cannot undo');
    }
    setup();
    {
        local $ENV{PGUSER} = 'app';
        is(sql($upsert), '', "an ordinary role's first upsert works");
    }
    sql('ALTER ROLE app SET session_preload_libraries = plpgsql');
    like(setup(), qr/warning: these roles have their own .*: app$/m, "a role's own setting is reported");
    sql('ALTER ROLE app RESET ALL');
};

subtest 'removing the package' => sub {
    sql('CREATE DATABASE old; ALTER DATABASE old SET session_preload_libraries = cairn_fdw');
    mkdir "$lib/cairn";
    rename "$lib/cairn_preload.so", "$lib/cairn/cairn_preload.so" or die "rename: $!";
    package_script('postinst', 'configure');
    is(sql($upsert), '', 'the installed package works');

    unlink "$lib/cairn/cairn_preload.so", "$lib/cairn_fdw.so";
    is(sql('SELECT 1'), '1', 'sessions start while dpkg removes the files');
    package_script('postrm', $_) for qw(remove purge);
    is(sql('SELECT 1'), '1', 'and afterwards');
    like(sql('SELECT * FROM kv'), qr/cairn_fdw/, 'only Cairn tables fail');
    local $ENV{PGDATABASE} = 'old';
    is(sql('SELECT 1'), '1', 'a database that preloads cairn_fdw itself stays open too');

    unlink "$lib/cairn_fdw.so";
    like(sql('SELECT 1'), qr/FATAL.*cairn_fdw/, 'without the placeholder it refuses sessions');
    like(setup('--undo-preload'), qr/^exit 0\n.*removed/, 'but the way back still reaches it');
    is(sql('SELECT 1'), '1', 'and opens it');

    local $ENV{PGDATABASE} = 'postgres';
    copy('README.md', "$lib/cairn_fdw.so") or die "copy: $!";
    is(sql('SELECT 1'), '1', 'a wrapper that cannot be linked locks nobody out');
    setup('--undo-preload');
    unlink "$lib/cairn_fdw.so", "$lib/cairn_preload.so";
    copy(($ENV{BUILD} // 'build') . '/pgext/cairn_fdw.so', "$lib/cairn_fdw.so") or die "copy: $!";
    like(setup(), qr/^exit 0.*warning: cannot set .*cairn_preload/s, 'with an extension that has no loader, setup warns');
    is(preloaded(), 'plpgsql', 'and sets nothing');
};

done_testing;
