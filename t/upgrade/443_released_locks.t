#!/usr/bin/perl
# Shows that a mount of the latest release and a current one take turns with locks, in a cluster at
# the newest feature level and in one that is held at the release's. It covers flock and ranges,
# tables with a waiter's line, a shared counter, and living and dead holders on either side.
# t/mount/basics/551_mount_released.t covers renames and appends.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use File::Temp qw(tempdir);
use List::Util qw(uniq);
use POSIX ();
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(known_level wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);
use Cairn::Scale qw(in_parallel);
use Cairn::Upgrade qw(level_of released_build released_level);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $released = released_build() . '/bin/cairn-fuse';
my %other    = (released => 'current', current => 'released');
my @sides    = sort keys %other;
my @levels   = uniq released_level(), known_level();
my @kinds    = qw(flock range);
my $local    = tempdir(CLEANUP => 1);

# Options: is_shared, waits, and for a range its first byte. A range has 10 bytes.
sub take {
    my ($file, $kind, %how) = @_;
    return flock $file, ($how{is_shared} ? LOCK_SH : LOCK_EX) | ($how{waits} ? 0 : LOCK_NB) if $kind eq 'flock';
    my $range = pack 's s x4 q q l x4', $how{is_shared} ? F_RDLCK : F_WRLCK, 0, $how{first} // 10, 10, 0;
    return fcntl $file, $how{waits} ? F_SETLKW : F_SETLK, $range;
}

sub opened { sysopen my $file, $_[0], O_RDWR | O_CREAT or die "$_[0]: $!"; return $file }

sub attempt {
    my ($path, @how) = @_;
    my $file = opened($path);
    return error_of(sub { take($file, @how) });
}

# Starts a process that waits for a lock, and keeps it until it is ended. Returns its pid.
my %lockers;
END { kill 'KILL', keys %lockers }

sub start_locker {
    my ($path, @how) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        my $file = eval { opened($path) };
        $file && take($file, @how, waits => 1) and write_bytes("$local/$$", '') and sleep 1000;
        POSIX::_exit(1);
    }
    $lockers{$pid} = 1;
    return $pid;
}

sub holds { return -e "$local/$_[0]" }

sub granted {
    my ($pid) = @_;
    wait_until('a lock', sub { holds($pid) }, 60);
    return $pid;
}

sub end_locker {
    my ($pid) = @_;
    kill 'KILL', $pid;
    waitpid $pid, 0;
    delete $lockers{$pid};
    unlink "$local/$pid";
}

my (%clusters, %mounts);

sub program_of { return $_[0] eq 'released' ? $released : undef }

sub new_mount {
    my ($level, $side) = @_;
    return Cairn::Mount->new(source => $clusters{$level}->endpoints, program => program_of($side), options => 'timeout=60s');
}

# Whether a lock table has a line of this process.
sub has_line {
    my ($level, $pid) = @_;
    return ($clusters{$level}->cairn(qw(scan .cairn-locks/ -o json)))[1] =~ /(?:flock|fcntl) \w+ \d+ \d+ $pid /;
}

sub exclusion {
    my ($level, $kind, $side) = @_;
    my ($here, $there) = map { $mounts{$level}{$_}->path("exclusion-$kind-$side") } $side, $other{$side};
    my $reader = granted(start_locker($here, $kind, is_shared => 1));
    is(attempt($there, $kind), 'EAGAIN', "a shared lock of the $side mount excludes a writer");
    is(attempt($there, $kind, is_shared => 1), 'none', 'but no reader');
    end_locker($reader);
    my $writer = granted(start_locker($here, $kind));
    is(attempt($there, $kind, is_shared => 1, first => 19), 'EAGAIN', 'an exclusive one excludes a reader');
    is(attempt($there, $kind, first => 20), 'none', 'but not from the next range') if $kind eq 'range';
    my $waiter = start_locker($there, $kind);
    sleep 0.3;
    ok(!holds($waiter), 'a blocking request waits');
    end_locker($writer);
    end_locker(granted($waiter));
}

