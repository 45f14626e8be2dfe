#!/usr/bin/perl
# Shows the same as 046_going_back.t for the releases from 0.4.0 on, except for the latest.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::GoingBack qw(try_from);
use Cairn::Upgrade qw(latest_release releases_since);

subtest "from $_" => \&try_from, $_, qw(before trial back forward)
    for grep { $_ ne latest_release() } releases_since('0.4.0');
done_testing;
