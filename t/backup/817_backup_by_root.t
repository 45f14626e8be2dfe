#!/usr/bin/perl
# Shows that a backup by root leaves the directory usable for its service, and that the cluster goes
# on watching that service.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Follow;
use Cairn::HistoryAdmin qw(must);

plan skip_all => 'needs root' if $> != 0;

my $NOBODY    = 65534;
my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $top       = tempdir(CLEANUP => 1);
my $directory = "$top/backup";
chmod 0755, $top and mkdir $directory and chown $NOBODY, $NOBODY, $directory or die "$directory: $!";
system('cp', bin('cairn'), $top) == 0 or die 'cannot copy the program';

must($cluster, qw(put k 1));
my $service = Cairn::Follow->start($cluster, $directory, qw(--every 1s));
$service->wait_layers(1);
$service->stop('TERM');
must($cluster, 'backup', $directory, @$_) for ['--full'], [];
is(join(' ', grep { (stat)[4] != $NOBODY } glob "$directory/*"), '', "all files belong to the directory's owner");

my @owner = ('setpriv', "--reuid=$NOBODY", "--regid=$NOBODY", '--clear-groups', "$top/cairn", '--endpoints', $cluster->endpoints);
is((run_command([ @owner, qw(--timeout 30s), $_, $directory ]))[0], 0, "the owner can still run $_") for qw(backup verify);
ok(eval { wait_until('health', sub { ($cluster->cairn('health'))[1] =~ /stopped reporting/ }) },
    'health notices that the service has not come back');

chown 0, 0, $directory and chmod 0700, $directory or die "$directory: $!";
like((run_command([ @owner, qw(restore --list), $directory ]))[2], qr/Permission denied.*sudo/, 'another user is told to use sudo');

chown 0, $NOBODY, $directory and chmod 0770, $directory or die "$directory: $!";
must($cluster, 'backup', $directory);
is((run_command([ @owner, 'verify', $directory ]))[0], 0, 'a service that writes through its group gets the files too');

chown $NOBODY, $NOBODY, $directory;
unlink "$directory/lock" and link "$top/cairn", "$directory/lock" or die "link: $!";
must($cluster, 'backup', $directory);
is((stat "$top/cairn")[4], 0, 'a file that is linked into the directory is not given away');

done_testing;
