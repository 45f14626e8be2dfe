#!/usr/bin/perl
# -o notify after an outage and after its watch fell behind, under a flood, with its child process
# stopped or killed, with the mount killed, and with another file system in the way.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes write_bytes names);
use Cairn::Short qw(cairn);
use File::Temp qw(tempdir);
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16 --watch-bytes 64KiB)]);
sub flood { my ($format, $count) = @_; cairn('mput', { input => join '', map { sprintf "$format\t%s\n", $_, 'x' x 100 } 1 .. $count }) }

cairn('put', "d/$_", 'old') for qw(same changed gone sub/gone);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'notify,timeout=30s');
my $other   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $watcher = Cairn::Inotify->inotifywait($mount->path('d'));
my $pid     = $mount->pid;

# Waits for these events, in any order, and returns all that came.
sub hear {
    my %left = map { $_ => 1 } @_;
    my @lines;
    while (%left) {
        push @lines, $watcher->line;
        delete $left{ $lines[-1] };
    }
    return join '; ', @lines;
}

sub children { return map { split ' ', read_bytes($_) =~ s/^error.*//r } glob "/proc/$pid/task/*/children" }
sub state_of { return (read_bytes("/proc/$_[0]/stat") =~ /\) (\w) /)[0] // 'Z' }

# Returns the pid of a child that cannot end, because the mount is stopped while it waits for a reply.
sub catch_child {
    return wait_until('a child that waits', sub {
        kill 'CONT', $pid;
        flood('d/busy%d', 30);
        kill 'STOP', $pid;
        wait_until('the mount to stop', sub { state_of($pid) eq 'T' });
        my ($child) = children();
        return $child && wait_until('the child to wait', sub { state_of($child) =~ /[SZ]/ && state_of($child) }) eq 'S' && $child;
    }, 120);
}

subtest 'an outage' => sub {
    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    cairn('put', 'd/after', 'x');
    unlike(hear('CLOSE_WRITE after'), qr/same/, 'events continue');
};

subtest 'a watch that fell behind' => sub {
    write_bytes($other->path('target'), 'old');
    link $other->path('target'), $other->path('d/linked') or die "link: $!";
    hear('CLOSE_WRITE linked');
    kill 'STOP', $pid;
    flood('d/same-place/%d', 3000);
    cairn('put', "d/$_", 'new') for qw(changed new);
    cairn('del', "d/$_") for qw(gone sub/gone);
    write_bytes($other->path('target'), 'new');
    flood('elsewhere/%d', 3000);
    kill 'CONT', $pid;
    my $heard = hear('MODIFY changed', 'CREATE new', 'DELETE gone', 'DELETE,ISDIR sub', 'MODIFY linked');
    like($mount->log_text, qr/watch=names error=ERR_TOO_OLD/, 'is started again');
    cairn('put', 'd/after', 'y');
    unlike($heard . hear('CLOSE_WRITE after'), qr/ same(;|$)/, 'and reports what was missed, but no unchanged file');
    is(read_bytes($mount->path("d/$_")), 'new', "$_ is current") for qw(changed linked);
};

subtest 'a stopped child' => sub {
    my $child = catch_child();
    kill 'STOP', $child;
    kill 'CONT', $pid;
    wait_until('the child to stop', sub { state_of($child) =~ /[TZ]/ });
    for my $round (1 .. 20) {
        read_bytes($mount->path('d/changed'));
        cairn('put', 'd/changed', $round);
    }
    is(read_bytes($mount->path('d/changed')), 20, 'holds up no write and no read');
    cairn(@$_) for [qw(put d/brief x)], [qw(del d/brief)];
    kill 'KILL', $child if state_of($child) eq 'T';
    cairn('put', 'd/after', 'z');
    my $heard = hear('CLOSE_WRITE changed', 'CLOSE_WRITE after', 'DELETE brief', map {"CLOSE_WRITE busy$_"} 1 .. 30);
    pass('when it is killed, no event is lost');
    cmp_ok(scalar(() = $heard =~ /CLOSE_WRITE changed/g), '<=', 2, 'and the changes of a file were merged');
    like($heard, qr/DELETE brief/, 'a file that came and went meanwhile is reported as deleted');
};

subtest 'other file systems' => sub {
    my $disk = tempdir(CLEANUP => 1);
    mkdir "$disk/d";
    write_bytes("$disk/$_", 'mine') for 'x', 'd/new';
    cairn('put', "d/inner/$_", 1) for 'x', 'y';
    hear('CREATE,ISDIR inner');
    system('mount', '--bind', $disk, $mount->path('d/inner')) == 0 or die 'mount';
    cairn('del', 'd/inner/x');
    for (1, 2) {
        cairn('put', "d/end$_", 'x');
        hear("CLOSE_WRITE end$_");
    }
    is(names($mount->path('d/inner')), 'd x', 'a mount inside stays, with its files');
    system('umount', '-l', $mount->path('d/inner')) == 0 or die 'umount';

    my $covered = Cairn::Mount->new(source => $cluster->endpoints, options => 'notify,timeout=30s');
    opendir my $held, $covered->path('d') or die "opendir: $!";
    system('mount', '--bind', $disk, $covered->root) == 0 or die 'mount';
    cairn('del', 'd/new');
    wait_until('a warning', sub { $covered->log_text =~ /could not be raised/ });
    is(read_bytes("$disk/d/new"), 'mine', 'so does one that covers the mount point');
    system('umount', '-l', $covered->root) == 0 or die 'umount';
    closedir $held;
    is($covered->unmount, 0, 'the covered mount ends');
};

subtest 'a killed mount' => sub {
    my $child = catch_child();
    kill 'KILL', $mount->{pid}, $pid;
    is($mount->reap, 'signal 9', 'ends');
    ok(wait_until('the child to end', sub { state_of($child) eq 'Z' }), 'and so does its child');
    wait_until("the worker's threads to end", sub { !grep { state_of(s{^/proc/}{}r) !~ /[ZX]/ } glob "/proc/$pid/task/*" });
    like(read_bytes($mount->path('d/changed')), qr/not connected/, 'calls fail at once');
};

$watcher->stop;
is($other->unmount, 0, 'the other mount ends');
done_testing;
