package Cairn::BootHost;

# Lets a test run `cairn mount --boot` without changing the host. Call become_boot_host first: it
# starts the test again in a mount namespace, with overlays of /etc, /usr and /var/lib, an empty
# fstab, and empty /mnt and /run. The mount helper is this build's, and systemctl is the stand-in
# from t/lib/machine. The mounts below /mnt end with the test.
use strict;
use warnings;
use Cwd qw(abs_path);
use Exporter 'import';
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(can_mount);

our @EXPORT_OK = qw(become_boot_host);

my $owner = 0;

END {
    local $?;
    run_command([qw(umount --lazy /mnt)]) if $$ == $owner;
}

sub become_boot_host {
    plan skip_all => 'needs /dev/fuse and root' unless can_mount() && $> == 0;
    plan skip_all => 'the build is below /mnt, which this test hides' if abs_path(bin('cairn')) =~ m{^/mnt/};
    Cairn::Mount::hide_others();
    my ($exit, undef, $error) = run_command([ qw(sh -ec), <<'SH', abs_path(bin('cairn-fuse')) ]);
mount -t tmpfs -o mode=755 empty /run
mount -t tmpfs -o mode=755 empty /mnt
for dir in /etc /usr /var/lib; do
    mkdir -p /run/upper$dir /run/work$dir
    mount -t overlay overlay -o lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir $dir
done
[ ! -d ~root/.config/cairn ] || mount -t tmpfs empty ~root/.config/cairn
rm -rf /etc/fstab /etc/cairn
mkdir -p /etc/cairn /etc/systemd/system /run/systemd/system
: >/etc/fstab
ln -sf "$0" /usr/sbin/mount.cairn
install -m 755 t/lib/machine/systemctl /usr/bin/systemctl
SH
    die "cannot prepare the namespace: $error" if $exit ne '0';
    $owner = $$;
}

1;
