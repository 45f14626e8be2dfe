#!/usr/bin/perl
# Follows docs/guides/three-machines.md, and then the other guides for operators on its cluster.
# At the end, it sets up new machines by hand, as docs/guides/install.md does. Cairn::Walkthrough
# runs each block on the machines that the page names. A block has a check of its effect here, unless
# the page shows its output. t/manual/958_operations.t runs the blocks that need no packages.
#
# A command in the running text of a procedure must also be in a block of some guide.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Examples qw(examples_of);
use Cairn::Machines qw(start_machines as_root as_reader shut_down);
use Cairn::Network;
use Cairn::Packages;
use Cairn::Pages qw(inline_commands);
use Cairn::Walkthrough qw(prints all_of);

my @NAMES = qw(db1 db2 db3);

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Cairn::Network->unshare_or_skip;

# --- The pages

# The database postgres already has the newest extension, so the upgrade gets one with an older one.
my %old_database = ('-d postgres' => '-d app');

my @pages = map { "docs/guides/$_.md" }
    qw(three-machines volumes monitoring access backup restore upgrade repair nodes);
my @guides = my ($guide, $volumes, $monitoring, $access, $backup, $restore, $upgrade, $repair, $nodes) =
    map { Cairn::Walkthrough->new($_, /upgrade/ ? (replace => \%old_database) : ()) } @pages;
my $install = Cairn::Walkthrough->new('docs/guides/install.md',
    machine => 'db4', replace => { 'make deb' => 'make -C cairn deb; cd cairn' });

my $all_commands = join '', map { $_->{text} } grep { $_->{test} } map { examples_of($_) } glob 'docs/guides/*.md';
for my $page (@pages) {
    my @others = grep { $all_commands !~ /(?<!\S)\Q$_\E(?!\S)/ } inline_commands($page);
    is(join(', ', @others), '', "every command in the text of $page is also in a block");
}

# --- Checks

sub health_is {
    my ($exit, $pattern) = @_;
    return prints('set +e; cairn health; echo "exit $?"', qr/\A$pattern(?s:.*)^exit $exit$/m, 'db1');
}

sub is_healthy   { return health_is(0, qr/ok: $_[0] nodes, 128 partitions/) }
sub is_installed { return prints("dpkg-query -Wf '\${db:Status-Status} ' @_", qr/\A(installed )+\z/) }
sub output_has   { my ($pattern) = @_; return sub { like($_[0], $pattern, 'with the right output') } }

# A check that the command prints something else than it does now.
sub changes {
    my ($command, @names) = @_;
    my %before = map { $_ => as_root($_, $command) } @names;
    return sub {
        my (undef, @of_block) = @_;
        isnt(as_root($_, $command), $before{$_}, "then, on $_, this differs: $command") for @of_block;
    };
}

my $is_stopped   = prints('pgrep -cx cairnd', qr/\A0$/);
my $has_packages = prints('ls', qr/^cairn-client_.*^cairn-server_/ms, @NAMES);

sub on_db1    { return as_reader($_[0], 'db1')->{db1}[1] }
sub node_pids { return join ' ', map { as_root($_, 'pgrep -x cairnd || true') } @_ }

# --- The guide, and what it claims but does not show

