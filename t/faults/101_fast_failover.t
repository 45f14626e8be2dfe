#!/usr/bin/perl
# Shows by the nodes' counters that the groups of a killed node elect new primaries without waiting
# for the election timeout, and that only a lease read makes a primary ask for a lease: SQL, watches
# and stale reads do not. t/faults/260_failover.t measures the time.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use List::Util qw(sum);
use Time::HiRes qw(sleep time);
use Cairn::Cluster;
use Cairn::Postgres;

# A node that a busy machine stalls must not count as failed.
my $timeout_s = 3;
my $cluster = Cairn::Cluster->new(nodes => 3,
    args => [ qw(--partitions 16 --election-timeout-ms), 1000 * $timeout_s ]);
my $started = time;
my $sql = Cairn::Postgres->new(endpoints => $cluster->endpoints,
    options => "timeout '60s', commit_timeout '60s'")->select->session;
$cluster->wait_settled;

sub total { my ($name) = @_; return sum map { $_->{counters}{$name} } $cluster->statuses }
sub succeeds { my (@command) = @_; return ($cluster->cairn(@command))[0] eq '0' }

is($sql->ask("INSERT INTO kv VALUES ('row', 'a'), ('other', 'a')"), '', 'SQL inserts');
is($sql->ask("UPDATE kv SET value = 'b' WHERE key = 'row' RETURNING key"), "row\n", 'updates');
is($sql->ask("SELECT key FROM kv WHERE key IN ('row', 'other') ORDER BY key FOR UPDATE"),
    "other\nrow\n", 'and locks');
is($sql->ask("SELECT count(*) FROM kv WHERE key IN ('row', 'other')"), "2\n", 'a small read works');
ok(succeeds(qw(get row --consistency stale --max-staleness 1ms)), 'so does a stale read');
ok(succeeds(qw(lock job -- true)), 'and a lock');
is(total('read_leases_asked'), 0, 'none of them asks for a read lease');

# Every replica promises for one election timeout when it starts.
sleep 0.1 while time < $started + $timeout_s;
my $victim = $cluster->primary_of('row');
$cluster->kill9($victim);
is($sql->ask("UPDATE kv SET value = 'c' WHERE key = 'row' RETURNING key"), "row\n",
    'a row of the killed node is updated');
ok(succeeds('ls'), 'all partitions answer');
cmp_ok(total('elections_fast'), '>=', 5, "the killed node's groups did not wait for the timeout");

ok(succeeds(qw(get row --consistency lease)), 'a lease read works');
cmp_ok(total('read_leases_asked'), '>=', 1, 'and asks for a lease');

done_testing;
