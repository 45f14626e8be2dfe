#!/usr/bin/perl
# With -o notify, the calls that raise events race with programs that use the same files. Shows that
# those programs still get the right sizes, and no ESTALE. NOTIFY_ROUNDS sets the number of rounds.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(opened);
use Cwd ();
use Fcntl qw(:DEFAULT :seek);
use IO::Handle;
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $rounds  = $ENV{NOTIFY_ROUNDS} // 60;
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=100s,$_") } 'ac,notify', 'noac';

sub put { my ($name, @rest) = @_; my $result = write_bytes($there->path($name), @rest); $result eq 1 or die "$name: $result" }

# Each round meets the child at another point of its call.
sub stagger { select undef, undef, undef, $_[0] % 10 / 10_000 }

# The event of a program is a SETATTR, and the file of a hard link has no path of its own.
for my $kind (qw(plain program link large)) {
    put($kind, $kind eq 'large' ? 'x' x (3 << 20) : 'x');
    chmod 0755, $there->path($kind) or die "chmod: $!" if $kind eq 'program';
    link $there->path($kind), $there->path('other') or die "link: $!" if $kind eq 'link';
    my $reader = opened($here->path($kind), O_RDONLY);
    sysseek $reader, 0, SEEK_END;
    my @wrong;
    for my $round (1 .. ($kind eq 'large' ? $rounds / 4 : $rounds)) {
        put($kind, "line $round\n", O_WRONLY | O_APPEND);
        stagger($round);
        sysread $reader, my $line, 4096;
        push @wrong, $round if $line !~ /line $round\n\z/;
    }
    is("@wrong", '', "a reader gets each line that another host has appended: $kind");
}

{
    put('resized', 'x');
    my ($mine, $theirs) = map { opened($_->path('resized'), O_RDWR) } $here, $there;
    my @wrong;
    for my $round (1 .. $rounds) {
        my $size = $round + $round % 2 * 1000;
        truncate $theirs, $size and $theirs->sync or die "truncate: $!";
        stagger($round);
        push @wrong, $round if sysseek($mine, 0, SEEK_END) != $size;
    }
    is("@wrong", '', 'a writer finds the end of a file that another host has grown or shrunk');
}

# The same with late invalidations, which make the kernel ignore the reply that should lower the size.
{
    my $shim = Cwd::abs_path($ENV{BUILD} // 'build') . '/t/kernel_shim.so';
    my $slow = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=100s,ac,notify',
        launcher => [ 'env', "LD_PRELOAD=$shim", 'SHIM_STORE_US=20000' ]);
    put('shrunk', 'x' x 100);
    my ($mine, $theirs) = map { opened($_->path('shrunk'), O_RDWR) } $slow, $there;
    my @wrong;
    for my $size (reverse 80 .. 99) {
        truncate $theirs, $size and $theirs->sync or die "truncate: $!";
        select undef, undef, undef, $size % 2 * 0.02;    # the child goes first in every second round
        push @wrong, $size if sysseek($mine, 0, SEEK_END) != $size;
    }
    is("@wrong", '', 'also if the kernel is slow to drop pages');
    close $mine;
    is($slow->unmount, 0, 'umount');
}

# The child opens a file for writing, and must not be taken for a holder of the writer's descriptor.
{
    my @wrong;
    for my $round (1 .. $rounds) {
        put('rewritten', 'theirs');
        my $mine = opened($here->path('rewritten'), O_WRONLY | O_TRUNC);
        syswrite $mine, $round;
        put('rewritten', 'theirs');
        stagger($round);
        close $mine or die "close: $!";
        push @wrong, $round if read_bytes($there->path('rewritten')) ne $round;
    }
    is("@wrong", '', 'a file is stored when its close returns');
}

# The kernel needs the old parent's lock to move a dentry. New keys keep the child busy there.
{
    mkdir $there->path($_) or die "mkdir: $!" for qw(new taken done);
    my (@held, @wrong);
    for my $round (1 .. $rounds) {
        mkdir $there->path("new/$round") or die "mkdir: $!";
        put("new/$round/f", 'data');
        opendir $held[$round], $here->path("new/$round") or die "opendir: $!";
    }
    for my $round (1 .. $rounds) {
        $cluster->cairn('txn', { input => join '', map {"put new/busy$round-$_ x\n"} 1 .. 200 }) if $round % 10 == 1;
        rename $there->path("new/$round"), $there->path("taken/$round") or die "rename: $!";
        my $path = ("taken/$round", "done/$round")[ $round % 6 ] // "taken/beside$round";
        push @wrong, "rename to $path: $!" if $round % 6 && !rename $here->path("taken/$round"), $here->path($path);
        my $read = read_bytes($here->path("$path/f"));
        push @wrong, "$path: $read" if $read ne 'data';
    }
    is(join('; ', @wrong), '', 'a directory in use that another host has moved is found, and moved again');
}

unlike($here->log_text, qr/notify:/, 'the mount has logged no warning');
is($_->unmount, 0, 'the mount ends') for $here, $there;
done_testing;