my $count = 0;
$count += @{ $_->{machines} } * ($_->{text} =~ tr/\n;&//)
    for map { $guide->section($_) } '1. Install the packages', '2. Form the cluster', '3. Mount the keys as files';
is($count, 8, 'steps 1 to 3 of the guide have eight commands');

# Runs a command that must fail with this message, and must leave the machine as it was.
sub is_refused {
    my ($name, $command, $message, $what) = @_;
    my $state = 'find /etc/cairn /var/lib/cairn /home/reader/.config -maxdepth 1 -printf "%p %u %m\n" 2>&1 | sort
        cat /etc/cairn/*.* | cksum; systemctl is-active cairnd && echo active; pgrep -cx cairnd || true';
    my $before = as_root($name, $state);
    my ($status, $output) = @{ as_reader($command, $name)->{$name} };
    ok($status ne '0' && $output =~ $message, "refused: $what") or diag "$status: $output";
    is(as_root($name, $state), $before, 'and nothing has changed');
}

sub prepare_machines {
    start_machines(@NAMES, 'db4');
    $guide->follow('A cluster on three machines', 'make' => $has_packages);
    $guide->follow('1. Install the packages', 'apt' => is_installed(qw(cairn-server cairn-client cairn-fuse)));
}

prepare_machines();

is_refused('db1', 'cairn init', qr/needs root/, 'init without sudo');
is_refused('db1', 'sudo cairn init --address db2', qr/db2:7400 leads to 10\.77\.0\.2, which is not this machine/, "another machine's address");
is_refused('db1', 'sudo cairn init db9', qr/cannot resolve the name db9/, 'an unknown name');
is_refused('db1', 'sudo cairn init --set partitions=3', qr/not a power of two/, 'an option that the node rejects');
is_refused('db1', 'sudo cairn init --set data=/home/data', qr/cannot write below/, "a directory outside the service's sandbox");

my $psql = 'sudo -iu postgres psql -At';
$guide->follow('2. Form the cluster', 'invite' => is_healthy(3));
$guide->follow('3. Mount the keys as files',
    '--boot' => prints('findmnt --fstab -no OPTIONS /mnt/app; stat -c %U /mnt/app', qr/\Anowait,.*nofail.*\nreader$/));
$guide->follow('4. Check the cluster');
$guide->follow('5. Query the keys with SQL',
    'apt'       => prints("$psql -c 'TABLE pg_available_extensions'; dpkg -l 'postgresql-*-cairn'", qr/^cairn_fdw.*^ii/ms),
    'user add'  => prints('sudo -iu postgres cairn user show', qr/\Aapp$/m, 'db2'),
    'sql setup' => prints("$psql -c 'SELECT key FROM kv'", qr{\Aapp/motd$}),
    'INSERT'    => prints(qq($psql -c "INSERT INTO kv (key, value) VALUES ('secret', 'x')" || echo "exit \$?"),
        qr/^ERROR: .*permission denied.*^exit 1$/ms));
$guide->follow('6. Lose a machine',
    'poweroff'    => $is_stopped,
    'db3 is down' => sub {
        my $result = as_reader(qq($psql -c "SELECT value FROM kv WHERE key = 'app/motd'"), 'db2')->{db2};
        like($result->[1], qr/\Adb3 is down$/m, 'SQL sees the new value');
    });
$guide->follow('7. Keep history, and back up', 'history keep' => sub {
    like(on_db1('rm /mnt/app/mode; cairn undo --last app/mode; cat /mnt/app/mode'), qr/^live\z/m, 'an rm can be undone');
});

for my $name (@NAMES) {
    is(as_root($name, 'ps -o user=,args= -C cairnd') =~ s/ +/ /gr, "cairn /usr/bin/cairnd --config /etc/cairn/cairnd.conf\n",
        "$name runs one node, as the user cairn");
    is(as_root($name, 'find /etc/cairn /home/reader /var/lib/postgresql -name "*.key" -perm /077'), '', 'only its owner can read a key');
    is(as_root($name, 'grep -ls -e "cairn_invit[e]_" -e "PRIVAT[E] KEY" /run/*.log /proc/[0-9]*/cmdline || true'),
        '', 'no log or command line has a secret');
    unlike(as_root($name, 'cat /etc/cairn/cairnd.conf'), qr/^(standalone|bootstrap)/m, 'an empty disk would form no new cluster');
}
like(as_root('db1', 'findmnt -no FSTYPE /mnt/app'), qr/cairn/, '/mnt/app is a Cairn mount');
is(as_root('db1', 'mount -a; grep -c " /mnt/app " /proc/mounts'), "1\n", 'which mount -a recognizes');
like(as_root('db1', 'cat /etc/cairn/client.env'), qr/=db1:7400,db2:7400,db3:7400$/m, 'and which can start at any node');
is(as_root('db1', 'find /home/reader/.config ! -user reader'), '', "the CA and the administrator's files are the user's");
is(on_db1('cairn user list | grep -v "^ "'), "admin (no token)\napp (no token)\nbackup-db1 (no token)\n", 'there is no anonymous user');
my ($status, $output) = @{ as_reader('cairn --endpoints db1:7400 --timeout 1s get app/motd', 'db3')->{db3} };
isnt($status, 0, 'a client without a certificate cannot read') or diag $output;
($status, $output) = @{ as_reader(<<'SH', 'db1')->{db1} };
cd ~/.config/cairn
cairn cert client stranger
cairn --tls-cert stranger.crt --tls-key stranger.key get app/motd
SH
like($output, qr/ERR_UNAUTHENTICATED/, 'nor can one whose certificate names no user');

