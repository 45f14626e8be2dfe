#!/usr/bin/perl
# Shows that a lock file which each holder removes has one holder at a time. Two shells on each of
# two or three hosts use the usual idiom: open, lock, and begin again unless the name still leads to
# the locked inode. They hold a local directory meanwhile, which a second holder cannot make.
#
# ROUNDS=n sets the turns of each shell.
#
# Tier: slow
use strict;
use warnings;
use Fcntl qw(:DEFAULT :flock);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $script = <<'END';
take_turns() {
    turns=0
    while [ $turns -lt "$rounds" ]; do
        eval "exec 9$redirection\"\$1\""
        flock 9 || echo "flock has failed"
        if [ "$(stat -c %i - <&9)" = "$(stat -c %i "$1" 2>/dev/null)" ]; then
            mkdir "$held" || echo "two holders"
            printf %s "$text" >&9
            sleep 0.01
            rmdir "$held"
            rm "$1"
            turns=$((turns + 1))
        fi
        exec 9>&-
    done
    echo done
}
held=$1 rounds=$2 redirection=$3 text=$4
shift 4
for lock in "$@" "$@"; do
    take_turns "$lock" &
done
wait
END

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints) } 1 .. 3;
my $held    = tempdir(CLEANUP => 1) . '/held';

# Two descriptors of a new file that is not stored yet. Its first lock finds another host's file.
my $count;
for my $case (map { [ O_TRUNC, $_ ], [ 0, $_ ] } 0, 1) {
    my ($creation, $first) = @$case;
    $count++;
    my ($here, $there) = map { $_->path("early$count") } @mounts[ 0, 1 ];
    my @files = map { sysopen my $file, $here, O_WRONLY | O_CREAT | $_ or die "$here: $!"; $file } $creation, O_TRUNC;
    sysopen my $theirs, $there, O_WRONLY | O_CREAT or die "$there: $!";
    flock $theirs, LOCK_EX or die "flock: $!";
    ok(!flock($files[$first], LOCK_EX | LOCK_NB), "case $count: descriptor $first meets the other host's lock");
    unlink $there or die "unlink: $!";
    close $theirs;
    flock $files[ 1 - $first ], LOCK_EX or die "flock: $!";
    close $_ for @files;
    ok(!-e $there, 'the other descriptor does not bring the removed file back');
}

for my $hosts (2, 3) {
    for ([ '>', '' ], [ '>>', '' ], [ '>', 'pid' ], [ '>>', 'pid' ]) {
        my @locks = map { $_->path('lock') } @mounts[ 0 .. $hosts - 1 ];
        my (undef, $out, $err) =
            run_command([ 'bash', '-c', $script, 'bash', $held, $ENV{ROUNDS} // 4, @$_, @locks ], timeout => 300);
        is("$out$err", "done\n" x (2 * $hosts), "$hosts hosts, with 9$_->[0]lock" . ($_->[1] && ', into which the holder writes'));
    }
}
is($_->unmount, 0, 'umount') for @mounts;
done_testing;
