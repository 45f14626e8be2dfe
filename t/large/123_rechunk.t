#!/usr/bin/perl
# Shows that a large file that is written in place gets smaller chunks, and that this changes nothing
# for another host, hard links, holes, history, quotas, backups and the latest release's clients.
# The mount's simulator adds crashes and races (t/sim/mount/counter.c).
#
# Tier: slow
use strict;
use warnings;
use Fcntl qw(SEEK_SET);
use File::Temp qw(tempdir);
use IO::Handle;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Seed;
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(counters_of released_build);

my $RELEASED = released_build() . '/bin';
my $MIB      = 1 << 20;
my $backup   = tempdir(CLEANUP => 1);
my @OPTIONS  = (standalone => 1, timeout => '60s', args => [qw(--partitions 16)]);
my $cluster  = Cairn::Cluster->new(@OPTIONS);
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $bytes = '';
$bytes .= pack('N', $_) x 256 for 1 .. 10 * 1024;

sub open_file {
    open my $file, '+<:raw', $_[0]->path('d/db') or die "open: $!";
    return $file;
}

sub write_at {
    my ($file, $at, $part) = @_;
    sysseek($file, $at, SEEK_SET) && syswrite($file, $part) == length $part or die "write: $!";
    $bytes .= "\0" x ($at - length $bytes) if $at > length $bytes;
    substr $bytes, $at, length $part, $part;
}

# Changes a page in each of the first ten MiB. Returns the MiB that the node has logged for that.
sub checkpoint {
    my ($file, $before) = (open_file(@_), counters_of($cluster, 1)->{log_bytes});
    write_at($file, $_ * $MIB + 4096 * int rand 256, pack('N', rand 2**32) x 1024) for 0 .. 9;
    $file->sync && close $file or die "sync: $!";
    return (counters_of($cluster, 1)->{log_bytes} - $before) / $MIB;
}

sub has_bytes { return ok(read_bytes($_[0]->path('d/db')) eq $bytes, $_[1]) }

mkdir $mount->path('d') or die "mkdir: $!";
write_bytes($mount->path('d/db'), $bytes);
my $file = open_file($mount);
write_at($file, 16 * $MIB, 'a tail after a hole');
close $file or die "close: $!";
link $mount->path('d/db'), $mount->path('d/link') or die "link: $!";
must($cluster, qw(quota set d/ --bytes 200MiB));
must($cluster, qw(snapshot create before d/));
must($cluster, 'backup', $backup);
my $original = $bytes;

# --- The mount first has to learn that the cluster has room.
my $first_proposal = counters_of($cluster, 1)->{proposals};
my ($keeper, @costs) = open_file($mount);
push @costs, checkpoint($mount) until @costs == 20 || @costs && $costs[-1] < 1;
close $keeper;
cmp_ok($costs[0],  '>', 10,  'at first, each page costs a full chunk');
push @costs, checkpoint($mount);    # the previous one may have completed the copy
cmp_ok($costs[-1], '<', 0.6, 'afterwards, each page costs a small chunk');
my $proposals = counters_of($cluster, 1)->{proposals} - $first_proposal;
cmp_ok($proposals - 12 * @costs, '<', 13 * 32, 'the copy leaves the hole out');
has_bytes($other, 'another host reads the file');
cmp_ok(checkpoint($other), '<', 0.6, 'and writes as cheaply');
ok(read_bytes($mount->path('d/link')) eq $bytes, 'the hard link follows');
ok(must($cluster, qw(get d/db --at before)) eq $original, 'history keeps the old chunks');

my $replaced = counters_of($cluster, 1)->{store_replaced_bytes};
checkpoint($mount);
cmp_ok(counters_of($cluster, 1)->{store_replaced_bytes} - $replaced, '<', $MIB,
    'replaced chunks count by their size');

my @get = ("$RELEASED/cairn", '--endpoints', $cluster->endpoints, qw(--timeout 60s get d/db));
ok((run_command(\@get, timeout => 120))[1] eq $bytes, "the latest release's cairn get reads it");
my $old = Cairn::Mount->new(source => $cluster->endpoints, program => "$RELEASED/cairn-fuse",
    options => 'timeout=60s');
has_bytes($old, 'so does its mount');
cmp_ok(checkpoint($old), '<', 0.6, 'which keeps the small chunks');
is($old->unmount, 0, 'unmounted');

must($cluster, 'backup', $backup);
my $restored = Cairn::Cluster->new(@OPTIONS);
must($restored, 'restore', $backup);
ok(must($restored, qw(get d/db)) eq $bytes, 'an incremental backup spans the change');

# --- No reference could list this many small chunks.
must($cluster, qw(quota set d/ --bytes 1TiB));
ok(truncate($other->path('d/db'), 256 << 30), 'the file can still grow to 256 GiB') or diag $!;
truncate $mount->path('d/db'), length $bytes or die "truncate: $!";
has_bytes($mount, 'and keeps its bytes');
is($_->unmount, 0, 'unmounted') for $mount, $other;
done_testing;
