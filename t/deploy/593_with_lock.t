#!/usr/bin/perl
# Shows that the script with-lock of docs/reference/mount.md keeps its lock while the command shuts
# down, even if the command has closed its descriptors and the signal goes to the whole group, as
# systemd's does. The script works the same on any file system, so this needs no mount.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock);
use File::Temp qw(tempdir);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

my $run = tempdir(CLEANUP => 1);
my ($script) = read_bytes('docs/reference/mount.md') =~ /^(# usage: with-lock .*?)^END$/ms
    or die 'the page has no script';
write_bytes("$run/with-lock", $script);

# The shutdown lasts until the test allows it to end.
my $service = <<'END';
exec 9>&-
trap ': >stopping; until [ -e end ]; do sleep 0.1; done; exit 7' TERM
sleep 0.5
: >started
while :; do sleep 0.1; done
END

my $pid = fork // die "fork: $!";
if ($pid == 0) {
    setpgrp;
    chdir $run or die "chdir: $!";
    open STDERR, '>', 'errors' or die "errors: $!";
    exec qw(sh with-lock lock sh -c), $service or die "exec: $!";
}
END { local $?; kill 'KILL', -$pid if $pid }

sub is_free {
    open my $lock, '<', "$run/lock" or die "lock: $!";
    return flock $lock, LOCK_EX | LOCK_NB;
}

wait_until('the service to start', sub { -e "$run/started" });
ok(!is_free(), 'the lock is held while the service runs');
kill 'TERM', -$pid;
wait_until('the service to get the signal', sub { -e "$run/stopping" });
sleep 0.2;
ok(!is_free(), 'and while it shuts down');
write_bytes("$run/end", '');
waitpid $pid, 0;
is($? >> 8, 7, 'its exit status is passed on');
wait_until('the lock to be released', \&is_free);

done_testing;
