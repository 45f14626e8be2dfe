#!/usr/bin/perl
# Shows that a file is written and read through mounts, repaired on a node that has lost its store,
# backed up, removed and restored, all in memory that does not depend on its size. A sparse file of
# 10 GiB goes along, to show that no offset is cut to 32 bits.
#
# HUGE_MIB lists the sizes to run, and each step prints its rate. With CAIRN_TIMING=1, the last size
# must keep two thirds of the first one's rates. This run needs 39 GiB in /tmp or CAIRN_TEST_DATA:
#
#   HUGE_MIB='1024 10240' CAIRN_TIMING=1 prove -vIt/lib t/large/121_huge_file.t
#
# HUGE_NODES=1 leaves out the repair and the restore. Then HUGE_MIB='1024 20480' needs 46 GiB.
# Up to 4 GiB of that are the mount's copies of chunks, in TMPDIR or /var/tmp.
#
# Tier: short
use strict;
use warnings;
use Fcntl qw(SEEK_SET);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use IO::Handle;
use List::Util qw(max min);
use POSIX qw(WNOHANG);
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster;
use Cairn::Mount;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);

my $MIB   = 1 << 20;
my @SIZES = split ' ', $ENV{HUGE_MIB} // 96;
my $NODES = $ENV{HUGE_NODES} // 3;
my ($CLIENT_MIB_MAX, $NODE_MIB_MAX) = (80, 256);
my @ARGS  = qw(--image-bytes-per-second 1GiB --keep-replaced 1s --flush-idle-ms 500);
my %MARKS = ((1 << 32) - 3 => 'across', (10 << 30) - 3 => 'end');    # of the sparse file
my ($noise, %rates);
$noise .= pack 'N', rand 2**32 for 1 .. $MIB / 4 - 1;

sub block { return pack('N', $_[0]) . $noise }

sub write_blocks {
    my ($path, $mib) = @_;
    open my $file, '>:raw', $path or die "$path: $!";
    syswrite($file, block($_)) == $MIB or die "$path: $!" for 1 .. $mib;
    $file->sync && close $file or die "$path: $!";
}

sub check_blocks {
    my ($mib, $mode, @source) = @_;
    open my $file, $mode, $source[0], @source[ 1 .. $#source ] or die "@source: $!";
    my $bytes;
    for (1 .. $mib) {
        read($file, $bytes, $MIB) && $bytes eq block($_) or die "block $_ differs";
    }
    read($file, $bytes, 1) == 0 && close $file or die "@source: does not end properly";
}

sub write_sparse {
    my ($path) = @_;
    open my $file, '>:raw', $path or die "$path: $!";
    sysseek($file, $_, SEEK_SET) && syswrite($file, $MARKS{$_}) or die "$path: $!" for keys %MARKS;
    close $file or die "$path: $!";
}

sub cairn_command { return (Cairn::Cluster::bin('cairn'), '--endpoints', shift->endpoints, @_) }

# Mapped files are left out, because the kernel can reclaim their pages.
sub anonymous_mib {
    open my $status, '<', "/proc/$_[0]/status" or return 0;
    return (map { /^RssAnon:\s*(\d+)/ ? $1 >> 10 : () } <$status>)[0] // 0;
}

# Runs `code` in a process of its own, and meanwhile samples the memory of the nodes and the client.
# That is the mount, if one is given, or else the process itself.
sub step {
    my ($name, $mib, $cluster, $mount, $code) = @_;
    my ($began, $client, $node) = (time, 0, 0);
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>', '/dev/null' or POSIX::_exit(126);
        POSIX::_exit(eval { $code->(); 1 } ? 0 : do { warn $@; 1 });
    }
    my $deadline = $began + Cairn::Cluster::scaled(120 + $mib / 4);
    while (waitpid($pid, WNOHANG) == 0) {
        kill KILL => $pid if time > $deadline;
        $client = max $client, anonymous_mib($mount ? $mount->pid : $pid);
        $node = max $node, map { anonymous_mib($_) } grep {$_} map { $cluster->pid($_) } $cluster->nodes;
        sleep 0.02;
    }
    is($?, 0, "$mib MiB are $name");
    push @{ $rates{$name} }, $mib / (time - $began);
    note sprintf '%s: %.0f MiB/s; peak memory: client %d MiB, node %d MiB', $name,
        $rates{$name}[-1], $client, $node;
    return if $ENV{ASAN_OPTIONS};    # the sanitizer keeps freed memory
    cmp_ok($client, '<', $CLIENT_MIB_MAX, 'the client needs little memory');
    cmp_ok($node,   '<', $NODE_MIB_MAX,   'and so do the nodes');
}

