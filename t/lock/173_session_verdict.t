#!/usr/bin/perl
# Shows on a real node that a rival can end a mount's session only after the primary has served for
# 12 seconds without a heartbeat, and that time in which the node is stopped does not count. The
# rival is a user without any grant on the session. t/sim/scenarios/verdict_test.c has more cases.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(json_of must);

my $stop_seconds = 3;
my $cluster      = Cairn::Cluster->new(standalone => 1);
my $scratch      = $cluster->folder;
my $session      = '.cairn-locks/mount-00000000000000aa/';

must($cluster, qw(user add root --admin --keep-open --save), "$scratch/root");
local $ENV{CAIRN_TOKEN_FILE} = "$scratch/root";
must($cluster, qw(user add rival --write files/ --save), "$scratch/rival");

sub as_rival {
    my (@words) = @_;
    return ($cluster->cairn('--token-file', "$scratch/rival", qw(--timeout 30s), @words))[0];
}

my $began = time;
must($cluster, 'put', $session, 'heartbeat');
my @delete = ('del', '--if-version', json_of($cluster, 'get', $session)->{version}, $session);
is(as_rival(@delete),            4, 'the primary refuses the conditional delete');
is(as_rival('del', $session), 1, 'the rival may not delete it unconditionally');

kill 'STOP', $cluster->pid(1);
sleep $stop_seconds;
kill 'CONT', $cluster->pid(1);

wait_until('the verdict', sub { sleep 0.2; as_rival(@delete) == 0 }, 120);
cmp_ok(time - $began, '>=', 12 + $stop_seconds, 'it comes after 12 seconds of service');
done_testing;
