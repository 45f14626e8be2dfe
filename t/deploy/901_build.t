#!/usr/bin/perl
# Shows how the build behaves for a new user: it uses all cores unless told otherwise, prints progress
# and errors but not every step, installs missing packages, and installs the node where the mount or
# the extension cannot be built. Small stand-ins take the place of the sources, apt and sudo.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Pages qw(read_page);

my $build = abs_path($ENV{BUILD} // 'build');
my $dir   = tempdir('/tmp/cairn-build-XXXXXX', CLEANUP => 1);
delete @ENV{qw(BUILD MAKEFLAGS MFLAGS MAKELEVEL V)};

sub write_file {
    my ($name, $text) = @_;
    make_path("$dir/$name" =~ s{/[^/]*$}{}r);
    open my $file, '>', "$dir/$name" or die "$name: $!";
    print $file $text;
    chmod 0755, $file;
    close $file or die "$name: $!";
    return "$dir/$name";
}

sub make { return run_command([ qw(make --no-print-directory), @_ ], timeout => 240) }

subtest 'cores and progress' => sub {
    my $script = abs_path('mk/build.sh');
    write_file('bin/nproc', "#!/bin/sh\necho 7\n");
    write_file('sample/Makefile', <<~"END");
        .PHONY: many broken
        outer:
        \t\@$script building \$(MAKE) \$(GOAL)
        jobs:
        \t\@echo 'jobs \$(filter -j%,\$(MAKEFLAGS))'
        many: \$(shell seq -f %g.o 300)
        %.o:
        \t\@echo "  CC      \$@"
        broken: 1.o
        \t\@echo 'x.c:1: error: a message' >&2; exit 1
        END
    local $ENV{PATH} = "$dir/bin:$ENV{PATH}";
    my $run = sub { my ($exit, $out, $err) = make('-C', "$dir/sample", @_); return ($exit, "$out$err") };
    like(($run->('GOAL=jobs'))[1], qr/^jobs -j7$/m, 'all cores by default');
    like(($run->("-j$_", 'GOAL=jobs'))[1], qr/^jobs -j$_$/m, "-j$_ is obeyed") for 1, 3;
    like(($run->('GOAL=jobs', 'OTHER=a -j1'))[1], qr/^jobs -j7/m, "a variable's value is no option");

    my ($exit, $text) = $run->('GOAL=many');
    is($exit, 0, 'a build succeeds');
    like($text, qr/^building: 150 of 300 files\n(?s:.*)^building: 300 files in \d+ s$/m, 'it shows progress');
    cmp_ok($text =~ tr/\n//, '<=', 12, 'in a few lines');
    is(scalar(() = ($run->('GOAL=many', 'V=1'))[1] =~ /^  CC/mg), 300, 'V=1 prints every step');
    is(($run->('-s', 'GOAL=many'))[1], '', '-s prints none');
    ($exit, $text) = $run->('GOAL=broken');
    isnt($exit, 0, 'a failed step fails the build');
    like($text, qr/^x\.c:1: error: a message$/m, 'and its message is shown');
    unlike($text, qr/files in/, 'but no summary');
};

subtest 'missing packages, for an ordinary user without a terminal' => sub {
    write_file('apt/id',         "#!/bin/sh\necho 1000\n");
    write_file('apt/dpkg-query', "#!/bin/sh\n[ \"\$4\" = libcmocka-dev ] || echo installed\n");
    write_file('apt/apt-get',    "#!/bin/sh\necho \"\$AS apt-get \$*\" >>$dir/calls\n");
    write_file('apt/apt-cache',  "#!/bin/sh\n");
    local $ENV{PATH} = "$dir/apt:$ENV{PATH}";
    my $deps = sub { run_command([ 'sh', '-c', "mk/deps.sh @_ </dev/null" ]) };

    write_file('apt/sudo', "#!/bin/sh\nexit 1\n");
    is(($deps->())[0], 0, 'the tour needs no test library');
    my ($exit, $out) = $deps->('check');
    is($exit, 2, 'if sudo wants a password, the tests are refused');
    like($out, qr/apt-get install .* libcmocka-dev$/m, 'with the command to run');
    ok(!-e "$dir/calls", 'and nothing is installed');

    write_file('partial/dpkg-query', "#!/bin/sh\ncase \$4 in postgresql* | *fuse*) ;; *) echo installed ;; esac\n");
    my @run = ('sh', '-c', "PATH=$dir/partial:\$PATH make run MAKE=true BUILD=$dir/unbuilt \"\$@\" </dev/null", 'sh');
    ($exit, $out) = run_command(\@run);
    like("$exit $out", qr/\A0 .*apt-get install .*libfuse3-dev .*postgresql/s, 'make run goes on without libfuse and PostgreSQL');
    is((run_command([ @run, 'CC=false' ]))[0], 2, 'but not without a compiler');

    write_file('apt/sudo', "#!/bin/sh\n[ \"\$1\" != -n ] || shift\nAS=root exec \"\$@\"\n");
    is(($deps->('check'))[0], 0, 'otherwise sudo is used');
    like(read_page("$dir/calls"), qr/^root apt-get install .* libcmocka-dev$/m, 'to install the package');

    write_file('apt/dpkg-query', "#!/bin/sh\ncase \$4 in *http-*dev) ;; *) echo installed ;; esac\n");
    for my $case ([ '', 'libhttp-parser-dev' ], [ 'echo Package', 'libllhttp-dev' ]) {
        write_file('apt/apt-cache', "#!/bin/sh\n$case->[0]\n");
        $deps->();
        like(read_page("$dir/calls"), qr/recommends $case->[1]\n\z/, "of the HTTP parsers, only $case->[1] is installed");
    }
    write_file('apt/dpkg-query', "#!/bin/sh\n[ \"\$4\" = libhttp-parser-dev ] || echo installed\n");
    is(($deps->())[1], '', 'and llhttp is enough');

    # PostgreSQL's version becomes known with the first installation.
    unlink "$dir/calls";
    local $ENV{PG_CONFIG} = write_file('apt/pg_config', "#!/bin/sh\n[ -e $dir/calls ] && echo /usr/lib/postgresql/77/bin\n");
    write_file('apt/dpkg-query', "#!/bin/sh\ncase \$4 in postgresql | *pgaudit) ;; *) echo installed ;; esac\n");
    write_file('apt/sudo', "#!/bin/sh\ncase \$1 in env) exec \"\$@\" ;; tee) cat ;; esac\n");
    is(($deps->('gate'))[0], 0, 'the gate starts without PostgreSQL');
    like(read_page("$dir/calls"), qr/ postgresql\n.* postgresql-77-pgaudit\n\z/s, 'and gets the pgaudit of the one that it installs');
};

subtest 'make check builds no release from the history' => sub {
    my ($exit, $steps, $err) = make('--dry-run', "BUILD=$dir/empty", 'check');
    is($exit, 0, 'a dry run succeeds in an unbuilt tree') or diag $err;
    like($steps, qr{LINK +\Q$dir\E/empty/t/sim\b}, 'the steps are listed');
    unlike($steps, qr/git archive/, 'none needs the history');
};

subtest 'a release builds with the packages of the tour' => sub {
    my (undef, $source) = run_command([ qw(sed), 's|<valgrind/|<absent/|', 'bench/hotpath.c' ]);
    my ($exit, undef, $err) = run_command(
        [ qw(cc -fsyntax-only -Wall -Werror -D_GNU_SOURCE -Isrc -It), "-I$build", write_file('hotpath.c', $source) ]);
    is($exit, 0, "the program that records the profile needs no header of valgrind") or diag $err;
};

subtest 'mistakes' => sub {
    make_path("$dir/with space");
    my ($exit, undef, $err) = make('-C', "$dir/with space", '-f', abs_path('Makefile'));
    like("$exit $err", qr/\A2 .*does not support spaces in paths.*\n\z/, 'a path with a space is refused at once');
    is_deeply([ (make('stop', "TOUR_DIR=$dir/none"))[0, 1] ], [ 0, "nothing is running\n" ], 'make stop before make run');
};

# A system like Ubuntu 22.04. The objects of the build under test are reused, except those that
# depend on PostgreSQL.
subtest 'libfuse is too old, and PostgreSQL and Python are absent' => sub {
    write_file('pc/fuse3.pc', "Name: fuse3\nDescription: fuse3\nVersion: 3.10.5\n");
    local $ENV{PKG_CONFIG_PATH} = "$dir/pc";
    make_path("$dir/old");
    is(system('cp', '-a', (map {"$build/$_"} qw(embedded obj proto)), "$dir/old"), 0, 'objects are copied');
    unlink glob "$dir/old/obj/src/tools/sql/* $dir/old/obj/src/tools/dev/dev_pg.*";
    my @old = ("BUILD=$dir/old", 'PG_CONFIG=/nonexistent/pg_config', 'PYTHON=/nonexistent/python3');

    my ($exit, $out, $err) = make(@old);
    is($exit, 0, 'make succeeds') or diag $out, $err;
    ($exit, $out, $err) = make(@old, qw(--old-file=release install), "FROM=$dir/old", "DESTDIR=$dir/root");
    is($exit, 0, 'make install succeeds') or diag $out, $err;
    like($err, qr/^left out the mount: it needs libfuse 3\.14 or later \(found 3\.10\.5\)$/m, 'it names the mount');
    like($err, qr/^left out the PostgreSQL extension: it needs .*PostgreSQL 15 to 19/m, 'and the extension');
    like($err, qr/^left out the Python package: it needs Python 3\.11$/m, 'and Python');
    is_deeply([ sort map { s{^\Q$dir\E/root/usr/local/}{}r } split /\n/, `find $dir/root ! -type d | grep -Ev '/(etc|libexec|systemd|sysusers.d)/'` ],
        [ qw(bin/cairn bin/cairnd include/cairn.h lib/libcairn.a lib/libcairn.so.1 lib/pkgconfig/cairn.pc
             share/bash-completion/completions/cairn share/fish/vendor_completions.d/cairn.fish
             share/man/man1/cairn.1 share/man/man8/cairnd.8 share/zsh/site-functions/_cairn) ],
        'and installs the rest');
    ok(-f "$dir/root/usr/local/lib/systemd/system/cairnd.service", 'with the services');

    my $cairn = "$dir/root/usr/local/bin/cairn";
    ($exit, undef, $err) = run_command([ $cairn, qw(sql setup), "host=$dir" ]);
    isnt($exit, 0, 'sql setup fails without a server');
    like($err, qr{\Q$dir\E/\.s\.PGSQL}, 'but it has used libpq');

    for ([ '--mount', qr/cairn-fuse is not installed/ ], [ '--pg', qr/built without its extension/ ]) {
        my ($option, $reason) = @$_;
        ($exit, $out, $err) = run_command([ $cairn, qw(dev up --dir), "$dir/dev", $option ], timeout => 60);
        like("$exit $out$err", qr/^[1-9] (?:ports from \d+ are taken.*\n)?cairn: [^\n]*$reason/, "dev up $option is refused before it starts a node");
        run_command([ $cairn, qw(dev destroy --dir), "$dir/dev" ], timeout => 60);
    }

    ($exit, undef, $err) = make(@old, 'every-part');
    isnt($exit, 0, 'the tests are refused');
    like($err, qr/^cannot build the mount: .*^cannot build the PostgreSQL extension/ms, 'with the reasons');

    write_file('pg14/pg_config.h', qq(#define PG_MAJORVERSION "14"\n));
    local $ENV{PG_CONFIG} = write_file('pg14/pg_config', "#!/bin/sh\necho $dir/pg14\n");
    like((run_command([qw(mk/missing.sh extension)]))[1], qr/15 to 19 \(found 14;/, 'PostgreSQL 14 is too old');
};

subtest 'the manual names the oldest version of each library' => sub {
    my %oldest = read_page('mk/missing.sh') =~ /\bneed_library \S+ (\S+) ([\d.]+)/g;
    cmp_ok(scalar keys %oldest, '>=', 8, 'the versions are found');
    my $page = read_page('docs/reference/cluster.md');
    like($page, qr/^\| \Q$_\E \| \Q$oldest{$_}\E \|/m, "$_ $oldest{$_}") for sort keys %oldest;
};

done_testing;
