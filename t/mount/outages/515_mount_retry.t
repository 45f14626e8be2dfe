#!/usr/bin/perl
# Shows that `open` and `stat` never report ESTALE for a file that another host deletes during the
# call. The kernel repeats a call only once, and a rename just before can use up that retry.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use POSIX qw(ENOENT);
use Time::HiRes qw(sleep);
use Cairn::Cluster;
use Cairn::Mount;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [ '--partitions', '16' ]);
$cluster->wait_ready;
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
mkdir $here->path('d') or die "mkdir: $!";

my $parent  = $$;
my $remover = fork // die "fork: $!";
if ($remover == 0) {
    while (getppid == $parent) {
        unlink $there->path('d/f');
        sleep rand 0.004;
    }
    POSIX::_exit(0);
}

my ($path, $found, @errors) = ($here->path('d/f'), 0);
for my $round (1 .. 1000) {
    Cairn::Mount::write_bytes("$path.new", 'x');
    stat "$path.new" or die "stat: $!";    # the kernel now caches the name
    rename "$path.new", $path or die "rename: $!";
    my $how      = ('<', 'stat', '+<', 'stat', '>>')[ $round % 5 ];
    my $is_there = $how eq 'stat' ? -e $path : open(my $file, $how, $path);
    push @errors, "round $round, $how: $!" if !$is_there && $! != ENOENT;
    $found++ if $is_there;
}
kill 'KILL', $remover;
waitpid $remover, 0;

is("@errors", '', 'the file is there, or it is not');
cmp_ok($found, '>', 0, 'and it was there in some rounds');
is($_->unmount, 0, 'a mount ends in order') for $here, $there;
done_testing;
