#!/usr/bin/perl
# TRUNCATE deletes a row to which another server gives a new key meanwhile: in a table that is too
# large to be locked in advance, and if the key changes after every scan.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Copies qw(start_servers named ask_a must_a new_table session_on $ON_B);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 8)]);
my @servers = start_servers($cluster);

new_table();
must_a('INSERT INTO @ SELECT generate_series(2, 66000)', 'BEGIN', 'UPDATE @ SET id = 0 WHERE id = 1',
    'UPDATE @ SET n = 1 WHERE id = 2', 'DELETE FROM @ WHERE id = 3');
$ON_B->send(named('TRUNCATE @'));
wait_until('TRUNCATE to wait', sub {
    $servers[1]->select->value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'") eq '1';
}, 120);
must_a('COMMIT');
is($ON_B->receive . ask_a('SELECT id FROM @'), '', 'a large table');

# After scan N, TRUNCATE locks row N1, and waits for row N2. Row N3 then gets the next key.
my @holders = map { session_on($servers[0]) } 0, 1;

sub hold {
    my ($scan) = @_;
    return $holders[ $scan % 2 ]->ask(named("INSERT INTO @ VALUES (${scan}1), (${scan}2)", 'BEGIN',
        "SELECT FROM @ WHERE id = ${scan}2 FOR UPDATE"));
}

for ([4, qr/\A\z/, 0], [8, qr/40001: .*change of a key/, 1]) {
    my ($scans, $result, $left) = @$_;
    new_table();
    must_a('UPDATE @ SET id = 13');
    hold(1);
    $ON_B->send(named('BEGIN; TRUNCATE @; COMMIT'));
    for my $scan (1 .. $scans) {
        wait_until("scan $scan", sub { ask_a("SELECT FROM @ WHERE id = ${scan}1 FOR SHARE NOWAIT") =~ /55P03/ });
        must_a("UPDATE @ SET id = id + 10 WHERE id = ${scan}3");
        hold($scan + 1) if $scan < $scans;
        $holders[ $scan % 2 ]->ask('COMMIT');
    }
    like($ON_B->receive, $result, "the key changes $scans times");
    is(ask_a('SELECT count(*) FROM @ WHERE n = 5'), $left, 'the row is gone unless TRUNCATE has failed');
}

done_testing;
