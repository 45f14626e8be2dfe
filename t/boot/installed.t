#!/usr/bin/perl
# Uses `make install` on machines that have none of Cairn's packages. db1 installs under a prefix that
# is on no search path, creates a cluster, starts a backup and installs again. db3 installs under
# /usr/local, and joins another cluster. Each reboots while programs save their state on a mount.
# Neither cluster has a majority without the guest's own node. The cron of db3 also runs the
# cookbook's hourly script.
use strict;
use warnings;
use Test::More;
use Cairn::Boot;
use Cairn::Boot::Source;
use Cairn::Short qw(slurp);

my ($db1, $db2, $db3) = start_machines();
for my $machine ($db1, $db3) {
    give_source($machine);
    add_saver($machine, 'saver', '/mnt/app/service', 'RequiresMountsFor=/mnt/app');
}

# --- init

boot_as_guests($db1);
my $install = "sudo $MAKE_INSTALL PREFIX=/opt/cairn";
my ($link) = $db1->must($install) =~ /^ +(sudo ln .*)/m;
is($db1->must(q(systemctl list-unit-files --no-legend 'cairn*' | awk '{ print $2 }'; pgrep cairn || true)),
    "disabled\n" x 5, 'systemd has the units, and nothing is enabled or runs');
$db1->prints('sudo systemctl start cairnd || sudo journalctl -u cairnd', qr/`sudo cairn init`/,
    'the service does not start, and says what to run');
ok($link, 'make says how sudo can find cairn');
$db1->must("$link; sudo cairn init --set partitions=4");
$db1->must(<<"SH", new_login => 1);
sudo mkdir /mnt/old
echo ':/old /mnt/old cairn $OLD_OPTIONS 0 0' | sudo tee -a /etc/fstab
sudo cairn mount --boot :/app /mnt/app
sudo cairn mount --boot :/job /mnt/job
echo '* * * * * root rm /etc/cron.d/once; exec /usr/local/bin/saver /mnt/job/cron >/dev/null 2>&1' |
    sudo tee /etc/cron.d/once
sudo systemctl start saver
sudo cairn protect /backup/cairn
SH
like($db1->must('systemctl show --property=After mnt-old.mount'), qr/\bcairnd\.service/, 'the generator runs');

my $state  = 'pgrep cairn; sudo find /etc/cairn /etc/fstab -type f -exec cksum {} +';
my $before = $db1->must("echo '# edited' | sudo tee -a /etc/cairn/backup.env >/dev/null; $state");
$db1->must($install);
is($db1->must($state), $before, 'another installation keeps the processes and the configuration');

my $saved = 'cat /mnt/app/service /mnt/job/cron';
$db1->prints($saved, qr/\Astarted\nstarted$/, 'a service and a job of cron run');
$db1->reboot;
is($db1->must($saved), "final\nfinal\n", 'their last writes are there at the first login');
$db1->prints('systemctl is-active cairnd cairn-backup', qr/\Aactive\nactive$/, 'the node and the backup run');
$db1->must('echo rebooted | sudo tee /mnt/app/later');
$db1->prints('sudo grep -rah -o app/later /backup/cairn', qr{^app/later$}m, 'a new file reaches the backup');
is($db1->must('systemctl --failed --no-legend'), '', 'no unit has failed');
$db1->pull_plug;

# --- join

$db2->must('sudo apt install -y ./cairn-{server,client}_*.deb; sudo cairn init --set partitions=4');
unlike($db3->must("sudo $MAKE_INSTALL"), qr/sudo ln/, 'under /usr/local, sudo finds cairn already');
boot_as_guests($db3);
$db2->must('cairn invite db3 | ssh db3 sudo cairn join');
$db3->must('sudo cairn mount --boot :/app /mnt/app; sudo systemctl start saver', new_login => 1);
my ($job, $script) = slurp('docs/guides/cookbook.md') =~ /`0 \* \* \* \* (.*?) COMMAND`.*?^\$ (cat >hourly .*?^END\n)/ms
    or die 'the cookbook has no hourly script';
$db3->must("cd; ${script}chmod +x hourly; sudo mv hourly /root");
$db2->prints('cairn get app/service', qr/\Astarted$/, 'the service of db3 runs');
$db3->reboot;
is($db3->must('cat /mnt/app/service'), "final\n", 'its last write is there at the first login');
$db3->prints('systemctl is-active cairnd', qr/\Aactive$/, 'the node that has joined runs again');

$db3->must("echo '* * * * * $job echo ran >>hourly.log 2>&1' | sudo crontab -");
$db3->prints('sudo cat /root/hourly.log', qr/\Aran$/, "cron runs the cookbook's hourly script");

done_testing;
