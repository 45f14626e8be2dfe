#!/usr/bin/perl
# The wrapper's pg_regress suite passes against a node of the latest release.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Regress qw(regress);
use Cairn::Upgrade qw(released_build);
use Test::More;

my ($exit, $out, $err) = regress(program => released_build() . '/bin/cairnd');
is($exit, 0, 'pg_regress passes against the latest release') or diag $out, $err;
like($out, qr/All \d+ tests passed/, 'all tests were run') or diag $out;
done_testing;
