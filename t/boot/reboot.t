#!/usr/bin/perl
# Follows docs/guides/three-machines.md with db1 as a guest. Then db1 reboots while programs save
# their state, each on a mount that was made in another way. db3 is off by then, so their writes
# also need db1's own node.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;

my ($db1, $db2, $db3) = start_machines();
$db2->must('sudo pg_ctlcluster --skip-systemctl-redirect $(ls /etc/postgresql) main start');

# --- The guide

boot_as_guests($db1);
install_cairn();
form_cluster();
my $guide = guide('three-machines');
$guide->follow($_) for $guide->headings(qr/^[3-9]\. /);

# --- What `cairn mount --boot` does to fstab

my $odd       = '/mnt/100% of my %files';
my $mount_odd = "cairn mount --boot ':/odd 5%' '$odd'";
my $fstab     = $db1->must('cat /etc/fstab');

# The kernel ends the command when it has written the beginning of the new line.
my $limit = length($fstab) + 10;
like($db1->must(qq(sudo prlimit --core=0 --fsize=$limit $mount_odd || kill -l \$?)), qr/^XFSZ$|File too large/m,
    'a run is interrupted');
is($db1->must('cat /etc/fstab'), $fstab, 'and leaves fstab whole');

$db1->must("sudo $mount_odd; sudo $mount_odd", new_login => 1);
like($db1->must('cat /etc/fstab'), qr/\A\Q$fstab\E.+\n\z/, 'two more runs add one line');

# --- Other ways to mount

add_saver($db1, 'named',    '/mnt/app/state',    'RequiresMountsFor=/mnt/app');
add_saver($db1, 'packaged', "$odd/state",        'After=remote-fs.target');
add_saver($db1, 'old',      '/mnt/old/state',    'RequiresMountsFor=/mnt/old');
add_saver($db1, 'manual',   '/mnt/manual/state', 'RequiresMountsFor=/mnt/manual');
add_saver($db1, 'auto',     '/mnt/auto/state',   'RequiresMountsFor=/mnt/auto');
$db1->must(<<"SH", new_login => 1);
sudo mkdir /mnt/{old,manual,auto}
sudo tee -a /etc/fstab <<END
:/old /mnt/old cairn $OLD_OPTIONS 0 0
:/auto /mnt/auto cairn $OLD_OPTIONS,x-systemd.automount 0 0
END
sudo cairn mount --boot :/job /mnt/job
sudo mkdir /mnt/job/cron
echo '* * * * * root rm /etc/cron.d/once; exec /usr/local/bin/saver /mnt/job/cron/state >/dev/null 2>&1' |
    sudo tee /etc/cron.d/once
sudo mount /mnt/old
sudo cairn mount -o allow_other :/manual /mnt/manual
sudo systemctl start mnt-auto.automount
SH
$db2->must('sudo cairn put auto/needle found');
is($db1->must('cat /mnt/auto/needle'), 'found', 'an automount mounts at its first use');
is($db1->must('sudo touch /mnt/needle; sudo updatedb -U /mnt -o /run/index; sudo plocate -d /run/index -r "needle\|motd"'),
    "/mnt/needle\n", 'updatedb leaves out the mounts');

# --- The reboot

my %writers = (
    'app'    => 'a service that names its mount',
    'odd 5%' => 'a service that only follows remote-fs.target',
    'job'    => 'a job of a login',
    'job/cron' => 'a job of cron',
    'old'    => 'a service on the old line of fstab, mounted from a login',
    'manual' => 'a service on a mount without a line',
    'auto'   => 'a service on an automount',
);
$db1->must('sudo systemctl start named packaged old manual auto; sudo setsid --fork saver /mnt/job/state &>/dev/null');
$db2->prints("sudo cairn get '$_/state'", qr/\Astarted$/, "it runs: $writers{$_}") for sort keys %writers;

# systemd itself looks up the source of a bind mount, at a time when the guest may have no network.
$db1->must('echo "/mnt/job/cron /srv/bound none bind,_netdev,nofail 0 0" | sudo tee -a /etc/fstab');
$db3->pull_plug;
$db1->reboot;
is($db2->must("sudo cairn --timeout 3m get '$_/state'"), "final\n", "the last write is stored: $writers{$_}")
    for sort keys %writers;

is($db1->must("cat '$_/state'"), "final\n", "$_ is there at the first login") for '/mnt/app', $odd, '/mnt/auto';
$db1->prints('cat /srv/bound/state', qr/\Afinal$/, 'a bind mount has not stopped the boot');
$db1->prints('cat /mnt/old/state', qr/\Afinal$/, 'the old line is mounted too');
$db1->prints('systemctl is-active cairnd cairn-backup', qr/\Aactive\nactive$/, 'the node and the backup run');
is($db1->must('systemctl --failed --no-legend'), '', 'no unit has failed');

$db1->must("sudo cairn umount --boot '$odd'; sudo cairn umount --boot /mnt/auto");
unlike($db1->must('cat /etc/fstab /proc/mounts'), qr{%files|/mnt/auto}, 'umount --boot removes the lines and the mounts');

done_testing;
