#!/usr/bin/perl
# Protects a packaged cluster with one command, destroys its nodes and its backup directory, and
# restores it on a new machine from the off-site copy, as docs/guides/backup.md says. The remote is
# rclone's WebDAV server on loopback. It also tries the refusals and failures of `cairn protect`.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Examples;
use Cairn::Json qw(decode_json);
use Cairn::Machines qw(start_machines as_root as_reader shut_down);
use Cairn::Network;
use Cairn::Packages;
use Cairn::Walkthrough qw(prints);

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Cairn::Network->unshare_or_skip;

my @NODES = qw(db1 db3 db4);    # db2 would start PostgreSQL
my $here  = 'db1';
my %replace;
my $protect = 'sudo cairn protect /backup/cairn';

sub attempt { return @{ as_reader($_[0], $here)->{$here} } }
sub said    { return join ' ', attempt(@_) }
sub soon    { prints(@_, $here)->() }

sub works {
    my ($status, $output) = attempt(@_);
    $status eq '0' or die "$_[0]: $status\n$output", as_root($here, 'tail /run/cairn-*.log || true');
    return $output;
}

sub is_refused {
    my ($command, $message) = @_;
    my $state = 'find /etc/cairn /etc/systemd/system /backup /srv -maxdepth 2 ! -path "/backup/*/*" \
        -printf "%p %u %m\n" 2>&1 | sort; cat /etc/cairn/backup/*.env 2>&1 || true';
    my $before = as_root($here, $state);
    like(said($command), qr/\A[1-7] .*$message/s, "refused: $command");
    is(as_root($here, $state), $before, 'and nothing has changed');
}

