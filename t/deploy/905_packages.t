#!/usr/bin/perl
# Checks the Debian packages of the build under test: their contents, that their programs run, and
# that C programs build against their library. Also runs `make install` into a scratch directory.
# If systemd is installed, it loads the units, without running them.
# t/deploy/906_three_machines.t and `make deb-check` install the packages.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP;
use Cairn::Cluster qw(run_command);
use Cairn::Packages;

my $build = $ENV{BUILD} // 'build';

sub text { my ($path) = @_; open my $in, '<', $path or die "$path: $!"; local $/; return <$in> }

# --- What needs no packages
my ($version) = text('src/base/version.h') =~ /CAIRN_VERSION "(.*)"/;
my $meta = decode_json(text('META.json'));
is($meta->{version}, $version, "META.json has the project's version");
like(text('debian/changelog'), qr/\Acairn \(\Q$version\E\)/, 'and so has debian/changelog');
my ($extension) = text('pgext/cairn_fdw.control') =~ /default_version = '(.*)'/;
is($meta->{provides}{cairn_fdw}{version}, "$extension.0", "and the extension's");
ok(-f $meta->{provides}{cairn_fdw}{$_}, "its $_ is there") for qw(file docfile);

my %declared = map { $_ => 1 } text('src/client/cairn.h') =~ /^[a-z][^;{}]*?\b(cairn_\w+)\([^;]*;/mg;
delete $declared{$_} for text('src/client/cairn.h') =~ /^typedef[^;]*\(\*(cairn_\w+)\)/mg;
my %shown = map { $_ => 1 } text('src/client/cairn.map') =~ /^\s+(cairn_\w+);/mg;
is(join(' ', grep { !$shown{$_} } sort keys %declared), '', 'src/client/cairn.map names every function of cairn.h');
is(join(' ', grep { !$declared{$_} } sort keys %shown), '', 'and no other');

# --- `make install` and `make deb`, with the build under test in place of the optimized one
my $dir  = tempdir('/tmp/cairn-deb-XXXXXX', CLEANUP => 1);
my @make = ('env', (map { ('-u', $_) } qw(BUILD MAKEFLAGS MFLAGS MAKELEVEL)), qw(make --no-print-directory));
my ($exit, $out, $err) = run_command([@make, '--old-file=release', 'install', "DESTDIR=$dir/installed", "FROM=$build"]);
is($exit, 0, 'make install succeeds') or diag $out, $err;
for my $program (qw(cairnd cairn cairn-fuse)) {
    like((run_command(["$dir/installed/usr/local/bin/$program", '--version']))[1], qr/\b\Q$version\E\b/, "it installs $program");
}
like((run_command([@make, '--dry-run', 'deb', 'MAKE=:']))[1], qr{\Amk/deps\.sh deb\n(?s:.*) CAIRN_BUILT= dpkg-buildpackage },
    'make deb installs its tools, and has debian/rules compile');

if (my $why = Cairn::Packages::unavailable()) {
    SKIP: { skip $why, 1 }
    done_testing;
    exit;
}

# --- The packages
my $packages = Cairn::Packages::directory();

my ($major) = (run_command([$ENV{PG_CONFIG} // 'pg_config', '--version']))[1] =~ /(\d+)/;
my %holds = (
    'cairn-server' => [qw(/usr/bin/cairnd /lib/systemd/system/cairnd.service /lib/systemd/system/cairnd@.service /usr/share/man/man8/cairnd.8.gz
        /usr/libexec/cairn-await-mounts)],
    'cairn-client' => [qw(/usr/bin/cairn /usr/share/man/man1/cairn.1.gz /usr/share/bash-completion/completions/cairn
        /usr/share/zsh/vendor-completions/_cairn /usr/share/fish/vendor_completions.d/cairn.fish
        /usr/libexec/cairn-offsite /lib/systemd/system/cairn-offsite.service
        /lib/systemd/system/cairn-backup.service /lib/systemd/system/cairn-standby.service /etc/cairn/backup.env /etc/cairn/standby.env)],
    'cairn-fuse'   => [qw(/usr/bin/cairn-fuse /sbin/mount.cairn /usr/share/man/man8/mount.cairn.8.gz
        /usr/libexec/cairn-end-jobs /lib/systemd/system/cron.service.d/cairn-jobs.conf
        /sbin/umount.fuse.cairn /usr/share/man/man8/umount.fuse.cairn.8.gz)],
    "postgresql-$major-cairn" => ["/usr/lib/postgresql/$major/lib/cairn_fdw.so", "/usr/lib/postgresql/$major/lib/cairn/cairn_preload.so",
        "/usr/share/postgresql/$major/extension/cairn_fdw.control"],
    'libcairn1'    => [],
    'libcairn-dev' => [qw(/usr/include/cairn.h)],
    'python3-cairn' => [qw(/usr/lib/python3/dist-packages/cairn/py.typed)],
);
my $root = "$dir/root";
for my $package (sort keys %holds) {
    my ($file) = glob "$packages/${package}_*.deb";
    ok($file, "$package is there") or next;
    is((run_command(['dpkg-deb', '-f', $file, 'Version']))[1], "$version\n", "$package has the project's version");
    is((run_command(['dpkg-deb', '-x', $file, $root]))[0], 0, 'it can be unpacked');
    # Debian 13 has /lib and /sbin under /usr.
    my @missing = grep { !lstat "$root$_" && !lstat "$root/usr$_" } @{ $holds{$package} };
    is("@missing", '', 'and holds what it should');
}
is(scalar(() = glob "$packages/postgresql-*.deb"), 1, 'there is no package for another PostgreSQL');
for my $unit (qw(cairnd cairnd@)) {
    like(text("deploy/host/$unit.service"), qr/^DefaultDependencies=no$/m, "booting does not wait for $unit");
}
like((run_command(['dpkg-deb', '-f', glob("$packages/cairn-server_*.deb"), 'Depends']))[1], qr/\bprocps\b/, 'the units have their /bin/kill');
my $depends = (run_command(['dpkg-deb', '-f', glob("$packages/cairn-client_*.deb"), 'Depends']))[1];
unlike($depends, qr/libpq/, 'the command line does without libpq');
my $postinst = (run_command(['dpkg-deb', '-I', glob("$packages/cairn-client_*.deb"), 'postinst']))[1];
like($postinst, qr/adduser .* cairn-backup$/ms, "its services have their own user");
unlike($postinst, qr/was-enabled defaults to true|deb-systemd-invoke start|_dh_action=(re)?start/, 'and an installation neither enables nor starts them');
my $adding = text('debian/cairn-server.postinst') . $postinst;
is_deeply([ map { [ (/--home (\S+).*--gecos '(.*)' (\S+)/s)[ 2, 1, 0 ] ] } $adding =~ /adduser ((?:.*\\\n)*.*)/g ],
    [ map { [/(\S+) +- "(.*)" +(\S+)/] } text('deploy/host/sysusers.conf') =~ /^u (.*)/mg ],
    'the packages and make install create the same users');
my @pages = (qw(README.md CHANGELOG.md docs/images/architecture.svg docs/images/figures.svg), split /\n/, `find docs -type f`);
for my $package (qw(cairn-server cairn-client cairn-fuse), "postgresql-$major-cairn") {
    is(join(' ', grep { !-f "$root/usr/share/doc/$package/$_" } @pages), '', "$package has the manual, uncompressed and as a tree");
}
my @named = map { text($_) =~ m{(/usr/share/doc/\S+\.md)}g } grep { -f } glob 'debian/conf/* debian/*.postinst deploy/host/*';
is(join(' ', grep { !-f "$root$_" } @named), '', 'the pages that the configuration files and units name are installed');
for my $page (qw(man1/cairn.1 man1/cairn-fuse.1 man8/cairnd.8)) {
    my ($index, $directory) = `zcat $root/usr/share/man/$page.gz` =~ tr/\\//dr =~ m{^\.I (docs/\S+).*^\.IR (/usr/share/doc/\S+)}ms;
    ok($index && -f "$root$directory/$index", "$page leads to the installed manual");
}

# --- needrestart evaluates its configuration as Perl, and matches each service against the patterns.
{
    our %nrconf;
    do "$root/etc/needrestart/conf.d/cairn-server.conf";
    my @spared = grep { my $unit = $_; grep { $unit =~ $_ && !$nrconf{override_rc}{$_} } keys %{ $nrconf{override_rc} } }
        qw(cairnd.service cairnd@n1.service cairnd-exporter.service cron.service);
    is("@spared", 'cairnd.service cairnd@n1.service', 'needrestart leaves the nodes alone');
}

# --- What systemd makes of the units and of fstab

# Returns systemd's description of each unit that a boot loads, by name, and its complaints.
sub load_units {
    my ($fstab) = @_;
    my $units = "$dir/units";
    mkdir $_ for $units, "$units/multi-user.target.wants";
    open my $file, '>', "$dir/fstab" or die;
    print $file $fstab;
    close $file;
    my ($generator) = glob "$root/usr/lib/systemd/system-generators/*";
    my ($exit, $out, $err) = run_command([qw(sh -ec), <<'SH', 'sh', $root, $units, $generator, "$dir/fstab"]);
find "$1" -name 'cairn*.service' -exec cp {} "$2" ';'
ln -s ../cairn-backup.service ../cairn-offsite.service ../cairn-standby.service "$2/multi-user.target.wants"
ln -s ../cairnd.service "$2/multi-user.target.wants/cairnd.service"
ln -s ../cairnd@.service "$2/multi-user.target.wants/cairnd@n1.service"
export SYSTEMD_FSTAB=$4
/lib/systemd/system-generators/systemd-fstab-generator "$2" "$2" "$2"
touch "$1/etc/cairn/n1.conf"
sed "s|/etc/cairn|$1&|" "$3" | sh -s "$2"
chmod -R a+rX "$2" && chmod a+x "$2/.."
[ "$(id -u)" = 0 ] && as_user='setpriv --reuid 65534 --regid 65534 --clear-groups'
SYSTEMD_UNIT_PATH=$2: ${as_user:-} /lib/systemd/systemd --test --system --no-pager --unit=multi-user.target
SH
    die "cannot load the units ($exit): $err" if $exit ne '0';
    ok(-x $generator, 'the generator is executable');
    my (undef, %units) = split /^\s*(?:->|→) Unit (\S+):\n/m, $out;
    return (\%units, $err);
}

SKIP: {
    skip 'systemd is not installed (mk/deps.sh lint)', 1 if system('command -v systemd-analyze >/dev/null') != 0;
    my $documented   = ':/app /mnt/app cairn hard,allow_other,_netdev,nofail,x-systemd.mount-timeout=infinity 0 0';    # by 0.5.0
    my $ordering     = 'x-systemd.after=cairnd.service';
    my $ordered      = $documented =~ s{/mnt/app (cairn \S+)}{/mnt/users $1,$ordering}r;
    my ($units, $complaints) = load_units("$documented\n$ordered\n" . <<'FSTAB');
n1:7400/a /mnt/with\040space cairn _netdev,nofail 0 0
/opt/cairn-fuse#n1:7400/a /mnt/uninstalled fuse nofail 0 0
n1:7400/a /mnt/required cairn _netdev 0 0
n1:/a /mnt/nfs nfs nofail 0 0
FSTAB
    my $nodes_before = sub { join ' ', sort +($units->{ $_[0] } // die "no unit $_[0]") =~ /^\s*After: (cairnd\S*)/mg };
    is($nodes_before->($_), 'cairnd.service cairnd@n1.service', "$_ is unmounted before the nodes stop")
        for 'mnt-app.mount', 'mnt-users.mount', 'mnt-with\x20space.mount', 'mnt-uninstalled.mount';
    is($nodes_before->($_), '', "$_ does not wait for a node") for qw(mnt-required.mount mnt-nfs.mount multi-user.target);
    like(text("$dir/units/mnt-users.mount"), qr/^After=.*\bcairnd\.service/m, "with the manual's option, its line needs no generator");
    like(text("$dir/units/mnt-app.mount"), qr/^TimeoutSec=infinity$/m, 'mounting waits for the cluster without a limit');
    unlike($complaints, qr/cairn|cycle/, 'systemd has no complaint');
    like(text("$dir/units/$_.service"), qr/^StartLimitIntervalSec=0\n(?s:.*)^\[Service\]/m, "systemd never gives up on $_") for qw(cairnd cairnd@ cairn-backup cairn-offsite cairn-standby);
    like($units->{"cairn-$_.service"}, qr/^\s*EnvironmentFile: \/etc\/cairn\/$_\.env$/m, "cairn-$_ loads") for qw(backup standby);
}

# --- What is in them runs
for my $program (qw(cairnd cairn cairn-fuse)) {
    like((run_command(["$root/usr/bin/$program", '--version']))[1], qr/\b\Q$version\E\b/, "$program runs");
}
($exit, $out, $err) = run_command(["$root/usr/bin/cairnd", '--config', "$root/usr/share/doc/cairn-server/examples/n1.conf", '--data', "$dir/data", '--check-config']);
is($exit, 0, 'an example configuration is right') or diag $err;
like($out, qr/^listen = 127\.0\.0\.1:/m, 'and listens on loopback');
for my $page (glob "$root/usr/share/man/man*/*.gz") {
    next if -l $page;
    my $text = (run_command(['gzip', '-dc', $page]))[1];
    like($text, qr/^\.SH NAME\n\S+ /m, "$page is a manual page");
    unlike($text, qr/^@/m, 'with all its tables');
}

my ($library) = glob "$root/usr/lib/*/libcairn.so.1";
my ($folder)  = $library =~ m{(.*)/};
open my $program, '>', "$dir/use.c" or die;
print $program qq{#include <cairn.h>\n#include <stdio.h>\nint main(void) { struct cairn *c; return cairn_open(NULL, &c, NULL) || !(puts(cairn_error(CAIRN_NOT_FOUND)->name), cairn_close(c), 1); }\n};
close $program;
for my $how (['the shared library', ''], ['the archive', '--static']) {
    my ($what, $static) = @$how;
    my $flags = "PKG_CONFIG_SYSROOT_DIR=$root PKG_CONFIG_LIBDIR=$folder/pkgconfig pkg-config --cflags --libs $static cairn";
    my $link  = $static ? "| sed 's/-lcairn/-l:libcairn.a/'" : '';
    ($exit, $out, $err) = run_command(['sh', '-c', "gcc -o $dir/use $dir/use.c \$($flags $link) && LD_LIBRARY_PATH=$folder $dir/use && readelf -V -d $dir/use"]);
    is($exit, 0, "a program builds and runs with $what") or diag $err;
    like($out, qr/^ERR_NOT_FOUND$/m, 'and does what it should');
    $static ? unlike($out, qr/libcairn/, 'needs no library afterwards') : like($out, qr/Name: CAIRN_0\.1/, 'and notes which version it needs');
}

done_testing;
