#!/usr/bin/perl
# Shows that a large value is written to each node's disk once, and that deleting it returns its
# space without a compaction. A chunk file that is lost is repaired from another node, and one that
# nothing refers to is removed.
#
# The bytes are counted by the kernel, as all that a node's threads for files pass to write calls.
#
# Tier: short
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use File::Copy qw(copy);
use List::Util qw(sum0);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Upgrade qw(counters_of);

my $CHUNKS  = 48;
my $SIZE    = $CHUNKS << 20;
my $cluster = Cairn::Cluster->new(
    nodes   => 3,
    timeout => '60s',
    args    => [qw(--partitions 16 --flush-idle-ms 100 --keep-replaced 1s --compact-after 0)]
);

sub store_files { return glob $cluster->folder($_[0]) . '/store/chunks/*/*' }
sub log_files   { return glob $cluster->folder($_[0]) . '/log/*.chunk' }
sub count       { return scalar @_ }

sub bytes_written {
    my @threads = grep { read_bytes("$_/comm") =~ /^cairn-(log|flush|read|file)$/ }
      glob '/proc/' . $cluster->pid($_[0]) . '/task/*';
    return sum0 map { read_bytes("$_/io") =~ /^wchar: (\d+)$/m } @threads;
}

sub is_at_rest {
    my ($n, $files) = @_;
    return count(store_files($n)) == $files && !count(log_files($n));
}

# A new log fills its spare segments with zeroes.
for my $n ($cluster->nodes) {
    wait_until('the spare segments', sub { count(glob $cluster->folder($n) . '/log/*.log') >= 3 });
}
my $value  = join '', map { pack('N', $_) x (1 << 18) } 1 .. $CHUNKS;
my %before = map { $_ => bytes_written($_) } $cluster->nodes;
is(($cluster->cairn(qw(put large -), { input => $value }))[0], 0, 'a large value is stored');
for my $n ($cluster->nodes) {
    wait_until("n$n to flush it and to cut its log", sub { is_at_rest($n, $CHUNKS) }, 60);
    my $counters = counters_of($cluster, $n);

    # After a stall, the client may send a chunk again.
    my $sent  = $counters->{log_chunk_files} << 20;
    my $ratio = (bytes_written($n) - $before{$n}) / $sent;
    ok($ratio >= 1 && $ratio <= 1.1, sprintf 'n%d writes %.3f bytes per byte', $n, $ratio);
    wait_until('the count of bytes',
        sub { counters_of($cluster, $n)->{store_chunk_file_bytes} == $SIZE });
    cmp_ok(counters_of($cluster, $n)->{store_used_bytes}, '>', $SIZE, 'and counts them as used');
}

is($cluster->stop(3), 0, 'n3 stops');
like(($cluster->cairn('inspect', $cluster->folder(3) . '/log'))[1],
    qr/^    entry .* file removed$/m, 'inspect shows the entries that had files');
my ($lost, $other) = store_files(3);
my @orphans = ("${other}000", $cluster->folder(3) . '/log/1-1-999999-1.chunk');
copy($other, $_) or die "$_: $!" for @orphans;
unlink $lost     or die "$lost: $!";
$cluster->start(3, qw(--scrub-interval-ms 1000));
$cluster->wait_back;
wait_until('the repair', sub { counters_of($cluster, 3)->{replicas_repaired} >= 1 }, 60);
wait_until('the replaced files and the orphans to go', sub { is_at_rest(3, $CHUNKS) }, 60);
ok(!grep({ -e } @orphans), 'the scrub has a lost file repaired, and orphans are removed');

# A stale read may go to any replica that runs.
$cluster->wait_healthy(60);
$cluster->stop($_) for 1, 2;
my (undef, $read) = $cluster->cairn(qw(--consistency stale get large));
is(md5_hex($read), md5_hex($value), 'n3 returns what was stored');
$cluster->start($_) for 1, 2;
$cluster->wait_back;

is(($cluster->cairn(qw(del large)))[0], 0, 'the value is deleted');
for my $n ($cluster->nodes) {
    wait_until("n$n to remove its files", sub { is_at_rest($n, 0) }, 60);
    cmp_ok(-s $cluster->folder($n) . '/store/data.mdb', '<', $SIZE / 10, "n$n has its space back");
}

done_testing;
