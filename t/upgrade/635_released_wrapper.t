#!/usr/bin/perl
# Shows that the PostgreSQL extension of the latest release and the current one wait for each
# other's row locks, and lose no update. Both run against a released node first, and then against a
# current one.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin wait_until);
use Cairn::Postgres;
use Cairn::Upgrade qw(released_build);
use Test::More;

my $released = released_build();

my $cluster = Cairn::Cluster->new(standalone => 1, start => 0);
my $new = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $old = do { local $ENV{BUILD} = $released; Cairn::Postgres->new(endpoints => $cluster->endpoints) };
my @servers  = ($old, $new, $old, $new);
my @sessions = map { $_->select->session } @servers;
my @pids     = map { $_->value('SELECT pg_backend_pid()') } @sessions;

for my $program ("$released/bin/cairnd", bin('cairnd')) {
    $cluster->program(1, $program);
    $cluster->start(1);
    $cluster->wait_ready;
    $cluster->cairn(qw(put counter 0));
    my $increment = "UPDATE kv SET value = value::int + 1 WHERE key = 'counter';";
    $_->send($increment x 50) for @sessions;
    is(join('', map { $_->receive } @sessions), '', "$program: no statement fails");
    for my $waiter (0, 1) {
        my $holder = $sessions[ 1 - $waiter ];
        $holder->ask("BEGIN; SELECT FROM kv WHERE key = 'counter' FOR UPDATE; $increment");
        $sessions[$waiter]->send($increment);
        my $event = "SELECT wait_event FROM pg_stat_activity WHERE pid = $pids[$waiter]";
        wait_until('the wait for the row', sub { $servers[$waiter]->select->value($event) eq 'tuple' });
        is($holder->ask('COMMIT') . $sessions[$waiter]->receive, '', 'one waits for the other, and both commit');
    }
    is($sessions[0]->ask("SELECT value FROM kv WHERE key = 'counter'"), "204\n", 'no update is lost');
    $cluster->stop(1);
}
done_testing;
