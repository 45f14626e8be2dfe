#!/usr/bin/perl
# Continues 910_released.t: the clean and the killed data of every release opens while one of its
# three nodes is missing. That node then returns, and takes the place of another.
#
# Tier: slow
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Upgrade qw(releases);
use Released qw(check_majority);

Released::take_ports();    # may start this test again

for my $name (@ARGV ? @ARGV : releases()) {
    check_majority($name, $_) for qw(clean killed);
}
done_testing;