# The nodes' copies or the backup, the mount's copies of chunks, and the logs.
sub check_space {
    my ($mib) = @_;
    my $root   = Cairn::Cluster::data_root();
    my $needed = max($NODES, 2) * $mib + min($mib, 4096) + $NODES * min($mib + 128, 1536);
    my ($free) = `df -m --output=avail $root` =~ /(\d+)/;
    die "$root has $free MiB free, and $needed MiB are needed\n" if $free < $needed;
}

sub write_and_read {
    my ($cluster, $mib) = @_;
    my ($writer, $reader) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
    step('written', $mib, $cluster, $writer, sub { write_blocks($writer->path('file'), $mib) });
    step('read', $mib, $cluster, $reader, sub { check_blocks($mib, '<:unix', $reader->path('file')) });
    write_sparse($writer->path('sparse'));
    is($_->unmount, 0, 'unmounted') for $writer, $reader;
}

sub repair {
    my ($cluster, $mib) = @_;
    $cluster->wait_caught_up(3);
    $cluster->stop(3);
    remove_tree($cluster->folder(3) . '/store');
    $cluster->start(3);
    step('repaired', $mib, $cluster, undef, sub {
        $cluster->wait_back(3);
        $cluster->wait_healthy(120 + $mib / 4);
    });
}

sub stored_mib { return ($_[0]->node_status($NODES) =~ /"store_chunk_file_bytes":\s*(\d+)/)[0] / $MIB }

sub remove {
    my ($cluster, $mib) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    Cairn::Cluster::wait_until('the chunks to be flushed', sub { stored_mib($cluster) >= $mib }, 120);
    step('removed', $mib, $cluster, $mount, sub {
        unlink $mount->path('file') or die "unlink: $!";
        sleep 0.2 while stored_mib($cluster) > 8;
    });
    delete $rates{removed};    # most of that time is a fixed delay
    is($mount->unmount, 0, 'unmounted');
}

sub restore {
    my ($backup, $mib) = @_;
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [ @ARGS, '--partitions', 16 ]);
    step('restored', $mib, $cluster, undef,
        sub { exec cairn_command($cluster, '--timeout', '60s', 'restore', $backup) or die $! });
    ok(eval { check_blocks($mib, '-|', cairn_command($cluster, qw(get file))); 1 }, 'with all bytes')
        or diag $@;
    for my $at (sort keys %MARKS) {
        my $range = $at . '-' . ($at + length($MARKS{$at}) - 1);
        is(($cluster->cairn(qw(get sparse --range), $range))[1], $MARKS{$at}, "sparse at $at");
    }
    $cluster->destroy;
}

for my $mib (@SIZES) {
    check_space($mib);
    my $backup  = tempdir(DIR => Cairn::Cluster::data_root(), CLEANUP => 1);
    my $cluster = Cairn::Cluster->new(nodes => $NODES, args => [ @ARGS, '--partitions', 16 ]);
    write_and_read($cluster, $mib);
    if ($NODES > 1) {
        repair($cluster, $mib);

        # The backup takes the place of one copy, and reads some chunks from the repaired one.
        $cluster->stop(1);
        remove_tree($cluster->folder(1));
    }
    step('backed up', $mib, $cluster, undef,
        sub { exec cairn_command($cluster, '--timeout', '60s', 'backup', $backup) or die $! });
    remove($cluster, $mib);
    $cluster->destroy;
    restore($backup, $mib) if $NODES > 1;
    remove_tree($backup);
}
for my $name (@SIZES > 1 ? sort keys %rates : ()) {
    timing_ok($rates{$name}[0] / $rates{$name}[-1], '<', 1.5, "a MiB is $name as fast at any size");
}
done_testing;
