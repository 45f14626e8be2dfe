#!/usr/bin/perl
# Shows that a cluster of the latest release is upgraded node by node under load, without an error or
# a lost write (Cairn::Rolling).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Rolling qw(upgrade_from_latest);

upgrade_from_latest();
done_testing;
