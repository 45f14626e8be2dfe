#!/usr/bin/perl
# Shows that nodes with default options live in containers of 512 MiB: under heavy writes, with a
# flush that hangs, with large values, and through a repair and restarts. The kernel kills a node
# that needs more.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use Cairn::Cgroup;
use Cairn::Cluster qw(wait_until);
use Cairn::Short qw(cairn);

plan skip_all => 'no control groups here' if !Cairn::Cgroup::is_available();

my $MIB = 1 << 20;
our @groups = map { Cairn::Cgroup->new(bytes => 512 * $MIB) } 1 .. 3;    # outlive the nodes

my $cluster = do {
    local $ENV{CAIRN_TEST_DATA} = '/var/tmp';    # files in a tmpfs would count as memory
    Cairn::Cluster->new(start => 0, shims => 1, timeout => '180s');
};

sub start_confined {
    my ($n) = @_;
    $cluster->launcher($n, $groups[ $n - 1 ]->launcher);
    $cluster->start($n);
}

sub patiently { return cairn(@_, { timeout => 400 }) }
sub counter   { return $cluster->node_status($_[0]) =~ /"$_[1]": ?(\d+)/ ? $1 : die "no counter $_[1]\n" }
sub all_live  { is_deeply([ grep { !$cluster->is_running($_) } $cluster->nodes ], [], $_[0]) or die "a node has ended\n" }

my %stored;

sub store {
    my ($prefix, $keys, $size, $clients) = @_;
    patiently(qw(bench --preload --read-share 1 --warmup 0 --duration 100ms --prefix), $prefix,
        '--keys', $keys, '--value-size', $size, '--clients', $clients);
    $stored{$prefix} = $keys;
}

sub wait_whole {
    $cluster->wait_ready(240);
    $cluster->wait_healthy(240);
    local $ENV{CAIRN_TIME_SCALE} = Cairn::Cluster::scaled(8);    # for a busy disk
    $cluster->wait_caught_up($_) for $cluster->nodes;
}

start_confined($_) for 1, 2;
$cluster->start(3, qw(--memory-bytes 4GiB --flush-bytes 768MiB --log-bytes 2GiB --flush-idle-ms 1h));
wait_whole();
like($cluster->log_text(1), qr/event=small_memory memory-bytes=536870912 /, 'a node finds its limit');

$cluster->store_hangs(2, 1);
store('medium/', 5500, '100KiB', 16);
all_live('the nodes survive more writes than their memory holds, even if a flush hangs');
ok(wait_until('n3 to apply the writes', sub { counter(3, 'store_overlay_bytes') > 512 * $MIB }),
    'the node without a limit holds them all in memory');

$cluster->kill9($_) for 2, 3;
$cluster->store_hangs(2, 0);
remove_tree($cluster->folder(2) . '/store');
start_confined($_) for 2, 3;
wait_whole();
all_live('that node replays its log in a container');
cmp_ok(counter(2, 'images_received'), '>', 0, 'and one that has lost its store is repaired');

store('small/', 100_000, 100, 500);
store('whole/', 16, '8MiB', 8);
my $large = join '', map { pack('N', $_) x ($MIB / 4) } 1 .. 100;
cairn(qw(put large), { input => $large, timeout => 400 });
all_live('the nodes survive many small values, and large ones');

$cluster->kill9($_) for $cluster->nodes;
start_confined($_) for $cluster->nodes;
wait_whole();
is(patiently(qw(scan --keys-only), $_) =~ tr/\n//, $stored{$_}, "after a crash, $_ has all its keys") for sort keys %stored;
ok(patiently(qw(get large)) eq $large, 'and the large value is intact');
all_live('no node has ended');
done_testing;
