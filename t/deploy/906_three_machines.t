#!/usr/bin/perl
# Follows docs/start/three-machines.md, and then the volumes and operations pages on its cluster.
# At the end, it sets up new machines by hand, as docs/operations/tls.md does.
# Runs every command block as an ordinary user, on the machines that the page names
# (t/lib/Cairn/Machines.pm), and compares the output with what the page shows.
#
# The pages' conventions, for the text before an `sh` block:
#
# - It names the machines in bold: "on db1", "on all three machines" or "on each machine in turn".
#   With the last, the next block is run after each machine.
# - It says "exits with status N" if the block fails.
# - It says "repeat this … until" if the block may need several attempts. So may `cairn health`.
#
# A `text` block shows lines of the output of the `sh` block before it. A command in running text
# must also be in a block of one of these pages.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::Machines qw(start_machines as_root as_reader shut_down);
use Cairn::Network;
use Cairn::Packages;
use Cairn::Pages qw(code_blocks inline_commands shows);

my $GUIDE   = 'docs/start/three-machines.md';
my $VOLUMES = 'docs/start/volumes.md';
my $TLS     = 'docs/operations/tls.md';
my ($MONITORING, $USERS, $BACKUP, $EXPORT, $UPGRADE, $RECOVERY, $MEMBERSHIP) =
    map { "docs/operations/$_.md" } qw(monitoring users backup export upgrade recovery membership);
my @PAGES = ($GUIDE, $VOLUMES, $MONITORING, $USERS, $BACKUP, $EXPORT, $UPGRADE, $RECOVERY, $MEMBERSHIP);
my @NAMES = qw(db1 db2 db3);

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Cairn::Network->unshare_or_skip;

# --- The pages, as steps

