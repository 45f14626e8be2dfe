#!/usr/bin/perl
# The pg_regress suite of the foreign data wrapper (sql/regress) passes against a standalone cairnd.
#
# Tier: check
use strict;
use warnings;
use lib 't/lib';
use Cairn::Regress qw(regress);
use Test::More;

my ($exit, $out, $err) = regress();
is($exit, 0, 'pg_regress passes') or diag $out, $err;
like($out, qr/All \d+ tests passed/, 'all tests were run') or diag $out;
done_testing;