my $pids = node_pids(@NAMES);
like(on_db1('sudo cairn init'), qr/^db1 is already set up, .* 3 nodes/, 'init can be repeated');
like(on_db1('cairn invite db2 | ssh db2 sudo cairn join'), qr/^db2 is already a member/m, 'and so can join');
is(node_pids(@NAMES), $pids, 'neither restarts a node');
is_refused('db2', 'sudo cairn init', qr/has joined a cluster/, 'init on a node that has joined');
is_refused('db1', 'sudo cairn invite db4', qr/without sudo/, 'invite without the CA');
on_db1('cairn invite --client admin | ssh db2 cairn join');
as_root('db2', 'runuser -u postgres -- createuser --superuser reader');
is_refused('db2', 'cairn sql setup dbname=postgres', qr/PostgreSQL server cannot read/, 'sql setup with a private key');

on_db1('cairn invite db2 >token; scp token cairn/build/deb/cairn-{server,client}_*.deb db4:');
as_reader('sudo apt install -y ./cairn-*.deb', 'db4');
is_refused('db4', 'sudo cairn join token', qr/db2:7400 leads to 10\.77\.0\.2, which is not this machine/, "db2's token on db4");
is_refused('db4', 'sudo cairn join --set listen=0.0.0.0:7400 token', qr/already has a node db2/, 'also without that check');
as_root('db4', 'echo 127.0.1.1 db5 >>/etc/hosts');
on_db1('cairn invite db5 >token; scp token db4:');
is_refused('db4', 'sudo cairn join token', qr/cannot reach this node/, 'a name that only its own machine knows');
like(on_db1('cairn status'), qr/\A(?!.*\bdb5\b)/s, 'the cluster has not admitted it');

# --- Routine work

my $has_new_key = changes('cksum /etc/cairn/node.key', @NAMES);
my $has_new_sql_key = changes('cksum ~postgres/.config/cairn/client.key', 'db2');
$access->follow('Renew certificates', 'invite' => all_of(sub { $has_new_key->($_[0], @NAMES) },
    sub { $has_new_sql_key->($_[0], 'db2') }, prints("$psql -c 'SELECT key FROM kv'", qr{^app/motd$}m, 'db2'),
    map({ changes("cksum $_/client.key", 'db1') } qw(/home/reader/.config/cairn /etc/cairn/backup)), is_healthy(3)));
$access->follow($_) for 'Recovering access', 'The audit trail';

$monitoring->follow('Monitoring', 'cairn status' => output_has(qr{^db3 .*^node db2 .*PRIM.*GROUP.*node=db1}ms));
$monitoring->follow('Who causes the load?', 'cairn top' => output_has(qr/PROGRAM\n.*BUSIEST/s));
$monitoring->follow('What fills the disk?', 'cairn du' => output_has(qr{ app/$}m));
$monitoring->follow('Does any host have data that is not stored?', '--mounts' => output_has(qr/UNSTORED/));
$monitoring->follow('Probes and metrics');
$monitoring->follow('Open the web page', 'viewer' => prints(
    'curl -sS -H "Authorization: Bearer $(cat viewer.token)" http://127.0.0.1:7480/metrics',
    qr/^cairn_build_info\{node="db1",.*\} 1$/m));
SKIP: {
    if (system('command -v prometheus >/dev/null') != 0) {
        @guides = grep { $_ != $monitoring } @guides;
        $access->{left} = [ grep { $_->{text} !~ /prometheus/ } $access->left ];
        skip 'prometheus is not installed (mk/deps.sh monitoring)', 1;
    }
    my $curl = 'curl -sS --cacert /etc/cairn/ca.crt';
    $monitoring->follow('Scrape with Prometheus',
        'http-tls' => all_of(prints("$curl https://\$(hostname):7480/readyz", qr/^ok/), is_healthy(3)),
        'user add' => prints("cd .config/cairn; $curl --cert prometheus.crt --key prometheus.key https://db2:7480/metrics",
            qr/^cairn_build_info\{node="db2",.*\} 1$/m),
        'job_name' => prints('curl -sS http://127.0.0.1:9090/api/v1/status/config', qr/job_name: cairn/));
    $access->follow('The certificate of Prometheus', '--renew' => all_of(
        changes('cksum /etc/prometheus/prometheus.key', 'db1'),
        prints("cd /etc/prometheus; sudo $curl --cert \$PWD/prometheus.crt --key \$PWD/prometheus.key https://db2:7480/metrics",
            qr/^cairn_build_info\{node="db2",.*\} 1$/m)));
    as_root('db1', 'systemctl stop prometheus');
}

