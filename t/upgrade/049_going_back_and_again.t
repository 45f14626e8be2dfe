#!/usr/bin/perl
# Shows the same as 046_going_back.t for 0.3.0, whose nodes do not know --feature-level-max. After
# going back, the cluster tries this build a second time.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::GoingBack qw(try_from);

try_from('0.3.0', qw(before trial back again forward));
done_testing;