# The released mount reads and rewrites a table in which a current mount is listed as waiting.
sub waiter_line {
    my ($level, $kind, $side) = @_;
    my %path   = map { $_ => $mounts{$level}{$_}->path("waiter-$kind-$side") } @sides;
    my $reader = granted(start_locker($path{$side}, $kind, is_shared => 1));
    my $waiter = start_locker($mounts{$level}{waiting}->path("waiter-$kind-$side"), $kind);
    wait_until("the waiter's line", sub { has_line($level, $waiter) });
    is(attempt($path{released}, $kind), 'EAGAIN', "beside a waiter's line, the $side mount's lock still excludes");
    my $second = granted(start_locker($path{released}, $kind, is_shared => 1));
    end_locker($reader);
    sleep 0.3;
    ok(!holds($waiter), 'the released mount can add a shared lock, which the waiter respects');
    end_locker($second);
    granted($waiter);
    is(attempt($path{released}, $kind, is_shared => 1), 'EAGAIN', 'then the waiter holds the lock');
    end_locker($waiter);
}

sub counter {
    my ($level, $kind) = @_;
    my @paths = map { $mounts{$level}{$_}->path("counter-$kind") } @sides, @sides;
    write_bytes($paths[0], 0);
    my @counted = in_parallel(sub {
        for (1 .. 25) {
            my $file = opened($_[0]);
            take($file, $kind, waits => 1) and sysread $file, my $count, 10 or die "$_[0]: $!";
            sysseek $file, 0, 0 and syswrite $file, $count + 1 and close $file or die "$_[0]: $!";
        }
        return 1;
    }, @paths);
    is(@counted . ' ' . read_bytes($paths[0]), '4 100', 'two processes on each mount lose no increment');
}

sub first_lock_of_reader {
    my ($level, $side) = @_;
    my $reader = Cairn::Mount->new(source => $clusters{$level}->endpoints, program => program_of($side), options => 'timeout=60s,ro');
    my $path   = $mounts{$level}{ $other{$side} }->path("read-only-$side");
    write_bytes($path, 'x');
    open my $file, '<', $reader->path("read-only-$side") or die "open: $!";
    flock $file, LOCK_EX or die "flock: $!";
    is(attempt($path, 'flock'), 'EAGAIN', "level $level: the first lock of a read-only $side mount excludes the other");
    close $file;
    is($reader->unmount, 0, 'umount');
}

for my $level (@levels) {
    $clusters{$level} = Cairn::Cluster->new(nodes => 1, args => [ '--feature-level-max', $level ]);
    wait_until("level $level", sub { level_of($clusters{$level}) == $level });
    $mounts{$level} = { (map { $_ => new_mount($level, $_) } @sides), waiting => new_mount($level, 'current') };
}

# These cases begin first, because each must last longer than a silent session does.
my @cases;
for my $level (@levels) {
    for my $side (@sides) {
        my $doomed = new_mount($level, $side);
        for my $kind (@kinds) {
            my %mount = (living => $mounts{$level}{$side}, dead => $doomed);
            for my $fate (sort keys %mount) {
                my $file   = "$fate-$kind-$side";
                my $holder = granted(start_locker($mount{$fate}->path($file), $kind));
                my $waiter = start_locker($mounts{$level}{ $other{$side} }->path($file), $kind);
                push @cases, { name => "level $level, $kind of a $fate $side mount", fate => $fate, holder => $holder, waiter => $waiter };
            }
        }
        kill 'KILL', $doomed->pid;
    }
}
my $began = time;

for my $level (@levels) {
    for my $kind (@kinds) {
        subtest "level $level, $kind" => sub {
            exclusion($level, $kind, $_) for @sides;
            waiter_line($level, $kind, $_) for @sides;
            counter($level, $kind);
        };
    }
    first_lock_of_reader($level, $_) for @sides;
}

sleep 0.1 until time > $began + 16;
for my $case (@cases) {
    if ($case->{fate} eq 'living') {
        ok(!holds($case->{waiter}), "$case->{name}: the other mount still waits");
        end_locker($case->{holder});
    }
    ok(eval { granted($case->{waiter}) }, "$case->{name}: the other mount gets the lock");
}
end_locker($_) for keys %lockers;

is($_->unmount, 0, 'umount') for map { values %$_ } values %mounts;
done_testing;