# --- Backups

my $list     = 'sudo cairn restore --list /backup/cairn';
my $has_mode = prints('cairn get app/mode', qr/\Alive\z/, 'db1');
$backup->follow($_) for 'Protect the cluster', 'Verify backups';
$restore->{replace}{'--at 2'} = '--at ' . (on_db1($list) =~ /^ *(\d+) /mg)[-1];    # older ones get merged
on_db1('cairn del app/mode');
$restore->follow('Restore into a live cluster', '--merge' => $has_mode);
$backup->follow('Single backups',
    '--keep' => prints('cairn restore --list nightly', qr/^\s*1\s/m),
    '--at'   => prints('cairn restore --list nightly; cairn snapshot list', qr/^\s*2\s.*nightly/ms));
$backup->follow('Protect the cluster');    # waits for a backup with the restored key
$restore->follow('Restore the whole cluster',
    'verify'       => output_has(qr/^\d+ backups, .*: intact/m),
    'mv -T'        => all_of($is_stopped, prints('sudo ls /var/lib/cairn | grep db', qr/\Adb\d\.before-restore\n\z/)),
    'bootstrap'    => prints('cairn get app/mode || echo "exit $?"', qr/^exit 3$/m, 'db1'),
    '--users'      => $has_mode,
    'history list' => output_has(qr{app/}),
    '--new-series' => output_has(qr/^The earlier series /m));

# --- An upgrade

$upgrade->follow('Upgrade the nodes',
    'cairn backup' => prints('cairn verify before-upgrade', qr/intact/),
    'mktemp'       => all_of(prints('ls | grep -c deb$', qr/\A0$/), prints('ls packages-*.old', qr/^cairn-server_/m)),
    'make'         => $has_packages,
    'apt'          => changes('stat -c %z /usr/bin/cairnd', @NAMES),
    'restart'      => all_of(changes('pgrep -x cairnd', @NAMES), is_healthy(3)));
as_root('db2', q(cd /; runuser -u postgres -- createdb app
    runuser -u postgres -- psql app -c "CREATE EXTENSION cairn_fdw VERSION '1.4'"));
$upgrade->follow('Upgrade the clients',
    'cairn-fuse'  => all_of(map({ changes($_, 'db1') } 'stat -c %z /usr/bin/cairn-fuse', 'pgrep -nf ":/ap[p]"'),
        prints('cat /mnt/app/mode', qr/\Alive\z/)),
    'postgresql-' => changes('stat -c %z /usr/lib/postgresql/*/lib/cairn_fdw.so', 'db2'),
    'ALTER'       => prints("$psql app -c 'TABLE pg_available_extensions'", qr/^cairn_fdw\|([\d.]+)\|\1\|/m));
$backup->follow('Stop backing up', 'disable' => prints('pgrep -cu cairn-backup || cairn backups list', qr{\A0\n(?!.*/backup/cairn)}s));

# --- Volumes

$volumes->follow('Mount on every machine',
    'user add' => prints('sudo env CAIRN_CLIENT_FILE=/etc/cairn/volumes/client.env cairn user show', qr/\Avolumes$/m, @NAMES),
    '--boot'   => prints('findmnt -no FSTYPE /mnt/volumes', qr/cairn/));
my $has_new_volume_key = changes('cksum /etc/cairn/volumes/client.key', @NAMES);
$access->follow('Certificates of volumes', 'invite' => all_of(sub { $has_new_volume_key->($_[0], @NAMES) },
    prints('sudo env CAIRN_CLIENT_FILE=/etc/cairn/volumes/client.env cairn user show', qr/\Avolumes$/m, @NAMES)));
$volumes->follow('A service that fails over',
    'ticker.service'   => prints('test -x /usr/local/bin/ticker; cat /etc/systemd/system/ticker.service', qr/^ExecStart/m),
    'install -d'       => prints('cairn get volumes/ticker.lock', qr/db3 pid/, 'db1'),
    'enable'           => prints('pgrep -cf "^cairn lock"; pgrep -cx ticker || true', qr/\A1\n0$/, 'db2'));
$volumes->follow('Lose the machine', 'poweroff' => $is_stopped);
$volumes->follow('The order at boot',
    'docker' => prints('cat /etc/systemd/system/docker.service.d/*.conf', qr{\A\[Unit\]\nRequiresMountsFor=/mnt/volumes$}));
