#!/usr/bin/perl
# Runs the examples of docs/guides/standby.md with single nodes: a drill, a planned switch, and the
# promotion of a second standby that was stopped before a mistake.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Examples;
use Cairn::Mount qw(can_mount);
use Cairn::Shell;
use Cairn::Standby qw(must);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my ($source, $standby, $drill, $stopped) =
    map { Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4)]) } 1 .. 4;
my $shell     = Cairn::Shell->new(CAIRN_ENDPOINTS => $source->endpoints);
my $directory = $shell->directory . '/live';
my %replace   = (
    'sudo '                        => '',
    '/backup/live'                 => $directory,
    'backup /backup/live --follow' => "backup $directory --follow --every 1s",
    'db1:7400,db2:7400,db3:7400'   => $source->endpoints,
    'db1:7400'                     => $source->endpoints,
    'dr1:7400,dr2:7400,dr3:7400'   => $standby->endpoints,
    'dr1:7400'                     => $standby->endpoints,
    'test1:7400'                   => $drill->endpoints,
);
my $examples = Cairn::Examples->new('docs/guides/standby.md', shell => $shell, replace => \%replace);

sub works {
    my ($exit, $output) = $shell->run($_[0]);
    $exit == 0 or die "$_[0] exits with $exit: $output";
}

sub follows {
    my ($cluster, $mode) = @_;
    wait_until("the mode $mode", sub { ($cluster->cairn(qw(get -o raw mode)))[1] eq $mode });
    like(($cluster->cairn(qw(put probe 1)))[2], qr/ERR_READ_ONLY/, "a standby has the mode $mode");
}

sub is_live {
    my ($cluster, $mode) = @_;
    is(must($cluster, qw(get -o raw mode)), $mode, "the promoted cluster has the mode $mode");
    is(($cluster->cairn(qw(put probe 1)))[0], 0, 'and takes writes');
}

# The rows are only in the database's log.
works(<<'SH');
export TMPDIR=$PWD
cairn history keep '' --for 1d
cairn put mode first
sqlite3 app.db 'PRAGMA journal_mode = WAL; CREATE TABLE orders (id); INSERT INTO orders VALUES (1), (2)' \
    '.system cairn put app.db - <app.db; cairn put app.db-wal - <app.db-wal'
SH

$examples->run('backup /backup/live --follow', check => sub {
    follows($standby, 'first');
    must($source, qw(put mode good));
    follows($standby, 'good');
});
my $follower = Cairn::Standby->start($stopped, 'restore', $directory, '--follow');
$examples->run('health', repeat => qr/health/);

my $mount = Cairn::Mount->new(source => $standby->endpoints, options => 'hard');
$replace{'/mnt/standby'} = $mount->root;
my ($report) = grep { /sqlite3/ } map { $examples->replaced($_->{text}) } $examples->left;
$examples->run('sqlite3', check => sub { like($_[0], qr/^2\n\z/m, 'the copy has both rows') });
isnt(($shell->run($report))[0], 0, 'a second run fails instead of reading the old snapshot');
is($mount->unmount, 0, 'the mount ends');

$examples->run('test1', check => sub { follows($drill, 'good') });
$examples->run('test1', check => sub { is_live($drill, 'good') });
follows($_, 'good') for $standby, $stopped;
$follower->stop('TERM');

# --- Failing over

works('kill %1; wait %1');
must($source, qw(put mode last));
$examples->run('backup /backup/live', check => sub { follows($standby, 'last') });
$examples->run('--promote', check => sub { is_live($standby, 'last') });

$replace{'dr1:7400'} = $stopped->endpoints;
$examples->run('--as-is', check => sub { is_live($stopped, 'good') });

# --- The way back

must($source, qw(put lost 1));
$examples->run('--list', check => sub {
    $replace{POINT} = ($_[0] =~ /"point": *"([^"]+)"/g)[-1];
    is(must($source, qw(get -o raw mode --at), $replace{POINT}), 'last', 'the point of the last backup');
});
$examples->run('POINT', check => sub { like($_[0], qr/\Acreate\s+lost\n\z/, 'the lost write') });
$examples->done;
done_testing;
