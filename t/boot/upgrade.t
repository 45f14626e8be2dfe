#!/usr/bin/perl
# The guest db1 runs the latest release, with its data on a second disk and a mount from the old line
# of fstab. The packages are upgraded while a program writes there. At the next boot, the disk is late.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;
use Cairn::Cluster qw(known_level);
use Cairn::Releases qw(latest_release);

my @machines = my ($db1, $db2, $db3) = start_machines(packages => $ENV{PREVIOUS_DEBS});
install_cairn();
add_saver($db1, 'saver', '/mnt/app/state', 'RequiresMountsFor=/mnt/app');
boot_as_guests($db1);
$db1->attach_disk;
$db1->must(<<"SH");
sudo mkfs.ext4 -q -L data /dev/vdb 4G
sudo mkdir /mnt/app
sudo tee -a /etc/fstab <<END
LABEL=data /srv ext4 nofail,x-systemd.device-timeout=20min 0 0
:/app /mnt/app cairn $OLD_OPTIONS 0 0
END
sudo mount /srv
SH
form_cluster('data=/srv/cairn');
like($db1->must('cairnd --version'), qr/\Q@{[ latest_release() ]}/, 'the cluster runs the latest release');
$db1->must('sudo cairn init; sudo mount /mnt/app', new_login => 1);

# --- The upgrade

$db1->must('sudo systemd-run -u logger last-words /mnt/app/log');
$db2->prints('sudo cairn get app/log', qr/\Astarted$/, 'a service has a file open');
my $list_daemons = 'pgrep -x "cairnd|mount.cairn|cairn-fuse"';
my $daemons      = $db1->must($list_daemons);

for my $machine (@machines) {
    $machine->must('rm -f ./*.deb');
    $machine->receive_packages($ENV{DEBS});
}
install_cairn();
is($db1->must($list_daemons), $daemons, 'the upgrade leaves the node and the mount running');
for my $machine (@machines) {
    $machine->must('sudo systemctl restart cairnd');
    await_health('the cluster is healthy after the restart of ' . $machine->name);
}
$db2->prints('sudo cairn topology show', qr/feature level @{[ known_level() ]}\b/, 'the feature level rises');
$db1->must('sudo systemctl stop logger');
is($db2->must('sudo cairn get app/log'), "started\nlast words\n", 'the open file has stayed usable');

$db1->must(<<'SH');    # the changelog's step for an old line of fstab
sudo cairn umount --boot /mnt/app
sudo cairn mount --boot -o uid=$(id -u),gid=$(id -g) :/app /mnt/app
SH
$db1->must('sudo systemctl start saver');
$db2->prints('sudo cairn get app/state', qr/\Astarted$/, 'a service uses the new mount');
$db1->power_off;
is($db2->must('sudo cairn --timeout 1m get app/state'), "final\n", 'its last write is stored');
like($db1->console, qr/Stopped cairnd\.service.*Unmounting srv\.mount/s, 'the node stops before its disk goes');

# --- The late disk

$db1->power_on;
$db1->prints('systemctl is-active multi-user.target', qr/\Aactive$/, 'the boot ends without the disk');
$db2->prints('sudo cairn health', qr/^db1: unreachable/m, 'the node is down');
is($db1->must('ls -A /srv'), '', 'and writes nothing to the bare directory');
is($db1->must('cat /mnt/app/state'), "final\n", 'the mount uses the other nodes');
$db1->attach_disk;
await_health('it starts by itself when the disk appears');

done_testing;
