#!/usr/bin/perl
# Shows what `cairn backup` and its relatives do after an operator's mistake.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster;
use Cairn::Follow qw(one_cycle);
use Cairn::Standby qw(must);

my $folder = tempdir(CLEANUP => 1);
my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub said { return join ' ', $_[0]->cairn(@_[ 1 .. $#_ ]) }

must($source, 'backup', "$folder/empty");
like(said($source, 'restore', "$folder/empty", '--follow'), qr/\A4 .*cannot be its own standby/, 'an empty source does not follow itself');
must($source, qw(put a x));

# Without the file, a second command could write into the directory at the same time.
my $backup = Cairn::Follow->start($source, "$folder/unlocked", qw(--every 1s));
$backup->wait_layers(1);
unlink "$folder/unlocked/lock" or die "lock: $!";
$backup->settle;
like(said($source, 'backup', "$folder/unlocked"), qr/another backup .* is in progress/, '--follow replaces a removed lock file');
is($backup->stop('TERM'), 0, 'and goes on');

my $directory = "$folder/backup";
one_cycle($source, $directory) for 1 .. 5;
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied(5);
$follower->stop('TERM');
like(said($standby, 'backup', "$folder/of-standby"), qr/\A0 .*is a standby, so the backup will lack/s, 'a backup of a standby warns');
unlike(said($source, 'backup', $directory), qr/standby/, 'and others do not');

# A loop stands for a file of another user, because the tests may run as root.
my $keys = "$directory/000006.keys";
rename $keys, "$folder/keys" or die "$keys: $!";
symlink $keys, $keys or die "$keys: $!";
like(said($standby, 'restore', $directory, '--promote'), qr/\A1 .*cannot use a newer backup: .*\Q$keys\E/s,
    'promotion does not pass over a backup that it cannot open');
like(said($standby, qw(put b x)), qr/ERR_READ_ONLY/, 'so the cluster stays a standby');
like(said($standby, 'restore', $directory, qw(--promote --skip-damaged)), qr/\A0 .*data of backup 5 /s, 'unless it is told to');
rename "$folder/keys", $keys or die "$keys: $!";

unlink glob "$directory/000002-*.values" or die "layer 2: $!";
my $verdict = said($source, 'verify', $directory);
like($verdict, qr/\A1 good backups: 1\n.*: 2 to 6\n/, 'verify finds a lost file');
is(scalar(() = $verdict =~ /ERR_CORRUPT/g), 1, 'and names it once, not for each later layer');

must($source, qw(snapshot schedule --hourly 3));
like(said($source, qw(snapshot schedule --hourly 2)), qr/\A4  cairn: these settings would discard/, 'errors of schedules');
like(said($source, qw(snapshot unschedule none)), qr/\A3  cairn: there is no schedule/, 'do not speak of keys');

must($source, qw(user add root --admin --keep-open --save), "$folder/root.token");
for my $options ([], ['--follow']) {
    like(said($source, 'backup', "$folder/denied", @$options), qr/\A1 .*cairn user grant NAME --backup/s,
        "a denied backup @$options names the right that it needs");
}

# Only a cluster with users has room for so many snapshots, so the users must arrive first.
my @root = ('--token-file', "$folder/root.token");
must($source, @root, qw(snapshot schedule --every 1h --keep 1000 --name), "many$_") for 1 .. 5;
must($source, @root, qw(quota set a/ --keys 7));
must($source, @root, 'backup', "$folder/many");
my $open = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
$follower = Cairn::Standby->start($open, 'restore', "$folder/many", '--follow');
$follower->wait_applied(1);
like(said($open, 'restore', "$folder/many", '--promote'), qr/\A0 promoted.*quota a\//s, 'a promotion goes on after the schedules');
like(must($open, @root, qw(snapshot schedules)), qr/many5/, 'and has room for all of them');

done_testing;