$volumes->follow('Upgrade a mount', 'umount' => all_of(changes('pgrep -nf ":/volume[s]"', 'db2'),
    prints('tail -n 1 /mnt/volumes/ticker/log', qr/^db3\|/, 'db1')));
is(as_root('db2', 'systemd-analyze verify --recursive-errors=no /etc/systemd/system/ticker.service 2>&1'), '',
    'systemd accepts the unit') if -x '/usr/bin/systemd-analyze';
as_root($_, 'systemctl disable --now ticker') for qw(db2 db3);
is(as_root('db1', <<'SH'), "ok\n", 'no machine has used a count twice, and the database has them all');
cd /mnt/volumes/ticker
sqlite3 ticks.db 'SELECT host, rowid FROM ticks' | sort >/tmp/rows
grep '|' log | sort | comm -23 - /tmp/rows
sqlite3 ticks.db 'PRAGMA integrity_check'
SH
as_root($_, 'umount /mnt/volumes') for @NAMES;
like(as_root('db1', 'mkdir /mnt/volumes/ticker 2>&1 || true'), qr/not permitted/, 'root cannot write into the bare mount point');

# --- The packages' promises about upgrades

my $reinstall = 'sudo apt install -y --reinstall ./cairn-server_*.deb';
my $before    = node_pids('db2');
as_root('db3', 'systemctl stop cairnd');
is($_->[0], 0, 'the server is upgraded') or diag $_->[1] for values %{ as_reader($reinstall, 'db2', 'db3') };
is(node_pids('db2'), $before, 'a running node is not restarted');
is(node_pids('db3'), '',      'a stopped node is not started');
as_reader('sudo dpkg --remove cairn-server', 'db3');
as_reader($reinstall, 'db3');
isnt(node_pids('db3'), '', 'an installation after a removal starts the node');

# Up to 0.4.0, cairnd.conf was a conffile with other comments. A question would fail without input.
as_root('db3', <<'SH');
cd "$(mktemp -d)"
dpkg-deb -R /home/reader/cairn-server_*.deb old
echo 'standalone = yes' >old/etc/cairn/cairnd.conf
grep -q cairnd.conf old/DEBIAN/conffiles || echo /etc/cairn/cairnd.conf >>old/DEBIAN/conffiles
sed -i 's/^Version:.*/Version: 0.4.0/' old/DEBIAN/control
dpkg-deb -Znone -b old old.deb
dpkg -i --force-confold --force-breaks old.deb
rm -r old old.deb
SH
my $joined = as_root('db3', 'cat /etc/cairn/cairnd.conf');
is($_->[0], 0, 'an upgrade from such a package asks nothing') or diag $_->[1]
    for values %{ as_reader('sudo dpkg -i cairn-server_*.deb </dev/null', 'db3') };
is(as_root('db3', 'cat /etc/cairn/cairnd.conf'), $joined, 'and keeps the file that join wrote');

# --- Changes and accidents

my $of_db4 = 'cairn partition list | grep -c db4';
$nodes->follow('Restarting, adding and replacing nodes');
$nodes->follow('Restart a node', 'restart' => all_of(changes('pgrep -x cairnd', 'db3'), is_healthy(3)));
$nodes->follow('Stop a node for long maintenance',
    'pause'  => prints('cairn health', qr/moves are paused/),
    '--undo' => prints('cairn health', qr/\Aok(?!.*paused)/s));
$repair->follow('The node crashes repeatedly',
    'mv -T' => all_of(prints('sudo ls /var/lib/cairn/db3', qr/^store\nstore\.damaged-1$/m), is_healthy(3)),
    'rm -r' => prints('sudo ls /var/lib/cairn/db3 | grep store', qr/\Astore\n\z/));
$repair->follow('The node exits with `ERR_CORRUPT` and a log segment',
    'inspect' => all_of($is_stopped, output_has(qr/segment/)));
as_root('db3', 'rm -r /var/lib/cairn/db3/*; mkdir /var/lib/cairn/db3/store');
$nodes->follow('A data directory is lost',
    'mv -T'  => all_of(prints('sudo ls /var/lib/cairn/db3', qr/No such file/),
        prints('sudo ls /var/lib/cairn/db3.lost', qr/^store$/m)),
    'invite' => is_healthy(3));

sub add_db4 {
    my ($check_health) = @_;
    as_root('db4', 'ip link set eth0 up; rm -rf /var/lib/cairn/db4 /home/reader/*.deb; dpkg --remove cairn-client');
    $nodes->follow('Add a node',
        'scp'    => prints('ls', qr/^cairn-server_/m, 'db4'),
        'apt'    => is_installed(qw(cairn-server cairn-client)),
        'invite' => $check_health);
}

