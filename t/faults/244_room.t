#!/usr/bin/perl
# Shows on file systems of 300 MiB that a cluster which was filled and half emptied replaces a node
# and adds one. Then one disk is nearly full: a removal is refused, and a forced one waits for
# room. No write fails during the moves, and every acknowledged value is read back.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Upgrade qw(counters_of);

my $top = tempdir('cairn-room-XXXXXX', DIR => '/tmp');
my ($cluster, @mounted, %small, @failures, $round);

END {
    local $?;
    $cluster->destroy if $cluster;
    system 'umount', '-l', $_ for @mounted;
    system 'rm', '-rf', $top;
}

for my $disk (map { "$top/n$_" } 1 .. 5) {
    mkdir $disk;
    system(qw(mount -t tmpfs -o), 'size=300m,mode=700', 'cairn-test', $disk) == 0
      or plan skip_all => 'no tmpfs can be mounted here';
    push @mounted, $disk;
}
$cluster = Cairn::Cluster->new(
    folder           => $top,
    timeout          => '60s',
    keeps_partitions => 'a new node must get a part of the data',
    args             => [qw(--partitions 16 --flush-idle-ms 200 --move-bytes-per-second 64MiB)]
);

sub counter { return counters_of($cluster, $_[0])->{ $_[1] } // 0 }
sub health  { return ($cluster->cairn('health'))[1] }
sub resize  { return system('mount', '-o', "remount,size=$_[1]m", "$top/n$_[0]") == 0 || die 'cannot resize' }

# 2 MiB of values that are small enough for the store's own file, which does not shrink.
sub batch {
    my ($n) = @_;
    return join '', map { "fill/$n/$_\t" . sprintf('%05d-%02d', $n, $_) x 8000 . "\n" } 10 .. 41;
}

sub write_until {
    my ($what, $is_done) = @_;
    wait_until($what, sub {
        $round++;
        my %new = map { ("small/$round-$_" => "value $round $_") } 1 .. 32;
        my ($exit, undef, $err) = $cluster->cairn('mput', { input => join '', map { "$_\t$new{$_}\n" } keys %new });
        $exit eq '0' ? @small{ keys %new } = values %new : push @failures, $err;
        select undef, undef, undef, 0.2;
        return $is_done->();
    }, 180);
    return is_deeply([ splice @failures ], [], "no write fails until $what");
}

sub has_moved_to {
    my (undef, $list) = $cluster->cairn(qw(partition list));
    my %holders = map { $_ => 1 } $list =~ /\bn(\d)\b/g;
    return "@{[ sort keys %holders ]}" eq "@_" && $list !~ /coming|going/ && health() !~ /behind|fewer|unreachable/;
}

my ($batches, $refusals) = (0, 0);
while ($refusals < 3) {
    my ($exit, $out, $err) = $cluster->cairn('mput', { input => batch($batches + 1) });
    die "the disks do not fill: $err" if $exit eq '0' ? $batches > 150 : "$out$err" !~ /ERR_DISK_FULL/;
    ($batches, $refusals) = $exit eq '0' ? ($batches + 1, 0) : ($batches, $refusals + 1);
    sleep 1 if $refusals;    # the nodes flush, and look at their disks
}
like(health(), qr/disk full/, 'a node that has refused writes reports itself full');

my @kept = grep { $_ % 2 == 0 } 1 .. $batches;
for my $n ((grep { $_ % 2 } 1 .. $batches), $batches + 1) {
    $cluster->cairn(qw(del --prefix), "fill/$n/");
}
wait_until('room in all stores', sub { 3 == grep { counter($_, 'disk_room_bytes') > 80 << 20 } 1 .. 3 }, 90);
wait_until('no full disk', sub { health() !~ /disk full|behind/ }, 90);
cmp_ok(counter(1, 'disk_free_bytes'), '<', 80 << 20, 'after half of the keys are deleted, the files keep their size');
unlike(health(), qr/cairn compact/, 'health advises no compaction that lacks room');

$cluster->kill9(3);
is(($cluster->cairn(qw(node remove --no-wait n3)))[0], 0, 'a dead node can be removed');
$cluster->join_node(4);
write_until('n4 has replaced n3', sub { has_moved_to(1, 2, 4) });
$cluster->join_node(5);
write_until('n5 is added', sub { has_moved_to(1, 2, 4, 5) });

resize(5, (`df -m --output=used $top/n5` =~ /(\d+)\s*\z/)[0] + 55);
wait_until('n5 to see its smaller disk', sub { counter(5, 'replica_room_bytes') == 0 });
for my $verb (qw(drain remove)) {
    like(join(' ', $cluster->cairn('node', $verb, qw(--no-wait n4))), qr/^1 .*would get .* but has room for/s,
        "node $verb is refused");
}
is(($cluster->cairn(qw(node remove --force --no-wait n4)))[0], 0, 'unless it is forced');
write_until('health names the small disk', sub { health() =~ /n5: no room for new replicas/ });
resize($_, 400) for 1, 2, 5;
write_until('n4 is empty', sub { has_moved_to(1, 2, 5) });

is_deeply({ map { split /\t/ } split /\n/, ($cluster->cairn(qw(scan small/)))[1] }, \%small, 'all writes are there');
is_deeply([ grep { ($cluster->cairn('scan', "fill/$_/"))[1] ne batch($_) } @kept ], [], 'and the older values');

done_testing;
