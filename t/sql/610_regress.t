#!/usr/bin/perl
# The pg_regress suite of the foreign data wrapper (sql/regress) passes against a standalone cairnd, from an empty cluster and in a private
# PostgreSQL: today's, and the released build, which knows less of what the wrapper asks.
#
# Tier: check
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use File::Temp qw(tempdir);
use Test::More;

my $build    = $ENV{BUILD} // 'build';
my $released = "$build/released/98c23db/build/bin/cairnd";

sub regress {
    my ($program) = @_;
    my $cluster = Cairn::Cluster->new(standalone => 1, start => 0);
    my $output  = tempdir(CLEANUP => 1);
    $cluster->program(1, $program) if $program;
    $cluster->start(1);
    $cluster->wait_ready;
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    local $ENV{PG_REGRESS_WITHOUT} = $program ? 'changes expires' : '';    # it tells nobody of changes, and none of its keys ends
    my ($exit, $out, $err) = run_command(['t/lib/pg-regress', $output, "$build/pgext"], timeout => 300);
    if ($program) {    # it has no transactions, and a notice says so; nor snapshots, which would cost a round trip
        my @others = grep { !/^[-+]\s+Round Trips: \d+$/ } grep { !/^\+(NOTICE:  transaction over several keys of .* is not applied atomically|DETAIL:  Not all of the cluster's nodes run .*)$/ }
            grep { /^[-+](?!--|\+\+)/ } split /\n/, $out;
        is(join("\n", @others), '', 'pg_regress passes, but for that notice') or diag $out, $err;
        like($out, qr/^(test|(not )?ok \d+ +-) function /m, 'all tests were run') or diag $out;
        return;
    }
    is($exit, 0, 'pg_regress passes') or diag $out, $err;
    like($out, qr/All \d+ tests passed/, 'all tests were run') or diag $out;
}

subtest 'this build' => sub { regress() };
SKIP: {
    skip "the history isn't there, so the released build isn't", 1 if !-x $released;
    subtest 'released nodes' => sub { regress($released) };
}
done_testing;
