#!/usr/bin/perl
# Shows that a SQL commit finds the remedy for each cause of a failed lock check, both on a node of
# the latest release and on a current one.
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
my $cluster  = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 16)]);
my @servers  = map { Cairn::Postgres->new(endpoints => $cluster->endpoints) } 1, 2;
my ($writer, $other) = map { $_->select->session } @servers;
my $pid = $writer->ask('SELECT pg_backend_pid()') + 0;
$_->ask(<<'SQL') for $writer, $other;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, name text) SERVER cairn
    OPTIONS (prefix 't/', format 'json')
SQL

sub start { $cluster->start(1); $cluster->wait_ready; return }

for my $program ("$released/bin/cairnd", bin('cairnd')) {
    subtest $program => sub {
        $cluster->program(1, $program);
        start();
        is($writer->ask("INSERT INTO t VALUES (1, 'ann'), (2, 'bob')"), '', 'rows');

        $other->ask('BEGIN; SELECT FROM t WHERE id = 2 FOR UPDATE');
        $writer->send('DELETE FROM t WHERE id = 2');
        my $waits = "SELECT wait_event FROM pg_stat_activity WHERE pid = $pid";
        wait_until('the wait for the row', sub { $servers[0]->select->value($waits) eq 'tuple' });
        is($other->ask('COMMIT'), '', 'a held lock keeps its row');
        is($writer->receive . $writer->ask('SELECT id FROM t'), "1\n", 'until the holder ends');

        for ([ 'ann', qr/23505/, 'refuses a duplicate' ], [ 'cy', qr/^$/, 'accepts another' ]) {
            my ($name, $expected, $what) = @$_;
            $writer->ask("BEGIN; INSERT INTO t VALUES (3, '$name')");
            is($other->ask('CREATE UNIQUE INDEX t_name ON t (name)'), '', 'a new index');
            like($writer->ask('COMMIT'), $expected, $what);
            $writer->ask('DROP INDEX t_name');
        }

        $writer->ask("BEGIN; UPDATE t SET name = 'lost' WHERE id = 1");
        $cluster->kill9(1);
        start();
        like($writer->ask('COMMIT'), qr/40001.*A row lock was lost/s, 'a lost lock is a conflict');
        is($writer->ask('DELETE FROM t RETURNING name'), "ann\ncy\n", 'and applies nothing');
        $cluster->stop(1);
    };
}
done_testing;
