#!/usr/bin/perl
# Shows how the daemon starts under mount(8). It is named cairn-fuse. It stays in its caller's
# process group until the mount stands, which autofs needs, and then has a session of its own.
# The mount has -o hard, so that it waits for a stopped node while the test looks at it.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX qw(WNOHANG);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(read_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);
my $top     = tempdir(CLEANUP => 1);
mkdir "$top/mnt" and symlink bin('cairn-fuse'), "$top/mount.cairn" or die "$top: $!";
END { local $?; Cairn::Mount::detach("$top/mnt", 1) if $top && Cairn::Mount::is_mounted("$top/mnt") }

sub process {
    my %fields;
    @fields{qw(name parent group session)} = read_bytes("/proc/$_[0]/stat") =~ /\((.*)\) \S (\d+) (\d+) (\d+)/;
    return \%fields;
}

$cluster->stop(1);
my $helper = fork // die "fork: $!";
if ($helper == 0) {
    open STDERR, '>', "$top/log" and exec "$top/mount.cairn", $cluster->endpoints, "$top/mnt", '-o', 'hard,timeout=1s';
    POSIX::_exit(127);
}
END { kill KILL => $helper if $helper }
wait_until('the daemon to wait', sub { read_bytes("$top/log") =~ /waiting for the cluster/ });
my ($daemon) = grep { (process($_)->{parent} // 0) == $helper } map {/(\d+)/} glob '/proc/[0-9]*';
is(process($daemon)->{name},  'cairn-fuse', 'the daemon has its own name');
is(process($daemon)->{group}, getpgrp,      "before it mounts, it is in its caller's process group");

$cluster->start(1);
wait_until('the helper to exit', sub { waitpid($helper, WNOHANG) == $helper });
is($?, 0, 'the helper succeeds');
undef $helper;
ok(Cairn::Mount::is_mounted("$top/mnt"), 'when the mount stands');
is(process($daemon)->{session}, $daemon, 'the daemon has detached by then');

done_testing;
