#!/usr/bin/perl
# Shows that cairn-fuse either reports success and serves the mount, or fails and leaves none. Each
# start may open one more descriptor than the last, so the failure moves through all of its steps.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(can_mount);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, timeout => '30s');
my $point = tempdir('cairn-mount-XXXXXX', DIR => '/tmp');

END {
    local $?;
    Cairn::Mount::detach($point, 1) if $point && Cairn::Mount::is_mounted($point);
    rmdir $point if $point;
}

for my $options ('nowait', 'nowait,norecover') {
    my ($limit, $exit, @left);
    for ($limit = 5; $limit < 64; $limit++) {
        ($exit) = run_command([ 'prlimit', "--nofile=$limit:", bin('cairn-fuse'), '-o', $options, $cluster->endpoints, $point ]);
        last if $exit eq '0';
        next unless Cairn::Mount::is_mounted($point);
        push @left, $limit;
        Cairn::Mount::detach($point, 1);
    }
    cmp_ok($limit, '>', 8, "$options: too few descriptors fail the start");
    is("@left", '', "$options: no failure leaves a mount");
    is($exit, 0, "$options: enough descriptors let it start");

    # The connections to the node need further descriptors, but statfs is answered without them.
    is((run_command([ qw(timeout 30 stat -f -c %t), $point ]))[1], "65735546\n", "$options: the first success is served");
    ok(Cairn::Mount::detach($point, 1), "$options: and stays mounted");
}

done_testing;
