# Shows that a node can start with an outdated bootstrap list, which names a former node and lacks a
# current one. The node reports this and finds all nodes through the topology.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(free_ports);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
is(($cluster->cairn('put', 'a', 'before'))[0], 0, 'a write');
is($cluster->stop($_), 0, "n$_ stops") for 1, 3;

my ($port) = free_ports(1);
$cluster->start($_, '--bootstrap', join ',', "n$_=" . $cluster->address($_), 'n2=' . $cluster->address(2), "n9=127.0.0.1:$port") for 1, 3;
is(($cluster->cairn('--timeout', '20s', 'put', 'a', 'after'))[0], 0, 'writes go on');
is(($cluster->cairn('get', 'a'))[1], 'after', 'and are read');
for my $n (1, 3) {
    ok($cluster->wait_log($n, qr/warn .*--bootstrap names n9, which is not in the cluster 'cairn': ignored/), "n$n says what is out of date");
    $cluster->wait_log($n, qr/--bootstrap names n9.*peer=n$_ up/s) for grep { $_ != $n } 1 .. 3;
}
is($cluster->stop($_), 0, "n$_ stops") for 1 .. 3;
done_testing;
