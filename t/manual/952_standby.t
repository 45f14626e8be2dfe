#!/usr/bin/perl
# Follows docs/guides/standby.md as printed, on two clusters of three machines that `init` and `join`
# have built: a drill, a planned switch, and the promotion of a standby that was stopped earlier.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Machines qw(start_machines as_reader shut_down);
use Cairn::Network;
use Cairn::Packages;
use Cairn::Walkthrough qw(prints all_of);

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Cairn::Network->unshare_or_skip;

my @SOURCE = qw(db1 db2 db3);
my @ALL    = (@SOURCE, qw(dr1 dr2 dr3));
my %replace;
my $guide = Cairn::Walkthrough->new('docs/guides/standby.md', replace => \%replace);

sub works {
    my ($commands, @names) = @_;
    $_->[0] eq '0' or die "$commands exits with $_->[0]: $_->[1]" for values %{ as_reader($commands, @names) };
}

# Checks on dr1: of the real standby, or of the node in a directory.
sub has_mode {
    my ($mode, $after_put, $directory) = @_;
    my $cairn = ($directory ? "sudo -u cairn-backup env CAIRN_CLIENT_FILE=/backup/$directory/client.env " : '') . 'cairn';
    return all_of(prints("$cairn get -o raw mode", qr/\A$mode\z/, 'dr1'),
        prints("$cairn put probe 1 && echo stored", $after_put, 'dr1'));
}
sub follows { return has_mode($_[0], qr/ERR_READ_ONLY/, $_[1]) }
sub is_live { return has_mode($_[0], qr/^stored$/m,     $_[1]) }

start_machines(@ALL);
works("make -C cairn deb; for host in @ALL; do scp cairn/build/deb/*.deb \$host:; done", 'db1');
works('sudo dpkg -i cairn-server_*.deb cairn-client_*.deb cairn-fuse_*.deb', @ALL);

# The rows are only in the database's log.
works(<<'SH', 'db1');
sudo cairn init
for host in db2 db3; do cairn invite $host | ssh $host sudo cairn join; done
cairn user add app --read '' --write '' --no-token
cairn invite --client app | ssh dr3 cairn join
cairn history keep '' --for 1d
cairn put mode first
sqlite3 app.db 'PRAGMA journal_mode = WAL; CREATE TABLE orders (id); INSERT INTO orders VALUES (1), (2)' \
    '.system cairn put app.db - <app.db; cairn put app.db-wal - <app.db-wal'
SH

$guide->follow('Set it up',
    'tar c'      => prints('stat -c %a .config/cairn/ca.key', qr/^600$/, 'dr1'),
    'cairn init' => prints('cairn health', qr/^ok: 3 nodes/),
    'site2'      => prints('sudo cat /etc/cairn/source/client.env', qr/db3:7400/, 'dr1'),
    'enable'     => follows('first'));
works('cairn put mode good', 'db1');
follows('good')->();
$guide->follow('Watch the lag');

works('sudo cairn mount --boot :/ /mnt/standby', 'dr1');
my $report = 'Read from it';
$guide->follow($report, sqlite3 => sub { like($_[0], qr/^2\n\z/m, 'the copy has both rows') });
isnt(as_reader(($guide->section($report))[0]{text}, 'dr1')->{dr1}[0], 0,
    'a second run fails instead of reading the old snapshot');
works('sudo cairn umount --boot /mnt/standby', 'dr1');

# All commands of a machine share one file for their output.
$replace{'--follow &'} = '--follow >drill.log 2>&1 &';
$guide->follow('A drill',
    '--follow'  => follows('good', 'drill'),
    '--promote' => all_of(is_live('good', 'drill'), follows('good'),
        prints('sudo -u cairn-backup cairn invite --dir /backup/drill --client app | cairn join --dir app && echo joined',
            qr/^joined$/m),
        prints('pgrep -cx cairn', qr/\A2$/)),
    'kill'      => prints('pgrep -cx cairnd', qr/\A1$/));

my $on_stopped = 'sudo -u cairn-backup env CAIRN_CLIENT_FILE=/backup/stopped/client.env cairn restore /backup/live';
works(<<"SH", 'dr1');
sudo install -d -m 700 -o cairn-backup /backup/stopped
sudo -u cairn-backup cairn init stopped --dir /backup/stopped --address dr1:7600
$on_stopped --follow >/dev/null 2>&1 & echo \$! >pid
SH
follows('good', 'stopped')->();
works('sudo kill -KILL $(cat pid)', 'dr1');

# --- Failing over

works('cairn put mode last', 'db1');
$guide->follow('Fail over',
    'cairn backup' => all_of(follows('last'), sub { works('cairn put lost 1', 'db1') }),
    'cairnd'       => all_of(prints('pgrep -cx cairnd', qr/\A0$/), prints('systemctl is-enabled cairnd', qr/^disabled/)),
    '--promote'    => is_live('last'),
    'protect'      => prints('cairn backups list', qr{/backup/cairn}));
works(q{sed -i '/^CAIRN_ENDPOINTS=/s/db/dr/g' .config/cairn/client.env}, 'dr3');
prints('cairn put moved 1; cairn user show', qr/^app\b/m, 'dr3')->();

$replace{'sudo cairn restore /backup/live'} = $on_stopped;
$guide->follow('Promote an earlier backup', '--as-is' => is_live('good', 'stopped'));

# --- The way back

works('sudo systemctl start cairnd', @SOURCE);
$guide->follow('The way back',
    '--list' => sub {
        $replace{POINT} = ($_[0] =~ /"point": *"([^"]+)"/g)[-1];
        prints("cairn get -o raw mode --at $replace{POINT}", qr/\Alast\z/, 'db1')->();
    },
    'POINT' => sub { like($_[0], qr/\Acreate\s+lost\n\z/, 'the lost write') });
$guide->done;
is(shut_down(), 0, 'the machines are gone');
done_testing;
