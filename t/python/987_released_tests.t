#!/usr/bin/perl
# Runs the Python tests of the latest release, unchanged, on the current package.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Python qw(behaviour_tests);
use Cairn::Releases qw(latest_release release_of);

my ($commit, $top) = (release_of(latest_release())->{commit}, tempdir(CLEANUP => 1));
system("git archive --prefix=released/ $commit:t/python | tar -x -C $top") == 0 or die 'cannot unpack the tests';
$ENV{PYTHONPATH} .= ":$top";
behaviour_tests('released');
done_testing;
