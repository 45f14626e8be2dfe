#!/usr/bin/perl
# Shows that programs which read a log get no error, no zeros and no line twice while a local process
# appends to it, and this host or another keeps emptying it. The programs are in
# t/lib/log_followers.py. An argument selects the cases whose names contain it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use IO::Handle;
use JSON::PP qw(decode_json);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 4)]);
my $shim    = abs_path($ENV{BUILD} // 'build') . '/t/kernel_shim.so';
my %hosts   = (
    'this kernel' => [],
    'Linux 6.1'   => [ launcher => [ 'env', "LD_PRELOAD=$shim", 'SHIM_NO_DIRECT_MMAP=1' ] ],
);
my $other = Cairn::Mount->new(source => $cluster->endpoints);
my $logs  = 0;

sub follow {
    my ($name, $here, $cutter, $view) = @_;
    return if @ARGV && index($name, $ARGV[0]) < 0;
    my $log = 'log' . ++$logs;
    my $followers = 'node,fgets,sendfile,tail';
    my (undef, $out, $err) = run_command(
        [ qw(python3 -B t/lib/log_followers.py), $here->path($log), "$view/$log", $cutter->path($log), $followers ],
        timeout => 300);
    my $faults = eval { decode_json($out) } or return fail("$name: $out$err");
    is($faults->{$_}, '', "$name: $_") for sort keys %$faults;
}

# The first reader uses the kernel's pages, if it has a cache lease. The second bypasses them, because
# the log has a writer by then. fstat shows both the same size, so they must have the same bytes.
sub compare_readers {
    my ($kind, $here) = @_;
    my $log = 'log' . ++$logs;
    write_bytes($other->path($log), "an old line\n" x 100);
    read_bytes($here->path($log)) for 1 .. 20;
    open(my $first,    '<',  $here->path($log)) or die "open: $!";
    open(my $appender, '>>', $here->path($log)) or die "open: $!";
    open(my $second,   '<',  $here->path($log)) or die "open: $!";
    truncate($other->path($log), 0) or die "truncate: $!";
    syswrite($appender, "a new line\n") && $appender->sync or die "append: $!" for 1, 2;
    my @seen = map { local $/; scalar readline $_ } $first, $second;
    is($seen[1], $seen[0], "$kind: two readers of a log have the same version after a local append");
}

# tail -F reopens a log only if its name has another inode number. A local append can give the log an
# earlier number back, which must not make it meet the number of a version that is still being read.
sub compare_numbers {
    my ($kind, $here) = @_;
    my $log = 'log' . ++$logs;
    my $rewrite = sub {
        write_bytes($other->path($log), "version $_[0]\n" x 100);
        read_bytes($here->path($log));
    };
    $rewrite->(1);
    read_bytes($here->path($log)) for 1 .. 20;
    open(my $first,    '<',  $here->path($log)) or die "open: $!";
    open(my $appender, '>>', $here->path($log)) or die "open: $!";
    $rewrite->(2);
    open(my $tail, '<', $here->path($log)) or die "open: $!";
    my $number = (stat $tail)[1];
    $rewrite->(3);
    syswrite($appender, "a new line\n") && $appender->sync or die "append: $!";
    open(my $last, '<', $here->path($log)) or die "open: $!";
    $rewrite->(4);
    my $is_noticed = (stat $here->path($log))[1] != $number;
    ok($is_noticed || readline($tail) eq "version 4\n", "$kind: a reader that is left behind can notice the new version");
}

# The kernel cuts its pages only when the truncating process runs again. A follower that saw the new
# size before that, and still read the old pages, would repeat the whole log.
sub compare_size_and_pages {
    my ($kind, $here, $call, $cut) = @_;
    my $path = $here->path('log' . ++$logs);
    write_bytes($path, "an old line\n" x 1000);
    read_bytes($path) for 1 .. 20;
    open(my $reader,   '<',  $path) or die "open: $!";
    open(my $appender, '>>', $path) or die "open: $!";
    syswrite($appender, "a new line\n") && $appender->sync or die "append: $!";
    my $first_line = sub {
        sysseek($reader, 0, 0) or die "seek: $!";
        sysread($reader, my $line, 12) // die "read: $!";
        return $line;
    };
    $first_line->() for 1, 2;
    open(my $cutter, '-|', $^X, qw(-MTime::HiRes=sleep -e), "$cut or die \$!", $path) or die "perl: $!";
    $first_line->(), sleep 0.001 while -s $reader;
    is($first_line->(), '', "$kind, $call: a reader that has seen the size 0 gets no old line");
    close $cutter or die 'the truncation failed';
}

# An open drops the pages. The sleep lets the reader load them again.
my %cuts = (
    'truncate'          => 'truncate(shift, 0)',
    'ftruncate'         => 'open(F, ">>", shift) && sleep(0.1) && truncate(F, 0)',
    'ftruncate, O_RDWR' => 'open(F, "+<", shift) && sleep(0.1) && truncate(F, 0)',
    'open with O_TRUNC' => 'open(F, ">", shift)',
);
for my $kind (sort keys %hosts) {
    my @variables = ('SHIM_TRUNCATION_US=50000', $kind eq 'Linux 6.1' ? 'SHIM_NO_DIRECT_MMAP=1' : ());
    my $slow = Cairn::Mount->new(source => $cluster->endpoints, launcher => [ 'env', "LD_PRELOAD=$shim", @variables ]);
    compare_size_and_pages($kind, $slow, $_, $cuts{$_}) for sort keys %cuts;
    is($slow->unmount, 0, 'umount');
}

for my $kind (sort keys %hosts) {
    my $here = Cairn::Mount->new(source => $cluster->endpoints, @{ $hosts{$kind} });
    compare_readers($kind, $here);
    compare_numbers($kind, $here);
    follow("$kind, emptied by another host", $here, $other, $here->root);
    follow("$kind, emptied by this host",    $here, $here,  $here->root);
    if ($kind eq 'this kernel' && $> == 0) {
        my $view = tempdir();
        system(qw(mount --bind -o ro), $here->root, $view) == 0 or die 'cannot bind the mount';
        follow("$kind, read through a read-only bind mount", $here, $other, $view);
        system(qw(umount --lazy --internal-only), $view) == 0 or die 'cannot remove the bind mount';
        rmdir $view;
    }
    is($here->unmount, 0, 'umount');
}

is($other->unmount, 0, 'umount');
done_testing;
