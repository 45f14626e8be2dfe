#!/usr/bin/perl
# Shows losses that leave every remaining backup intact: the newest backup, the keys file at the end
# of an old chain, and the users of a damaged backup.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Damage qw(flip);
use Cairn::Mount qw(read_bytes);
use Cairn::Standby qw(must);

my $top       = tempdir(CLEANUP => 1);
my $directory = "$top/backup";
sub new_cluster { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) }
sub said { my ($cluster, @command) = @_; return join ' ', $cluster->cairn(@command) }
my $source = new_cluster();

# --- Both files of the newest backup
must($source, qw(put k 1));
must($source, 'backup', $directory) for 1, 2;
my $series = read_bytes("$directory/series");
unlink glob "$directory/000002*";
like(said($source, 'verify', $directory), qr/\A1 good backups: 1\n.*no longer holds the last/s,
    "verify misses the newest backup, run $_") for 1, 2;
ok(wait_until('the report', sub { said($source, 'health') =~ /damaged or lost/ }), 'so does health');
must($source, qw(backup --full), $directory);
isnt(read_bytes("$directory/series"), $series, 'its number is not used again in the same series');
like(said($source, 'verify', $directory), qr/\A0 2 backups.*intact/, 'a new backup ends the report');
is((run_command([ bin('cairn'), '--endpoints', $source->endpoints, '--token-file', "$top/none",
    'verify', $directory ]))[0], 0, 'verify needs no credentials');

# --- A keys file that no other backup needs
rename "$directory/000001.keys", "$top/keys" or die "rename: $!";
like(said($source, 'verify', $directory), qr/\A1 .*one: 1\n.*000001\.keys is missing/s,
    'verify misses an old keys file');
rename "$top/keys", "$directory/000001.keys" or die "rename: $!";
like(said($source, 'verify', $directory), qr/\A0 /, 'until it is back');

# --- The users
my @root = ('--token-file', "$top/root");
must($source, qw(user add root --admin --save), "$top/root");
must($source, qw(user remove anonymous), @root);
must($source, 'backup', $directory, @root) for 3, 4;
flip("$directory/000004.keys", 100);
my $target = new_cluster();
like(said($target, qw(restore --skip-damaged), $directory), qr/\A1 .*those of backup 3/s,
    'lost users are taken from the backup before');
like(said($target, qw(get k)), qr/\A1 .*authentication required/s, 'so the cluster is not open');
is(must($target, qw(get -o raw k), @root), 1, 'and their tokens work');
flip("$directory/000003.keys", 100);
$target = new_cluster();
like(said($target, qw(restore --skip-damaged), $directory), qr/\A1 .*lost its users.*nothing was restored/s,
    'without such a backup, restore refuses an open cluster');
must($target, qw(user add own --admin --save), "$top/own");
unlike(said($target, qw(restore --skip-damaged --token-file), "$top/own", $directory), qr/nothing was restored/,
    'but not one with users');
done_testing;
