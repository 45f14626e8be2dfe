#!/usr/bin/perl
# Shows that a cluster of the latest release can try this build on all nodes and go back, with every
# stored format, and can then be upgraded for good. The nodes are restarted one by one. Mounts and
# PostgreSQL servers of both builds write throughout, and lose nothing. The table of formats is in
# t/lib/Cairn/GoingBack.pm.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::GoingBack qw(try_and_go_back);

try_and_go_back();
done_testing;
