#!/usr/bin/perl
# A READ COMMITTED statement waits for a row whose key another server changes. If it could still want
# that row, it fails instead of skipping it. It skips a row that was deleted.
#
# Tier: gate
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Copies qw(start_servers named ask_a must_a new_table $ON_B);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = start_servers($cluster);
my $moved   = qr/\AERROR:  40001: .*change of a key/;
my $move    = 'UPDATE @ SET id = 2, s = id';

sub race {
    my ($change, $statement, $result, $start) = @_;
    must_a('TRUNCATE @', 'INSERT INTO @ VALUES (9, 5)');
    must_a($start // 'TRUNCATE @; INSERT INTO @ VALUES (1, 5)', 'BEGIN', $change);
    $ON_B->send(named($statement));
    wait_until('the statement to wait', sub {
        $servers[1]->select->value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'") eq '1';
    });
    must_a('COMMIT');
    like($ON_B->receive, $result || qr/\A\z/, "$change, beside $statement");
}

new_table();
must_a('CREATE INDEX ON @ (n)');
race($move, $_, $moved)
    for 'UPDATE @ SET n = 6 WHERE n = 5', 'DELETE FROM @', 'SELECT id FROM @ WHERE n = 5 FOR SHARE',
    'DELETE FROM @ WHERE id IN (1, 2)', 'SELECT id FROM @ ORDER BY n LIMIT 1 FOR UPDATE';
race($move, 'UPDATE @ SET n = 6 WHERE n = 5', $moved, 'UPDATE @ SET id = 1'); # it has a file id by now
is(ask_a('SELECT id, n FROM @'), '2|5', 'the statement has changed nothing');

race($move, "DELETE FROM @ WHERE $_ RETURNING id", '') for 'id = 1', 'id IN (1, 3)';
race($_, 'UPDATE @ SET n = 6 RETURNING id', '') for 'DELETE FROM @', 'DELETE FROM @; INSERT INTO @ VALUES (2, 5)';

done_testing;
