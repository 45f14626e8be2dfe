#!/usr/bin/perl
# Takes the guest db1 through a power cut, and through boots and shutdowns without a majority. It has
# a mount from `cairn mount --boot`, one from the old line of fstab, and later one without a line.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;

my ($db1, $db2, $db3) = start_machines();
install_cairn();
form_cluster();

$db1->add_service('logger@', "[Unit]\nRequiresMountsFor=/mnt/%i\n[Service]\nExecStart=last-words /mnt/%i/%i.log\n");
$db1->add_service('blocked', <<'END');
[Unit]
RequiresMountsFor=/mnt/app
[Service]
ExecStart=sh -c 'trap "" TERM; echo new >/mnt/app/blocked'
TimeoutStopSec=20
[Install]
WantedBy=multi-user.target
END
$db1->must(<<"SH");
sudo cairn init
sudo mkdir /mnt/{old,manual}
echo ':/old /mnt/old cairn $OLD_OPTIONS 0 0' | sudo tee -a /etc/fstab
SH
boot_as_guests($db1);
await_health('the guest is in the cluster');
$db1->must('sudo systemctl enable --no-reload blocked; sync; sudo cairn mount --boot :/app /mnt/app');

# If systemd gave up on a generator, the units would no longer come from fstab.
sub stays_usable {
    my ($when) = @_;
    is($db1->must('sudo systemctl daemon-reload; systemctl show -P SourcePath mnt-app.mount', new_login => 1),
        "/etc/fstab\n", "a login and a reload work $when");
    like($db1->must('sudo df -a', timeout => 20), qr{ /mnt/app$}m, 'df lists the mount');
    like($db1->must('sudo ls -l /mnt', timeout => 20), qr/^d.* app$/m, 'and so does ls');
    $db1->had_no_trouble('does so');
}

# --- A power cut. Only db1 and db2 have the writes, and db2 never returns.

$db3->pull_plug;
$db1->must(q(sudo setsid --fork sh -c 'exec counter /mnt/app/count >/dev/console 2>&1'));
$db1->await_console(qr/^synced [2-9]\d\d\./m);
$_->pull_plug for $db1, $db2;
my $synced = ($db1->console =~ /synced (\d+)\./g)[-1];

$db1->power_on;
$db1->prints('systemctl is-active multi-user.target', qr/\Aactive$/, 'the boot ends without a majority');
stays_usable('before the cluster has ever answered');

$db3->power_on;
is($db1->must("head -n $synced /mnt/app/count"), join('', map {"$_\n"} 1 .. $synced),
    "all $synced synced writes have survived");
$db1->prints('cat /mnt/app/blocked', qr/\Anew$/, 'a service that has waited since the boot goes on');

# --- The majority goes while services have their logs open.

my @mounts = qw(app old manual);
$db1->must('sudo cairn mount -o allow_other :/manual /mnt/manual; sudo systemctl start logger@{app,old,manual}');
$db3->prints("sudo cairn get $_/$_.log", qr/\Astarted$/, "a service logs to /mnt/$_") for @mounts;
$db3->pull_plug;
sleep 15;    # until no lease covers the mounts' caches
stays_usable('after the majority has gone');
like($db1->must('df -a', timeout => 20), qr{ /mnt/app$}m, 'df needs no root once the cluster has answered');
$db1->power_off;
like($db1->console, qr{umount.*/mnt/$_\b.* not stored}, "umount reports what /mnt/$_ has not stored") for @mounts;

$db1->power_on;
like($db1->must("sudo sh -c 'cat /var/lib/cairn-rescue/*$_.log'"), qr/\Astarted\nlast words$/,
    "the last line for /mnt/$_ is in the rescue directory") for @mounts;
$db1->prints(q(sudo journalctl -t cairn-fuse | grep 'changes saved'), qr{path=$_\.log .*file=/var/lib/cairn-rescue/},
    "the mount guide's command names the saved file of /mnt/$_") for @mounts;
$db1->prints('journalctl -b -g "saved files are waiting"', qr{/var/lib/cairn-rescue}, 'and the next boot says so');

# --- A shutdown before the cluster has ever answered

$db1->prints('systemctl is-active blocked', qr/\Aactive$/, 'a service is blocked in a call on the mount');
$db1->power_off(qr/blocked\.service: State 'stop-sigterm' timed out/);

done_testing;
