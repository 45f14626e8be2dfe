#!/usr/bin/perl
# With -o notify, a new directory gives IN_CREATE even if a local process has found it first. That
# process keeps its working directory, and what it has mounted there. It comes first because the
# test stops the child that raises events.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes);
use File::Temp qw(tempdir);
use Test::More;
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 8)]);

sub put {
    my ($exit, undef, $err) = $cluster->cairn('txn', { input => join '', map {"put $_ x\n"} @_ });
    $exit eq '0' or die "txn: $err";
}

put('w/end', 'busy/0');
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s,notify');
my $busy    = Cairn::Inotify->inotifywait($mount->path('busy'));
my $watcher = Cairn::Inotify->inotifywait('-r', $mount->path('w'));

# The event of a second write comes after those of all earlier changes.
sub events { return join '; ', map { put('w/end'); $watcher->until(qr/^CLOSE_WRITE end$/) } 1, 2 }

sub children { return map { split ' ', read_bytes($_) =~ s/^error.*//r } glob '/proc/' . $mount->pid . '/task/*/children' }

# A child can end before the signal arrives, so this tries until one has stopped.
sub stop_child {
    my $stopped;
    wait_until('a child to stop', sub {
        put(map {"busy/$_"} 1 .. 100);
        kill 'STOP', children() for 1 .. 50;
        ($stopped) = grep { read_bytes("/proc/$_/stat") =~ /\) T / } children();
    });
    return $stopped;
}

# Makes a directory, and returns a process that has run the script on it.
sub found_by {
    my ($name, $script, @launcher) = @_;
    my $child = stop_child();
    put("w/$name/sub/f");
    my $finder = Cairn::Inotify->new(@launcher, 'sh', '-ec', "$script; echo Watches established.; exec sleep 600",
        'sh', $mount->path("w/$name"));
    kill 'CONT', $child;
    return $finder;
}

my $finder = found_by('new', 'cd "$1/sub"');
if (like(events(), qr/CREATE,ISDIR new\b/, 'a directory that is in use is reported as created')) {
    is(readlink "/proc/$finder->{pid}/cwd", $mount->path('w/new/sub'), 'a working directory in it keeps its path');
    wait_until('its watch', sub { $watcher->watches($mount->path('w/new/sub')) });
    put('w/new/sub/later');
    like(events(), qr/CLOSE_WRITE later/, 'a recursive watcher hears of later changes in it');
}
$finder->stop;

# getcwd would fail during the event, so a process waits outside for a quarter of a second.
my $child = stop_child();
put('w/awaited/f');
my $start = clock_gettime(CLOCK_MONOTONIC);
is(read_bytes($mount->path('w/awaited/f')), 'x', 'a directory can be entered although its event is stuck');
cmp_ok(clock_gettime(CLOCK_MONOTONIC) - $start, '>', 0.2, 'but only after a wait');
kill 'CONT', $child;
like(events(), qr/CREATE,ISDIR awaited/, 'the event follows');

# As in a container, the directory has another path in another namespace.
my $volume = tempdir('cairn volume XXXXXX', DIR => '/tmp', CLEANUP => 1);
$finder = found_by('bound', qq{mount --bind "\$1" "$volume"; mount -t tmpfs inner "$volume/sub"}, qw(unshare -m));
like(events(), qr/MODIFY,ISDIR bound/, 'a directory with a mount inside is reported as modified');
like(read_bytes("/proc/$finder->{pid}/mountinfo"), qr/ tmpfs inner /, 'and keeps that mount');
my $neighbour = found_by('bou', 'cd "$1"');
like(events(), qr/CREATE,ISDIR bou\b/, 'which does not affect another directory');

$_->stop for $finder, $neighbour, $watcher, $busy;
unlike($mount->log_text, qr/notify:/, 'the mount has logged no warning');
is($mount->unmount, 0, 'the mount ends');
done_testing;
