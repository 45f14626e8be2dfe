#!/usr/bin/perl
# Shows that a truncation which is stored late erases nothing that another host has synced since,
# whatever other local descriptors do meanwhile. Their appends follow the other host's bytes, and
# their edits fail and are saved. The histories are in t/lib/late_truncations.py.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount   qw(can_mount);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 8)]);
my $there   = Cairn::Mount->new(source => $cluster->endpoints);

for my $case ([ 'cached' ], [ 'noac', options => 'noac' ]) {
    my ($name, @settings) = @$case;
    my $here = Cairn::Mount->new(source => $cluster->endpoints, @settings);
    mkdir $here->path($name) or die "mkdir: $!";
    my ($exit, $out, $err) = run_command(
        [ qw(python3 -B t/lib/late_truncations.py), $here->path($name), $there->path($name), $here->rescue_directory ],
        timeout => 300);
    is("$exit$err", '0', "$name: all histories run");
    is($2, 'ok', "$name: $1") while $out =~ /^(.*?): (.*)$/mg;
    is($here->unmount, 0, 'the mount stops');
}
is($there->unmount, 0, 'the other mount stops');
done_testing;
