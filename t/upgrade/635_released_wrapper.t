#!/usr/bin/perl
# Shows that the PostgreSQL extension of 0.2.0, which knows only local row locks, loses no update
# beside the current one. Both run against a node of 0.2.0 first, and then against a current one.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin);
use Cairn::Postgres;
use Cairn::Upgrade qw(released_build);
use Test::More;

my $released = released_build('0.2.0');

my $cluster = Cairn::Cluster->new(standalone => 1, start => 0);
my $new = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $old = do { local $ENV{BUILD} = $released; Cairn::Postgres->new(endpoints => $cluster->endpoints) };
my @sessions = map { $_->select->session } $old, $new, $old, $new;

for my $program ("$released/bin/cairnd", bin('cairnd')) {
    $cluster->program(1, $program);
    $cluster->start(1);
    $cluster->wait_ready;
    $cluster->cairn(qw(put counter 0));
    my $increment = "UPDATE kv SET value = value::int + 1 WHERE key = 'counter';";
    $_->send($increment x 50) for @sessions;
    is(join('', map { $_->receive } @sessions), '', "$program: no statement fails");
    $sessions[1]->ask("BEGIN; SELECT FROM kv WHERE key = 'counter' FOR UPDATE; $increment");
    is($sessions[0]->ask($increment), '', 'the released extension does not wait');
    like($sessions[1]->ask('COMMIT'), qr/40001/, 'which the holder of the lock notices');
    is($sessions[0]->ask("SELECT value FROM kv WHERE key = 'counter'"), "201\n", 'no update is lost');
    $cluster->stop(1);
}
done_testing;
