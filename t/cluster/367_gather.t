#!/usr/bin/perl
# Shows `cairn topology gather` on real nodes: its output, the successor after a crash, and that the
# setting outlasts a restart. SQL queries of a table that keeps changing then need neither a
# validation nor a read snapshot.
#
# Tier: slow
use strict;
use warnings;
use JSON::PP ();
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must json_of total);
use Cairn::Postgres;
use Cairn::Short qw(sql);

# A node that a busy machine stalls must not count as failed.
my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s',
    args => [qw(--partitions 16 --election-timeout-ms 1200)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
$cluster->wait_settled;

sub leaders {
    my %leaders = map { $_->{primary} // '-' => 1 } grep { $_->{group} }
        @{ json_of($cluster, 'status')->{partitions} };
    return join ' ', sort keys %leaders;
}

sub come_to {
    my ($wanted, $name) = @_;
    wait_until($name, sub { leaders() eq $wanted }, 120);
    return pass($name);
}

ok(!json_of($cluster, 'status')->{primaries_gathered}, 'a new cluster is not gathered');
must($cluster, qw(topology pause));
must($cluster, qw(topology gather), { timeout => 120 });
come_to('n1', 'the primaries gather, although moves are paused');
must($cluster, qw(topology pause --undo));
like(must($cluster, qw(topology gather)), qr/\An1 leads 16 partitions$/, 'it can be repeated');
is_deeply(json_of($cluster, qw(topology gather)),
    { primaries_gathered => JSON::PP::true, primaries => { n1 => 16, n2 => 0, n3 => 0 }, waiting => 0 },
    'programs get the counts');
like(must($cluster, 'status'), qr/^the primaries are gathered/m, 'the status names the setting');

sql(q{CREATE FOREIGN TABLE t (id bigint OPTIONS (key '1'), n int) SERVER cairn
      OPTIONS (prefix 't/', format 'json')}, 'CREATE INDEX ON t (n)');
my $NEWEST = 'SELECT n FROM t ORDER BY n DESC LIMIT 1';

# Returns how many validations 20 queries take, each after a write.
sub validations {
    my ($first) = @_;
    my @numbers = $first .. $first + 19;
    my $before  = total($cluster, 'validations');
    my $rows    = sql(map { ("INSERT INTO t VALUES ($_, $_)", $NEWEST) } @numbers);
    is_deeply([ split ' ', $rows ], \@numbers, 'each query has the latest row');
    return total($cluster, 'validations') - $before;
}
my $snapshots = total($cluster, 'snapshots');
is(validations(1), 0, 'without a validation');
is(total($cluster, 'snapshots'), $snapshots, 'or a read snapshot');

$cluster->stop($_) for $cluster->nodes;
$cluster->start($_) for 2, 3;
come_to('n2', 'after a restart without n1, the next node leads');
like(must($cluster, qw(topology gather)), qr/\An2 leads 16 partitions$/, 'and the command says so');
$cluster->start(1);
come_to('n1', 'the primaries return');
must($cluster, qw(topology apply n3=2));
come_to('n3', 'a higher weight chooses the node');
$cluster->kill9(3);
come_to('n1', 'after a crash, one successor has them all');
$cluster->start(3);

must($cluster, qw(topology gather --undo), { timeout => 120 });
come_to('n1 n2 n3', 'they are spread again');
cmp_ok(validations(101), '>', 0, 'and the queries are validated');

done_testing;
