#!/usr/bin/perl
# Kills the worker of a mount from `cairn mount --boot` on the guest db1. The mount's unit and its
# services stay, a service that has lost its lock and bytes starts again as in docs/guides/volumes.md,
# and the shutdown stores last writes.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;

my ($db1, $db2) = start_machines();
install_cairn();
form_cluster();

add_saver($db1, 'saver', '/srv/state', "RequiresMountsFor=/mnt/app\n[Service]\nBindPaths=/mnt/app/volume:/srv");
$db1->add_service('holder', <<'END');
[Unit]
RequiresMountsFor=/mnt/app
StartLimitIntervalSec=0
[Service]
ExecStartPre=+cairn mount --accept-losses /mnt/app
ExecStart=cairn lock --fence-mounts app/lock -- sh -c 'trap "" TERM; exec 3>>/mnt/app/log; echo started >>/mnt/app/starts; while :; do echo line >&3; sleep 0.1; done'
KillMode=mixed
Restart=always
TimeoutStopSec=5
END
$db1->must('sudo cairn init');
boot_as_guests($db1);
await_health('the guest is in the cluster');
$db1->must('sudo cairn mount --boot :/app /mnt/app; sudo mkdir /mnt/app/volume; sudo systemctl start saver holder');
$db2->prints("sudo cairn get app/$_", qr/\Astarted$/, "a service has written $_") for qw(volume/state starts);

my $processes = q(-x 'mount.cairn|cairn-fuse');
my $show      = 'systemctl show -p ActiveState,InvocationID mnt-app.mount saver';
my $units     = $db1->must($show);
my $starts    = 1;
for my $signal (qw(KILL ABRT)) {
    $db1->must("sudo kill -$signal \$(pgrep --newest $processes)");
    $db2->must("sudo cairn put app/signal $signal");
    $db1->prints('cat /mnt/app/signal', qr/\A$signal\z/, "the mount works after SIG$signal");
    $starts++;
    $db2->prints('sudo cairn get app/starts', qr/\A(?:started\n){$starts}\z/, 'the holder of a lock starts again');
}
is($db1->must($show), $units, 'the mount and the other service were not restarted');
$db1->prints('sudo journalctl -b -u mnt-app.mount', qr/recovered/, 'the journal reports the recovery');
$db1->prints('sudo journalctl -b -u mnt-app.mount', qr/(?:has stopped the mount.*changes lost path=log.*losses are accepted.*){2}/s,
    'each crash has lost bytes, and the service has accepted that');
$db1->must('sudo systemctl stop holder');

# --- A mount that root has started from a login

$db1->must('sudo mkdir /mnt/manual; sudo cairn mount :/app /mnt/manual', new_login => 1);
$db1->must("sudo kill -KILL \$(pgrep --newest $processes)");
$db1->prints('sudo cat /mnt/manual/signal', qr/\AABRT\z/, 'a mount without a line in fstab recovers too');
unlike($db1->must("for pid in \$(pgrep $processes); do cat /proc/\$pid/cgroup; done"), qr/session|user\.slice/,
    'no keeper or worker belongs to the login');

$db1->power_off;
is($db2->must('sudo cairn --timeout 1m get app/volume/state'), "final\n", 'the last write through a bound directory is stored');

done_testing;