add_db4(is_healthy(4));
$nodes->follow('Zones, weights and rebalancing', 'apply' => prints('cairn topology show', qr/^node db4 .*weight=2$/m));
$nodes->follow('Drain a node', 'drain' => prints($of_db4, qr/\A0$/), '--undo' => prints($of_db4, qr/\A[1-9]/));
$nodes->follow('Remove a node',
    'node remove' => is_healthy(3),
    'disable'     => prints('systemctl is-enabled cairnd || sudo ls /var/lib/cairn/db4', qr/^disabled\n.*No such file/));

on_db1('cairn snapshot create earlier');
as_root('db3', 'systemctl poweroff');
add_db4(health_is(1, qr/degraded: 4 nodes, 128 partitions.*^db3: unreachable/ms));
$nodes->follow('Replace a dead node', 'node remove' => is_healthy(3));
on_db1('scp .config/cairn/ca.key db2:');
is(as_reader('sudo install -m 600 ca.key /etc/cairn; sudo cairn invite db3 | wc -c', 'db2')->{db2}[0], 0,
    "with the CA's key, root can invite on another node");

as_root($_, 'systemctl poweroff') for qw(db2 db4);
health_is(5, qr/down: 3 nodes, 128 partitions.*^128 of 128 partitions have no majority: /ms)->();
$repair->follow('A majority is lost',
    'rescued'       => prints('cat rescued.jsonl', qr{"app/mode"}),
    'cp -a'         => all_of($is_stopped, prints('sudo diff -r /var/lib/cairn/db1{,.before-recovery}; echo same', qr/\Asame$/)),
    '--accept-loss' => health_is(1, qr/degraded: 1 node, 128 partitions.*^128 of 128 partitions have fewer than 3 replicas, /ms),
    'umount'        => prints('cat /mnt/app/mode', qr/\Alive\z/),
    'snapshot list' => output_has(qr/^earlier /m));
is(on_db1('echo again >/mnt/app/motd; cairn get app/motd'), "again\n", 'the recovered cluster takes writes');
add_db4(health_is(1, qr/degraded: 2 nodes, 128 partitions.*fewer than 3 replicas, some only 2/s));

is(shut_down(), 0, 'the machines are gone');

# --- By hand

prepare_machines();
$install->follow('Set up by hand',
    'cert ca'     => prints('openssl verify -CAfile ca.crt -verify_hostname $(hostname) $(hostname).crt', qr/OK/, @NAMES),
    'bootstrap'   => prints('sudo ls /var/lib/cairn/$(hostname)', qr/^log$/m),
    'client.env'  => is_healthy(3),
    'user add'    => prints('cairn user list', qr/\Aadmin \(no token\)\n +administrator\n\z/));
$install->follow('Installing', 'apt' => $is_stopped);
as_reader('sudo cairn init --http --set partitions=1', 'db4');
like(as_root('db4', <<'SH'), qr/^cairn_build_info.*invite serve HTTPS/ms, 'with --http, the service serves HTTPS by its name');
cd /home/reader/.config/cairn
curl -sS --retry 20 --cacert ca.crt --cert client.crt --key client.key https://db4:7480/metrics
cat client.env
SH
is_refused('db4', 'sudo cairn init --address 10.77.0.4', qr/see "Starting over"/, 'init with another address');
$install->follow('Starting over',
    'mv -T' => all_of(output_has(qr/\A\z/), $is_stopped, prints('ls .config', qr/\Acairn\.old\n\z/)));
is_refused('db4', 'sudo cairn init --set partitions=1 --set http=0.0.0.0:7480', qr/start cairnd` failed/,
    'an option that only the service rejects');
like(on_db1('cairn invite db4 | ssh db4 sudo cairn join --no-wait'), qr/^db4 has joined/m, 'such a cluster can invite too');
as_root('db4', <<'SH');
echo 'cairn-server cairn-server/remove-data boolean true' | debconf-set-selections
DEBIAN_FRONTEND=noninteractive dpkg --purge cairn-server
SH
is(as_root('db4', 'ls /etc/cairn'), "backup.env\nstandby.env\n", "a purge with the data removes the node's key");

$_->done for @guides, $install;
is(shut_down(), 0, 'these machines are gone too');

done_testing;
