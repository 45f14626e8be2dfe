#!/usr/bin/perl
# Shows that a cluster of the latest release can try this build on all nodes and go back, with every
# stored format. The table of formats is in t/lib/Cairn/GoingBack.pm.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::GoingBack qw(try_from);
use Cairn::Upgrade qw(latest_release);

try_from(latest_release(), qw(before trial back forward));
done_testing;
