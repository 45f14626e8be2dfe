#!/usr/bin/perl
# Shows that a mount with default options caches at a round trip of 20 ms, and stays coherent. Mounts
# that each write in their own directory cause few recalls, and still see changes of that directory.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);
use Cairn::Scale qw(counter make_homes make_tree recalls_per_file);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, delay => 0, args => [qw(--partitions 16)]);
$cluster->wait_settled;
sub mount { return Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s') }
sub reads { return counter($cluster, qw(gets looks scans)) }

my $other = mount();
my @files = make_tree($other, 'tree', 3, 5);
$cluster->delay(20, 'clients');
my $distant = mount();
my $wrong   = 0;
ok(wait_until('the distant mount to cache', sub {
    my $before = reads();
    $wrong += grep { read_bytes($distant->path($_)) ne $_ } @files;
    return reads() == $before;
}, 60), 'a distant mount reads a tree without a request');
is($wrong, 0, 'with the right contents');
$cluster->cairn('put', $files[0], 'changed');
is(read_bytes($distant->path($files[0])), 'changed', 'it sees a change at once');
$distant->unmount;
$cluster->delay(0);

# A lease on home/ would cost each mount three recalls for every file of the others. The first four
# get one, and return it when they have paid that for a while.
my @mounts = ($other, map { mount() } 2 .. 8);
my @homes  = make_homes(@mounts);
ok(wait_until('recalls to become rare', sub { recalls_per_file($cluster, 1, @homes) < 3 }, 60),
    'a new file costs fewer than three recalls');
my ($last, $home) = ($mounts[-1], 'home/d' . @mounts);
ok(wait_until('the last mount to cache', sub {
    my $before = reads();
    return read_bytes("$homes[-1]/f1") eq "$home/f1" && reads() == $before;
}, 60), 'a mount caches its directory all the same');
chmod 0701, $other->path($home) or die "chmod: $!";
is((stat $homes[-1])[2] & 0777, 0701, 'it sees a new mode of that directory');
rename $other->path($home), $other->path('home/moved') or die "rename: $!";
is(error_of(sub { stat "$homes[-1]/f1" }), 'ENOENT', 'and its rename');
write_bytes($other->path($home), 'a file');
is(read_bytes($homes[-1]), 'a file', 'and a file that takes its name');

done_testing();
