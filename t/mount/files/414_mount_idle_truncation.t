#!/usr/bin/perl
# Shows that an idle truncating open gives way to another host's write, even if a local append has
# reached the emptied file just before the close, and no cache lease has revealed that write.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl       qw(:DEFAULT);
use Cairn::Cluster;
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 8)]);
my @settings = (source => $cluster->endpoints, options => 'noac');
my ($here, $there) = map { Cairn::Mount->new(@settings) } 1, 2;

for my $name (qw(f g h)) {
    write_bytes($there->path($name), 'old;');
    sysopen my $log,  $here->path($name), O_WRONLY | O_APPEND or die "open: $!";
    sysopen my $idle, $here->path($name), O_WRONLY | O_TRUNC  or die "open: $!";
    write_bytes($there->path($name), 'precious;');
    ok(syswrite($log, 'line;') && close($idle) && close($log), 'a local append precedes the close');
    is(read_bytes($there->path($name)), 'precious;line;', "the other host's write stays");
}
is($here->unmount,  0, 'the mount stops');
is($there->unmount, 0, 'the other mount stops');
done_testing;
