#!/usr/bin/perl
# Shows that a cluster of the latest release is upgraded node by node under load, without an error or
# a lost write (Cairn::Rolling). 043_mixed_versions.t does the same from the older releases.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Rolling qw(upgrade_from);
use Cairn::Upgrade qw(latest_release);

upgrade_from(latest_release());
done_testing;
