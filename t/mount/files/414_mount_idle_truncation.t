#!/usr/bin/perl
# Shows that an idle truncating open gives way to another host's write, even if a local append has
# reached its draft just before the close. Only the time since the open can make the two calls count
# as one truncation.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl       qw(:DEFAULT);
use Time::HiRes qw(sleep);
use Cairn::Cluster;
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless can_mount();

# With a cache, a recall would reveal the write.
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 8)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s,noac') } 1, 2;

for my $name (qw(f g h)) {
    write_bytes($there->path($name), 'old;');
    sysopen my $log,  $here->path($name), O_WRONLY | O_APPEND or die "open: $!";
    sysopen my $idle, $here->path($name), O_WRONLY | O_TRUNC  or die "open: $!";
    sleep 0.02;
    write_bytes($there->path($name), 'precious;');
    ok(syswrite($log, 'line;') && close($idle) && close($log), 'a local append precedes the close');
    is(read_bytes($there->path($name)), 'precious;line;', "the other host's write stays");
}
is($_->unmount, 0, 'the mount stops') for $here, $there;
done_testing;
