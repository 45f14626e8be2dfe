#!/usr/bin/perl
# Shows when a raise of the number of replicas is refused, and that a refusal changes nothing. Also
# shows what the command, health, status and the metric say while a forced raise cannot finish.
#
# Tier: slow
use strict;
use warnings;
use JSON::PP ();
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must fails json_of total);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };

sub number_of { return json_of($_[0], qw(topology show))->{replicas} }

sub refused {
    my ($cluster, $words, $code, $reason) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($exit, $out, $err) = $cluster->cairn(qw(topology replicas), @$words);
    like("$exit $out$err", qr/^$code cairn: .*$reason/, "topology replicas @$words: $reason");
}

# --- Numbers, zones and unreachable nodes
{
    my @zones   = (undef, qw(a b c c c));
    my $cluster = Cairn::Cluster->new(nodes => 5, start => 0, timeout => '30s',
        args => [qw(--partitions 16 --reserve-bytes 1MiB)]);
    $cluster->start($_, '--zone', $zones[$_]) for $cluster->nodes;
    wait_until('the zones to be used', sub { ($cluster->cairn('health'))[1] =~ /^ok.*any zone/s }, 120);

    refused($cluster, [$_], 2, 'is not a number of replicas from 1 to 9') for '', qw(0 10 five 5x 4.5);
    refused($cluster, [ 2, @$_ ], 2, 'cannot lower the number of replicas from 3 to 2') for [], ['--force'];
    refused($cluster, [ 7, @$_ ], 1, '7 replicas need 7 nodes .* has 5') for [], ['--force'];
    refused($cluster, [4], 1, 'Choose an odd number');
    refused($cluster, [ 5, @$_ ], 1, 'no longer survive the loss of any one zone') for [], ['--dry-run'];
    like(must($cluster, qw(topology replicas 5 --force --dry-run)), qr/^forced, although .* zone/,
        'a forced request says what is lost');

    $cluster->stop(5);
    $cluster->start(5, qw(--zone b));
    wait_until('the new zone', sub { !fails($cluster, qw(topology replicas 5 --dry-run)) }, 120);
    must($cluster, qw(topology replicas 3), { timeout => 120 });    # waits for the moves
    $cluster->stop(5);
    wait_until('n5 to be missed', sub { fails($cluster, qw(topology replicas 5 --dry-run)) =~ /unreachable/ });
    refused($cluster, [5], 1, 'n5 is unreachable');
    is(number_of($cluster), 3, 'the refusals have changed nothing');

    # --- A raise that has to wait for a node
    my $result = json_of($cluster, qw(topology replicas 5 --force --no-wait));
    is_deeply([ @$result{qw(replicas waited)}, $result->{plan}{copies} >= 32 ], [ 5, JSON::PP::false, 1 ],
        'it is forced, and programs get the plan');
    my $pid = open my $waiter, '-|', qw(timeout 180 sh -c), 'exec "$@" 2>&1', 'sh', bin('cairn'),
        '--endpoints', $cluster->endpoints, qw(--timeout 30s topology replicas 5) or die;
    1 while (readline($waiter) // die 'the command has ended') !~ /may be waiting for n5/;
    pass('the repeated command waits, and names the node');
    my $thin = qr/\d+ of 16 partitions have fewer than 5 replicas/;
    like(($cluster->health)[1], qr/^degraded.*$thin/s, 'health misses the replicas');
    unlike(($cluster->health)[1], qr/any 2 nodes/, 'and does not promise two nodes yet');
    like(must($cluster, 'status'), $thin, 'the status misses them');
    cmp_ok(total($cluster, 'partitions_under_replicated'), '>', 0, 'and so does the metric');

    $cluster->start(5);
    like(join('', <$waiter>), qr/^each partition has 5 replicas/m, 'the command ends once the node is back');
    ok(close($waiter), 'with success');
    like($cluster->wait_healthy, qr/any 2 nodes, or any zone/, 'five replicas in three zones survive a zone');
}

# --- Space, rights and a pause. One node with one replica becomes three.
{
    my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '30s',
        args => [qw(--partitions 16 --replicas 1 --reserve-bytes 1MiB)]);
    must($cluster, 'put', "large/$_", '-', { input => 'x' x 2_000_000 }) for 1 .. 10;
    must($cluster, qw(topology pause));
    $cluster->join_node(2);
    $cluster->join_node(3, qw(--map-bytes 16MiB));
    $cluster->wait_log($_, qr/event=joined/) for 2, 3;
    wait_until('the sizes to be known', sub { fails($cluster, qw(topology replicas 3 --dry-run)) =~ /room/ }, 60);
    refused($cluster, [3], 1, 'n3 would get [\d.]+ MiB more, but has room for [\d.]+ MiB');
    $cluster->stop(3);
    $cluster->join_node(3);
    wait_until('n3 to have room', sub { !fails($cluster, qw(topology replicas 3 --dry-run)) }, 60);

    chomp(my $token = must($cluster, qw(user add root --admin --keep-open)));
    local $ENV{CAIRN_TOKEN} = $token;
    chomp(my $other = must($cluster, qw(user add alice --read large/)));
    {
        local $ENV{CAIRN_TOKEN} = $other;
        refused($cluster, [ 3, @$_ ], 1, 'only an administrator') for [], ['--force'];
    }
    is(number_of($cluster), 1, 'the refusals have changed nothing');
    like(must($cluster, qw(topology replicas 3), { timeout => 120 }), qr/^each partition has 3 replicas/m,
        'a pause does not hold the raise');
    $cluster->kill9(1);
    is(length must($cluster, 'get', 'large/7'), 2_000_000, 'the data survives its first node');
}

done_testing;
