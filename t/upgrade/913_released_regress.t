#!/usr/bin/perl
# The wrapper's pg_regress suite passes against a node of 0.1.0-alpha. That release has no watches and
# no expiry, so their tests are left out. It has no transactions, which a notice says, and no read
# snapshots, which would cost a round trip. Against the latest release, the whole suite passes.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Regress qw(regress);
use Cairn::Upgrade qw(latest_release released_build);
use Test::More;

my $released = released_build('0.1.0-alpha') . '/bin/cairnd';
my $latest   = released_build(latest_release()) . '/bin/cairnd';

my ($exit, $out, $err) = regress(program => $released, without => 'changes expires');
my $notice = qr/NOTICE:  transaction over several keys of .* is not applied atomically/;
my $detail = qr/DETAIL:  Not all of the cluster's nodes run .*/;
my @others = grep { /^[-+](?!--|\+\+)/ && !/^[-+]\s+Round Trips: \d+$/ && !/^\+(?:$notice|$detail)$/ }
    split /\n/, $out;
is(join("\n", @others), '', 'pg_regress passes, but for that notice') or diag $out, $err;
like($out, qr/^(test|(not )?ok \d+ +-) function /m, 'all tests were run') or diag $out;

($exit, $out, $err) = regress(program => $latest);
is($exit, 0, 'pg_regress passes against the latest release') or diag $out, $err;
like($out, qr/All \d+ tests passed/, 'all tests were run') or diag $out;
done_testing;