# The bucket is outside all machines. Returns the guide, after its step that defines the remote.
sub define_remote {
    as_root($here, 'mkdir -p /run/homes/bucket
        rclone serve webdav /run/homes/bucket --addr 127.0.0.1:8080 --user u --pass p >/run/rclone.log 2>&1 &');
    soon('cat /run/rclone.log', qr/started on/);
    works('echo secret >backup.password; rclone config create s3 webdav url=http://127.0.0.1:8080 user=u pass=p');
    my $guide = Cairn::Examples->new('docs/guides/backup.md', replace => \%replace);
    $guide->run('config create', with => \&attempt, check => sub { like($_[0], qr/type = crypt/, 'it encrypts') });
    return $guide;
}

sub state_of_cluster {
    my @keys = map { decode_json($_) } split /\n/, works('cairn export - 2>/dev/null');
    for my $key (@keys) {
        $key->{mtime} //= $key->{modified_at};
        $key->{link} &&= 'linked';
        delete @$key{qw(version modified_at)};
    }
    my %lists = map { $_ => works("cairn $_ list | awk '{ print \$1, \$2 }'") } qw(history index);
    return { keys => \@keys, users => works('cairn user list'), %lists };
}

start_machines(@NODES, 'db5');
is($_->[0], 0, 'the packages are installed') or diag $_->[1]
    for values %{ as_reader('sudo dpkg -i /run/packages/cairn-{server,client}_*.deb', @NODES, 'db5') };
like(works('sudo cairn init --set partitions=4'), qr/sudo cairn protect DIR\n\z/, 'init ends by naming the command');
works("cairn invite $_ | ssh $_ sudo cairn join") for @NODES[ 1, 2 ];
works(<<'SH');
mkdir -p tree/bin; seq 200000 >tree/large; echo a >tree/bin/a; chmod 750 tree/bin/a
ln tree/bin/a tree/hard; ln -s bin/a tree/soft
cairn history keep app/ --for 30d
cairn import tree --prefix app/
seq 300 | sed 's|.*|rows/&\t{"n":&}|' | cairn mput
cairn index create rows/ n
cairn user add app --read app/ --write app/ --no-token
SH
define_remote();

# --- Refusals

is_refused('cairn protect /backup/cairn', 'needs root.*cairn backup /backup/cairn --follow');
as_root($here, 'rmdir /run/systemd/system');
is_refused($protect, 'needs systemd.*--follow');
as_root($here, 'mkdir -p /run/systemd/system /srv/other; touch /srv/other/notes; mkdir -m 700 /srv/private');
is_refused('sudo cairn protect /tmp/backup',       'cannot keep backups in');
is_refused('sudo cairn protect backup',            'absolute path');
is_refused('sudo cairn protect /srv/other',        'other files than backups');
is_refused('sudo cairn protect /srv/private/copy', 'cannot reach');
is_refused("$protect --offsite unknown:",          'rclone config');

# --- The one command, and the disaster

my $guide = Cairn::Examples->new('docs/guides/backup.md');
$guide->run('--offsite', with => \&attempt, check => sub {
    like($_[0], qr{^All keys are backed up.* db1:/backup/cairn to vault:$}ms, 'it shows the backup and the copy');
    unlike($_[0], qr/cannot be (?:read|pruned)/, 'the trial of pruning succeeds');
    unlike(works('rclone lsf -R vault:'), qr/trial/, 'and leaves nothing');
});
my $state = state_of_cluster();
cmp_ok(scalar @{ $state->{keys} }, '>', 300, 'the cluster has data');
like($state->{users}, qr/^backup-db1 \(no token\)\n +backup/m, 'the services have a backup user');
is(works('systemctl is-enabled cairn-backup; systemctl is-enabled cairn-offsite'), "enabled\n" x 2, 'both start at boot');
is(works('sudo find /backup/cairn /etc/cairn/backup/*.key /var/lib/cairn-backup/rclone.conf -maxdepth 0 -printf "%u %m,"'),
    'cairn-backup 700,cairn-backup 600,cairn-backup 600,', 'their data and secrets are private');
soon('cairn health', qr/\Aok(?!.*no backup).*^last backup/ms);

as_root($here, 'flock /backup/cairn/series systemctl poweroff');    # not in the middle of an upload
as_root($_, 'systemctl poweroff; rm -rf /var/lib/cairn /var/lib/cairn-backup /backup /etc/cairn') for @NODES;

$here = 'db5';
works('sudo cairn init --set partitions=2');
$guide = define_remote();
my $shown = '3f9a12c4-20260131T120000Z-07be';
($replace{$shown}) = works('rclone lsf vault:') =~ m{\A(\S+)/\n\z} or die 'the remote does not have one series';
$guide->run('rclone lsf', with => \&attempt);
$guide->run('cairn restore', with => \&attempt, check => sub { is_deeply(state_of_cluster(), $state, 'everything is back') });

# --- A new series beside the old one

works('sudo mv /backup/fetched /backup/cairn');
is_refused($protect, 'another cluster.*--new-series');
like(said("$protect --new-series"), qr/\A0 .*^The earlier series \w{8} takes [\d.]+ .iB, and never expires/ms, 'the old series stays');
works('rclone config create wrong webdav url=http://127.0.0.1:8080 user=u pass=wrong');
is_refused("$protect --new-series --offsite wrong:", 'cairn-offsite has failed: .*401');
$guide->run('--offsite', with => \&attempt, check => sub { is(works('rclone lsf vault: | wc -l'), "2\n", 'also off-site') });
$guide->done;

# --- Failures, and health's advice

as_root($here, 'mkdir -p /srv/small; mount -t tmpfs -o size=64k small /srv/small');
like(said('sudo cairn protect /srv/small'), qr/\A1 .*No space left.*former settings/s, 'a failed first backup changes no settings');
soon('pgrep -af "cairn backu[p] "; cairn backups list', qr{\A\d+ \S+ backup /backup/cairn (?!.*small)}s);

as_root($here, 'systemctl disable --now cairn-offsite; systemctl stop cairn-backup
    chown -R root /backup/cairn; systemctl start cairn-backup');
soon('cairn health', qr/^1 backup has failed .*Permission denied.*sudo cairn protect DIR/m);
works("cairn user remove backup-db5; $protect");
soon('cairn health', qr/\Aok/);

works('sudo cairn backup /var/lib/cairn-backup/backup');
is(works('sudo find /var/lib/cairn-backup ! -user cairn-backup'), '', "root leaves the service's default directory to it");

# --- A machine without the CA's key

works('mv .config/cairn elsewhere; sudo rm /etc/cairn/backup/client.*');
is_refused($protect, "the CA's key is not here");
works('mv elsewhere .config/cairn; cairn invite --client backup-db5 | sudo cairn join --dir /etc/cairn/backup');
like(said("rm .config/cairn/ca.key; $protect"), qr/\A0 .*^All keys/ms, 'that advice works');

# --- Clusters without TLS

as_root($here, 'cairnd --standalone --data /srv/plain --listen 127.0.0.1:7500 --partitions 1 --reserve-bytes 0 >/run/plain.log 2>&1 &');
my $plain = 'sudo env CAIRN_CLIENT_FILE=/dev/null cairn --endpoints 127.0.0.1:7500 --timeout 60s';
soon("$plain health", qr/\Aok/);
like(said("$plain protect /backup/plain && $plain user list"), qr/\A0 (?!.*backup-db5).*^All keys/ms, 'a cluster without users gets none');
works("$plain user add admin --admin --save /root/token");
like(said("$plain --token-file /root/token protect /backup/plain"), qr/\A0 .*^All keys/ms, 'with users, the service gets a token');

works('sudo dpkg --purge cairn-server cairn-client');
is(as_root($here, 'pgrep -u cairn-backup || true; find /etc/cairn /etc/systemd/system -name protect.conf -o -name token; ls /backup'),
    "cairn\nplain\n", 'a purge leaves only the backups');
is(shut_down(), 0, 'the machines are gone');
done_testing;
