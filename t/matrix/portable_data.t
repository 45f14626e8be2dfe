#!/usr/bin/perl
# Shows that two architectures share their formats. Each reads the data directory and the backup
# that the other wrote, and their nodes form one cluster. BUILD and OTHER_BUILD name the two builds;
# `make matrix-arm64-data` runs this test with an emulated arm64 build as the second.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Released;

my @builds = ($ENV{BUILD} // 'build', $ENV{OTHER_BUILD} // die "set OTHER_BUILD to a build directory\n");
# qemu-user first maps a file's range as anonymous memory, which fails for the default of 64 GiB.
my @common = qw(--partitions 16 --map-bytes 256MiB);

sub cairn {
    my ($cluster, @arguments) = @_;
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '60s', @arguments);
    $exit eq '0' or die "cairn $arguments[0]: exit $exit: $err";
    return $out;
}

# The sizes reach each CRC routine and LMDB's overflow pages. Keys and values have bytes above 127.
sub write_keys {
    my ($cluster, $prefix) = @_;
    cairn($cluster, 'mput', { input => join '', map { "$prefix/\xc3\xa9$_\t" . "\xe2\x82\xac$_" x $_ . "\n" } 1 .. 200 });
    cairn($cluster, 'mput', '--atomic', { input => "$prefix/one\t1\n$prefix/two\t2\n" });
    cairn($cluster, 'put', "$prefix/binary\xff", { input => join('', map {chr} 0 .. 255) x 300 });
    cairn($cluster, 'put', '--ttl', '1h', "$prefix/expiring", 'soon');
    cairn($cluster, 'del', "$prefix/one");
}
my $keys_per_write = 203;
my $large = join '', map { pack 'N', $_ } 1 .. 2_500_000;    # stored in chunks

sub digest {
    my ($cluster) = @_;
    my $digest = Released::digest($cluster);    # skips tree/large
    $digest !~ /^exit/ or die $digest;
    return $digest;
}

sub counters { return decode_json(cairn($_[0], '-o', 'json', 'status', "n$_[1]"))->{counters} }

sub start {
    my ($cluster, @arguments) = @_;
    $cluster->start(1, @arguments);
    $cluster->wait_ready;
}

# A single node, because other replicas could repair what it cannot read.
for my $pair ([@builds], [reverse @builds]) {
    my ($writer, $reader) = @$pair;
    note "$writer writes, $reader reads";
    local $ENV{BUILD} = $writer;
    my @arguments = (@common, qw(--flush-idle-ms 1h));
    my $node = Cairn::Cluster->new(standalone => 1, args => \@arguments);
    write_keys($node, 'flushed');
    cairn($node, 'put', 'tree/large', { input => $large });
    is($node->stop(1), 0, 'the writer flushes its store and stops');
    start($node);
    write_keys($node, 'logged');
    my $written = digest($node);
    is($written =~ tr/\n//, 2 * $keys_per_write, 'it has all keys');
    my $backup = $node->folder . '/backup';
    cairn($node, 'backup', $backup);
    $node->kill9(1);

    $ENV{BUILD} = $reader;
    start($node, qw(--scrub-interval-ms 1000));
    is(digest($node), $written, 'the reader finds the same keys in the store and the log');
    ok(cairn($node, 'get', 'tree/large') eq $large, 'and the large value');
    like(cairn($node, 'ttl', 'flushed/expiring'), qr/[1-9]/, 'and the TTL');
    wait_until('a scrub', sub { counters($node, 1)->{scrubs} }, 120);
    is_deeply([@{ counters($node, 1) }{qw(log_holes replicas_damaged scrub_failures)}], [0, 0, 0], 'it finds no damage');
    write_keys($node, 'later');
    my $extended = digest($node);
    is($node->stop(1), 0, 'it adds keys and stops');

    my $restored = Cairn::Cluster->new(standalone => 1, args => \@arguments);
    cairn($restored, 'restore', $backup);
    my @values = map { s/^(\S+ \S+).*/$1/gmr } digest($restored), $written;    # versions are new
    is($values[0], $values[1], 'it restores the backup');
    $restored->destroy;

    $ENV{BUILD} = $writer;
    start($node);
    is(digest($node), $extended, 'the writer can take the directory back');
    $node->destroy;
}

# With n1 stopped, every write needs one node of each architecture.
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => \@common);
$cluster->program(3, "$builds[1]/bin/cairnd");
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_back($_) for $cluster->nodes;
is($cluster->stop(1), 0, 'a node of a mixed cluster stops');
write_keys($cluster, 'mixed');
my @digests = map { local $ENV{BUILD} = $_; digest($cluster) } @builds;
is($digests[0] =~ tr/\n//, $keys_per_write, 'the other two store all keys');
is($digests[1], $digests[0], 'and both clients read the same');

done_testing;
