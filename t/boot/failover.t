#!/usr/bin/perl
# The guest db2 joins a cluster, and runs PostgreSQL with the extension. Then it and the guest db3
# follow docs/guides/volumes.md. The service moves between them at a shutdown, an upgrade of the
# mount and a power cut.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;

my ($db1, $db2, $db3) = start_machines();
install_cairn();
boot_as_guests($db2);
is($db2->must('sudo systemctl start cairnd 2>/dev/null || echo failed; pgrep -cx cairnd || sudo ls -A /var/lib/cairn'),
    "failed\n0\n", 'before `cairn join`, neither the boot nor systemctl starts a node');
is($db2->must('systemctl show -P ActiveState -P NRestarts cairnd | sort'), "0\nfailed\n", 'systemd does not try again');
$db2->prints('sudo journalctl -u cairnd', qr/`sudo cairn join`/, 'the journal says what to run');
form_cluster();

# --- PostgreSQL. The image has it, but does not start it.

my $psql = 'sudo -iu postgres psql -At';
$db1->must('cairn put app/motd "hello from db1"');
$db2->must('sudo systemctl start postgresql');
my $guide = guide('three-machines');
$guide->follow($guide->headings(qr/with SQL/));
like($db2->must(qq($psql -c "SELECT pg_read_file('/proc/self/cgroup'), srvoptions FROM pg_foreign_server")),
    qr/postgresql@\d+-main\.service.*tls/s, 'PostgreSQL runs in its unit, and uses TLS');

# --- The volumes guide

sub runs_on {
    my ($name, $what) = @_;
    $db1->prints('tail -n 1 /mnt/volumes/ticker/log', qr/\A$name\|/, $what);
}

boot_as_guests($db3);
await_health('both guests are in the cluster');
my $volumes = guide('volumes');
$volumes->follow($_) for 'Mount on every machine', 'A service that fails over', 'Lose the machine';
$db3->prints('pgrep -cf "^cairn lock"; pgrep -cx ticker', qr/\A1\n0$/, 'the service waits after the boot');
$volumes->follow($_) for 'The order at boot', 'Upgrade a mount';
$volumes->done;
runs_on('db3', 'the upgrade has handed the service over');

# --- A power cut

await_health('all nodes are up');
$db3->pull_plug;
runs_on('db2', 'the service survives a power cut');
is($db2->must('sudo systemctl stop ticker; systemctl show -P ActiveState ticker'), "inactive\n", 'it stops cleanly');
is($db1->must('sudo check-ticks'), "ok\n", 'no count was used twice, and the database has them all');

# --- The last machine of a site shuts down, with the service and PostgreSQL.

$db2->must('sudo systemctl start ticker');
runs_on('db2', 'the service runs again');
$db1->pull_plug;
$db2->power_off(qr/ticker\.service: State 'stop-sigterm' timed out/);

done_testing;
