#!/usr/bin/perl
# Shows that holders which run statements keep their row locks while all nodes are restarted in turn,
# for longer than the 12 seconds for which a new primary protects the locks by itself.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;
use Time::HiRes qw(sleep time);

# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
my @servers  = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'") } 1, 2;
my $other    = $servers[1]->select->session;
my $postgres = $servers[0]->select;
$cluster->wait_settled;
$other->ask("INSERT INTO kv SELECT 'row' || g, '' FROM generate_series(0, 3) g");
$postgres->value('CREATE TABLE stop ()');

# Each of these holders locks its row, and then repeats a statement.
my @statements = ('SELECT 1', "SELECT 1 FROM kv WHERE key = 'row1'", "UPDATE kv SET value = 'x' WHERE key = 'row2' RETURNING 1");
my @holders    = map { $postgres->session } @statements;
$holders[$_]->ask("BEGIN; SELECT FROM kv WHERE key = 'row$_' FOR UPDATE") for 0 .. $#holders;

# This one has no transaction block.
my $looping = $postgres->session->send(<<'SQL');
DO $$ BEGIN
    UPDATE kv SET value = 'x' WHERE key = 'row3';
    SET application_name = 'looping';
    WHILE NOT EXISTS (TABLE stop) LOOP PERFORM pg_sleep(0.1); END LOOP;
END $$
SQL
wait_until('the last lock', sub { $postgres->value("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'looping'") });

my ($errors, $taken) = ('', '');

sub work {
    my ($seconds) = @_;
    for (my $end = time + $seconds; time < $end; sleep 0.1) {
        $errors .= $holders[$_]->ask($statements[$_]) =~ s/^1\n//r for 0 .. $#holders;
        $taken .= $other->ask("SELECT key FROM kv WHERE key = 'row$_' FOR UPDATE SKIP LOCKED") for 0 .. 3;
    }
}

for my $node (1 .. 3) {
    $cluster->stop($node);
    work(0.3);
    $cluster->start($node);
    wait_until('the primaries to return', sub { work(0.1); Cairn::Cluster::is_settled($cluster->endpoints) }, 60);
}
work(14);
is($errors, '', 'no statement fails');
is(join(' ', sort keys %{ { map { $_ => 1 } split /\n/, $taken } }), '', 'the locks exclude others throughout');
is($holders[$_]->ask('COMMIT'), '', "the holder commits: $statements[$_]") for 0 .. $#holders;
$postgres->value('INSERT INTO stop DEFAULT VALUES');
is($looping->receive, '', 'and so does the DO block');
is($other->ask('SELECT count(*) FROM (TABLE kv FOR UPDATE) AS locked'), "4\n", 'which releases the locks');
$_->close for $other, $looping, @holders;
done_testing;
