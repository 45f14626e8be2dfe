#!/usr/bin/perl
# Shows what `cairn backup` and its relatives do after an operator's mistake.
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

must($source, qw(put a x));

# Without the file, a second command could write into the directory at the same time.
my $backup = Cairn::Follow->start($source, "$folder/unlocked", qw(--every 1s));
$backup->wait_layers(1);
unlink "$folder/unlocked/lock" or die "lock: $!";
is($backup->stop, 3, '--follow ends when its lock file is removed');
like($backup->output, qr{unlocked/lock was removed or replaced}, 'and says why');

done_testing;