sub read_steps {
    my ($page) = @_;
    my (@steps, $section);
    for my $block (code_blocks($page)) {
        $section = ($block->{before} =~ /^#+ (.*)/mg)[-1] // $section;
        next if $page eq $MONITORING && $block->{language} eq 'yaml';    # t/deploy/922_monitoring.t runs it
        next if $page eq $TLS && $section ne 'Set up by hand';
        if ($block->{language} eq 'text' && @steps && !defined $steps[-1]{output}) {
            $steps[-1]{output} = $block->{text};
            next;
        }
        my $text  = join ' ', split ' ', $block->{before};
        my $where = ($text =~ /\*\*(?:\d\. )?on (db\d|all three machines|each machine in turn)\b/gi)[-1];
        die "$page: no machine would run this block:\n$block->{text}" if $block->{language} ne 'sh' || !$where;
        push @steps, {
            page       => $page,
            section    => $section,
            commands   => $block->{text},
            machines   => [$where =~ /^db/ ? $where : @NAMES],
            is_in_turn => $where eq 'each machine in turn',
            may_repeat => $block->{text} eq "cairn health\n" || scalar($text =~ /repeat this [^.]*until/),
            status     => $text =~ /exits with status (\d)/ ? $1 : 0,
            boot       => $text =~ /Switch (db\d) on\b/     ? $1 : undef,
        };
    }
    return @steps;
}

my @steps        = map { read_steps($_) } @PAGES, $TLS;
my $all_commands = join '', map { $_->{commands} } @steps;
for my $page (@PAGES) {
    my @others = grep { $all_commands !~ /(?<!\S)\Q$_\E(?!\S)/ } inline_commands($page);
    is(join(', ', @others), '', "every command in the text of $page is also in a block");
}

sub run_step {
    my ($step, @names) = @_;
    as_root($step->{boot}, 'systemctl default') if $step->{boot};

    my $results;
    my $attempt = sub {
        $results = as_reader($step->{commands}, @names);
        return !grep { $_->[0] ne $step->{status} || !shows($_->[1], $step->{output} // '') } values %$results;
    };
    my $passed = $step->{may_repeat} ? eval { wait_until('the step', sub { $attempt->() or !sleep 0.3 }, 90) } : $attempt->();
    $step->{has_run} = 1;
    note $results->{ $names[0] }[1] if $step->{output};
    return if ok($passed, "$step->{section}, on @names: " . ($step->{commands} =~ s/\n.*//sr));

    diag "$step->{page}:\n$step->{commands}expected status $step->{status} and:\n", $step->{output} // '';
    diag "$_ has status $results->{$_}[0] and:\n$results->{$_}[1]" for @names;
    diag "log of $_:\n", as_root($_, 'tail -n 10 /run/*.service.log || true') for @NAMES, 'db4';
    die "the later steps depend on this one\n";
}

# Runs these sections of a page, in the order given. Without any, runs those that have not run yet.
sub follow {
    my ($page, @sections) = @_;
    my @of_page = grep { $_->{page} eq $page } @steps;
    my @queue   = @sections ? () : grep { !$_->{has_run} } @of_page;
    for my $section (@sections) {
        my @found = grep { $_->{section} eq $section } @of_page or die "$page has no commands under '$section'";
        push @queue, @found;
    }
    while (my $step = shift @queue) {
        if ($step->{is_in_turn}) {
            my $check = shift @queue;
            run_step($step, $_), run_step($check, @{ $check->{machines} }) for @{ $step->{machines} };
        } else {
            run_step($step, @{ $step->{machines} });
        }
    }
}

sub on_db1    { return as_reader($_[0], 'db1')->{db1}[1] }
sub node_pids { return join ' ', map { as_root($_, 'pgrep -x cairnd || true') } @_ }

# --- The guide, and what it claims but does not show

my $count = 0;
$count += @{ $_->{machines} } * ($_->{commands} =~ tr/\n;&//) for grep { $_->{page} eq $GUIDE && $_->{section} =~ /^[123]\./ } @steps;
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

start_machines(@NAMES, 'db4');
follow($GUIDE, 'A cluster on three machines', '1. Install the packages');

is_refused('db1', 'cairn init', qr/needs root/, 'init without sudo');
is_refused('db1', 'sudo cairn init --address db2', qr/db2:7400 leads to 10\.77\.0\.2, which is not this machine/, "another machine's address");
is_refused('db1', 'sudo cairn init db9', qr/cannot resolve the name db9/, 'an unknown name');
is_refused('db1', 'sudo cairn init --set partitions=3', qr/not a power of two/, 'an option that the node rejects');
is_refused('db1', 'sudo cairn init --set data=/home/data', qr/cannot write below/, "a directory outside the service's sandbox");
on_db1('cairn put precious 1');
is_refused('db1', 'sudo cairn init', qr/in use: it has keys/, "a key in the package's node");
is(on_db1('cairn get precious && cairn del precious >/dev/null'), '1', 'which is still there');
as_root('db1', 'echo "zone = a" >>/etc/cairn/cairnd.conf');
is_refused('db1', 'sudo cairn init', qr/has been edited/, 'an edited configuration');
as_root('db1', q(sed -i '$d' /etc/cairn/cairnd.conf));

follow($GUIDE);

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
is(on_db1('cairn user list | grep -v "^ "'), "admin (no token)\napp (no token)\n", 'there is no anonymous user');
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
like(on_db1('cairn status'), qr/\A(?!.*db5)/s, 'the cluster has not admitted it');

# --- Routine work

follow($MONITORING, 'Check the cluster', 'Probes and metrics', 'Open the web page');
SKIP: {
    if (system('command -v prometheus >/dev/null') != 0) {
        @steps = grep { $_->{page} ne $MONITORING } @steps;
        skip 'prometheus is not installed (mk/deps.sh monitoring)', 1;
    }
    follow($MONITORING);
    as_root('db1', 'systemctl stop prometheus');
}
follow($USERS);

follow($BACKUP, 'Take a backup', 'Back up every night');
my ($user, $job) = as_root('db1', 'cat /etc/cron.d/cairn-backup') =~ /^(?:\S+ ){5}(\S+) ([^%]*)\n\z/;
as_root('db1', "setpriv --reuid $user --regid $user --init-groups --reset-env sh -c '$job'");
like(on_db1('cairn restore --list /backup/cairn'), qr/^\s*2\s/m, "the job works in cron's environment");
on_db1('cairn del app/mode');
follow($BACKUP, 'Verify backups', 'Restore');
is(on_db1('cairn get app/mode'), 'live', 'a deleted key is restored');
follow($BACKUP);
follow($EXPORT);

follow($UPGRADE);

# --- Volumes

follow($VOLUMES);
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

# --- Changes and accidents

follow($MEMBERSHIP, 'Restart a node', 'Stop a node for long maintenance');
follow($RECOVERY, 'The node crashes repeatedly', 'The node exits with `ERR_CORRUPT` and a log segment');
as_root('db3', 'rm -r /var/lib/cairn/db3');
follow($RECOVERY, 'A data directory is lost');
follow($MEMBERSHIP, 'Add a node', 'Zones, weights and rebalancing', 'Drain a node', 'Remove a node');

# Adds db4 again, with its data gone, to a cluster that the page says stays degraded.
sub add_to_degraded {
    my ($output) = @_;
    my ($health) = grep { $_->{section} eq 'Add a node' && $_->{commands} eq "cairn health\n" } @steps;
    local @$health{qw(status output)} = (1, $output);
    as_root('db4', 'ip link set eth0 up; rm -rf /var/lib/cairn/db4');
    follow($MEMBERSHIP, 'Add a node');
}

as_root('db3', 'systemctl poweroff');
add_to_degraded("degraded: 4 nodes, 128 partitions\ndb3: unreachable…");
follow($MEMBERSHIP, 'Replace a lost machine');

as_root($_, 'systemctl poweroff') for qw(db2 db4);
follow($RECOVERY, 'A majority is lost');
like(on_db1('cat rescued.jsonl'), qr{"app/mode"}, 'the stale read has rescued the keys');
is(on_db1('echo again >/mnt/app/motd; cairn get app/motd'), "again\n", 'the recovered cluster takes writes');
add_to_degraded("degraded: 2 nodes, 128 partitions\n…fewer than 3 replicas, some only 2…");

is(shut_down(), 0, 'the machines are gone');

# --- By hand

start_machines(@NAMES, 'db4');
follow($GUIDE, 'A cluster on three machines', '1. Install the packages');
follow($TLS);
on_db1('scp cairn/build/deb/cairn-{server,client}_*.deb db4:; ssh db4 sudo apt install -y "./cairn-*.deb"');
as_reader('sudo cairn init --set partitions=1', 'db4');
is_refused('db4', 'sudo cairn init --address 10.77.0.4', qr/see "Starting over"/, 'init with another address');
my ($start_over) = grep { $_->{before} =~ /^## Starting over/m } code_blocks('docs/operations/setup.md');
is_deeply(as_reader($start_over->{text}, 'db4')->{db4}, [0, ''], 'the machine starts over');
is_refused('db4', 'sudo cairn init --set partitions=1 --set http=0.0.0.0:7480', qr/start cairnd` failed/,
    'an option that only the service rejects');
like(on_db1('cairn invite db4 | ssh db4 sudo cairn join --no-wait'), qr/^db4 has joined/m, 'such a cluster can invite too');
as_root('db4', <<'SH');
echo 'cairn-server cairn-server/remove-data boolean true' | debconf-set-selections
DEBIAN_FRONTEND=noninteractive dpkg --purge cairn-server
SH
is(as_root('db4', 'ls /etc/cairn'), "backup.env\nstandby.env\n", "a purge with the data removes the node's key");

is(join('', map { "$_->{page}: $_->{commands}" } grep { !$_->{has_run} } @steps), '', 'every block has run');
is(shut_down(), 0, 'these machines are gone too');

done_testing;
