#!/usr/bin/perl
# Shows that a node serves reads and deletes on a full ext4 and a full XFS, which the sizing guide
# recommends. Unlike the tmpfs of 240_full.t, they allocate late, and need blocks for their metadata.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Short qw(must_run);

plan skip_all => 'needs root' if $> != 0;
plan skip_all => 'no loop device here' if system('test -b "$(losetup --find 2>/dev/null)"') != 0;
Cairn::Mount::hide_others();

my $top  = tempdir(CLEANUP => 1, DIR => Cairn::Cluster::data_root());
my $disk = "$top/disk";
mkdir $disk;
END { local $?; run_command([ qw(umount --lazy), $disk ]) if $disk }

sub lines { return join '', map { "$_\t$_" . 'x' x 10_000 . "\n" } @_ }

# A sync releases the blocks that the file system had set aside, so this takes several rounds.
sub fill_disk {
    run_command([ 'sh', '-c', 'for round in 1 2 3; do cat /dev/zero >>"$0"; sync -f "$0"; done', "$disk/ballast" ], timeout => 120);
    cmp_ok((`df -k --output=avail $disk` =~ /(\d+)\s*\z/)[0], '<', 1024, 'another program has filled the disk');
}

sub check_full_disk {
    my $cluster = Cairn::Cluster->new(standalone => 1, folder => $disk, args => [qw(--partitions 4 --flush-idle-ms 100)]);
    my @keys    = map {"old/$_"} 1000 .. 1999;
    my $flushes = sub { wait_until('a flush', sub { $cluster->node_status(1) =~ /"store_overlay_bytes":\s*0\b/ }) };
    my $deletes = sub {
        is(($cluster->cairn('del', splice @keys, 0, 300))[0], 0, "keys can be deleted $_[0]");
        $flushes->();
        ok(($cluster->cairn('scan', 'old/'))[1] eq lines(@keys), 'exactly the others remain');
    };
    my $write = sub { $cluster->cairn('mput', { input => lines(map {"$_[0]/$_"} 1000 .. 1999) }) };
    wait_until('the reserve', sub { -s "$disk/n1/reserve" });
    is(($write->('old'))[0], 0, 'keys are written');
    $flushes->();

    # A program that goes on writing would also take the reserve when the node frees it.
    $cluster->pause(1);
    fill_disk();
    $cluster->resume(1);
    my $count = 0;
    wait_until('a refusal', sub { ($cluster->cairn('put', 'probe/' . ++$count, 'x' x 100_000))[2] =~ /ERR_DISK_FULL/ });
    $deletes->('while writes are refused');

    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    $deletes->('after a crash');

    unlink "$disk/ballast";
    wait_until('writes to work again', sub { ($write->('new'))[0] eq '0' });
    is($cluster->stop(1), 0, 'the node takes writes again, and stops in order');
    $cluster->destroy;
}

for my $type (qw(ext4 xfs)) {
  SKIP: {
        must_run([ qw(truncate --size 320M), "$top/image" ]);
        must_run([ "mkfs.$type", '-q', "$top/image" ]);
        my ($exit, undef, $error) = run_command([ qw(mount -o loop), "$top/image", $disk ]);
        unlink "$top/image";
        skip "the kernel has no $type", 1 if read_bytes('/proc/filesystems') !~ /\t$type$/m;
        $exit eq '0' or die "cannot mount $type: $error";
        subtest $type => \&check_full_disk;
        must_run([ 'umount', $disk ]);
    }
}

done_testing;
