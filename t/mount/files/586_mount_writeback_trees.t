#!/usr/bin/perl
# Shows that tar and git work under -o writeback: a file costs one put, and a tree that is renamed
# into place is complete although a node is killed meanwhile. The simulator tries more faults.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX ();
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
$cluster->wait_settled;
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'writeback,ac,timeout=60s');
my $there = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=60s');
my ($root, $theirs, $source) = ($mount->root, $there->root, tempdir(CLEANUP => 1));

sub shell {
    my ($exit, $out, $err) = run_command([ 'sh', '-c', $_[0] ], timeout => 200);
    return $exit eq '0' ? $out : "exit $exit: $out$err";
}

sub puts {
    my $sum = 0;
    $sum += ($cluster->node_status($_) =~ /"puts":\s*(\d+)/)[0] for $cluster->nodes;
    return $sum;
}

mkdir "$source/t";
for my $d (1 .. 4) {
    mkdir "$source/t/d$d";
    write_bytes("$source/t/d$d/f$_", "text of $d/$_\n" x $_) for 1 .. 75;
}
is(shell("cd $source && tar cf t.tar -C t . && cp -r t git && cd git && git init -q && git add d1 && " .
        'git -c user.name=a -c user.email=a@b commit -qm all'), '', 'a tree of 300 files');

my $before = puts();
is(shell("cd $root && mkdir a && tar xf $source/t.tar -C a && sync a"), '', 'tar x, then sync');
cmp_ok(puts() - $before, '<', 450, 'a file takes one put instead of two');
is(shell("tar df $source/t.tar -C $theirs/a"), '', 'another host finds all contents, modes and times');

my $pid = fork // die "fork: $!";
POSIX::_exit(system("cd $root && mkdir b.tmp && tar xf $source/t.tar -C b.tmp && mv b.tmp b") == 0 ? 0 : 1) if $pid == 0;
wait_until('tar to begin', sub { -e "$theirs/b.tmp" || -e "$theirs/b" });
$cluster->kill9(2);
waitpid $pid, 0;
is($?, 0, 'tar x, then mv, while a node is killed');
is(shell("diff -r $source/t $theirs/b"), '', 'the renamed tree is complete');

is(shell("cd $root && git clone -q file://$source/git c && sync c"), '', 'git clone');
is(shell("cd $theirs/c && git fsck --no-progress && git diff-files --name-only"), '',
    'another host finds it whole, with the times that git saw before the files were stored');

is($_->unmount, 0, 'unmounted') for $mount, $there;
done_testing;
