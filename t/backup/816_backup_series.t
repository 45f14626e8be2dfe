#!/usr/bin/perl
# Shows a backup directory while its cluster is replaced by a restored one, a directory that has
# lost backups, and backups that cannot see all keys or would be lost with the cluster.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Follow;
use Cairn::Mount qw(can_mount read_bytes);
use Cairn::Standby qw(must);

my $top       = tempdir(CLEANUP => 1);
my $directory = "$top/backup";
my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);

sub said   { return join ' ', $cluster->cairn(@_) }
sub series { return read_bytes("$directory/series") }

must($cluster, qw(put k 1));
my $backup = Cairn::Follow->start($cluster, $directory, qw(--every 1s));
$backup->wait_layers(1);
my $series = series();
$cluster->kill9(1);
rename $cluster->folder(1), $cluster->folder . "/old" or die "rename: $!";
$cluster->start(1);
$cluster->wait_ready;
my $has_ended = eval { wait_until('the end', sub { defined $backup->result }, 30); 1 };
is($has_ended && $backup->result, 1, '--follow exits when the cluster is replaced');
$backup->stop('KILL');

my $last = decode_json(must($cluster, qw(restore --list -o json), $directory))->[-1];
my $other = qr/another cluster \($last->{series}\).* 1 keys .*--at $last->{number}\b/;
like(said('backup', $directory), qr/\A1 .*restore from it first/s, 'the new cluster needs --full');
like(said('backup', $directory, '--full'), qr/\A0 .*new series.*$other/s, 'which warns');
isnt(series(), $series, 'and names the new series');
like(said('restore', $directory), qr/\A0 0\n.*$other/s, 'restore names the series that has keys');
like(said(qw(restore --list), $directory), qr/ $last->{series}\n.* [0-9a-f]{8}\n/, 'so does --list');

must($cluster, qw(backups forget), decode_json(must($cluster, qw(backups list -o json)))->[0]{name});
is(must($cluster, 'restore', $directory, '--at', $last->{number}), "1\n", '--at chooses it');
my $note = qr/\A0 .*note: no backup since the cluster was restored/s;
ok(wait_until('the note', sub { said('health') =~ $note }), 'a restored cluster asks for a backup');
must($cluster, 'backup', "$top/elsewhere");
is(scalar @{ decode_json(must($cluster, qw(backups list -o json))) }, 1, 'until it has any');

# --- A directory that has gone back in time
$series = series();
must($cluster, 'backup', $directory);
my ($number) = must($cluster, 'backup', $directory) =~ /^backup (\d+)/;
is(series(), $series, 'a series keeps its name');
unlink glob sprintf '%s/%06d*', $directory, $number;
like(said('backup', $directory), qr/\A0 .*no longer holds the last backup/s, 'a loss is noticed');
isnt(series(), $series, 'and ends the series, which protects its copy');

# --- Exclusions
must($cluster, qw(history keep), '', qw(--for 1d --exclude *.db));
must($cluster, 'put', $_, 'data') for qw(app.db deleted);
must($cluster, 'backup', "$top/ruled");
must($cluster, qw(del deleted));
my $point = decode_json(must($cluster, qw(log deleted -o json)))->[0]{transaction};
like(said('backup', "$top/ruled", '--at', $point), qr/\A0 backup 2: 2 keys.* 1 gone/,
    'an excluded key is not recorded as deleted');
like(said('restore', "$top/ruled", qw(--at 2 --into copy/)), qr/\A0 2\n.*excluded keys/s,
    'restore says what such a backup lacks');

SKIP: {
    skip 'cannot mount', 1 if !can_mount();
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/files');
    for my $options ([], ['--follow']) {
        like(said('backup', $mount->path('backup'), @$options), qr/\A1 .*on a mount of the cluster itself/s,
            "a backup @$options into the cluster itself is refused");
        ok(!-e $mount->path('backup/lock'), 'and leaves no lock file');
    }
    must($cluster, qw(put files/backup/lock mine));
    said('backup', $mount->path('backup'));
    is(read_bytes($mount->path('backup/lock')), 'mine', 'one that was there before stays');
}
done_testing;
