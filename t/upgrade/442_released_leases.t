#!/usr/bin/perl
# Shows that released and current mounts share a directory coherently, on released nodes and on
# current ones. There are enough current mounts for some to take name leases.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(error_of read_bytes);
use Cairn::Scale qw(counter make_tree);
use Cairn::Upgrade qw(released_build);

my $released = released_build() . '/bin';
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

sub share_on {
    my ($cairnd) = @_;
    my $cluster = Cairn::Cluster->new(nodes => 1, start => 0, args => [qw(--partitions 16)]);
    $cluster->program(1, $cairnd);
    $cluster->start(1);
    $cluster->wait_ready;
    my @mounts = map {
        Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=60s', program => $_)
    } "$released/cairn-fuse", (bin('cairn-fuse')) x 5;
    my ($file) = make_tree($mounts[0], 'home', 1, 1);
    my $directory = 'home/d1';
    for my $writer (@mounts[ 0, -1 ]) {
        ok(wait_until('all mounts to cache', sub {
            my $before = counter($cluster, qw(gets looks scans));
            my $right  = grep { read_bytes($_->path("$directory/f1")) eq $file } @mounts;
            return $right == @mounts && counter($cluster, qw(gets looks scans)) == $before;
        }, 60), 'all mounts cache a file');
        rename $writer->path($directory), $writer->path("$directory.new") or die "rename: $!";
        is(error_of(sub { stat $_->path("$directory/f1") }), 'ENOENT', 'a mount sees a rename')
            for @mounts;
        $directory .= '.new';
    }
    is($_->unmount, 0, 'umount') for @mounts;
    $cluster->destroy;
}

subtest 'released nodes' => \&share_on, "$released/cairnd";
subtest 'current nodes'  => \&share_on, bin('cairnd');
done_testing();
