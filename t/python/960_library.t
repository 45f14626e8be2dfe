#!/usr/bin/perl
# Runs the unittest files of this directory: on three nodes, and on a node with TLS and users.
# CALLS=1000000 lengthens the search for leaks.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Pki qw(cert files);
use Cairn::Python qw(unittests);

unittests('t/python/test_native.py');
{
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 4)]);
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    local $ENV{NODE_PIDS}       = join ' ', map { $cluster->pid($_) } $cluster->nodes;
    unittests("t/python/test_$_.py") for qw(calls processes outages);
    $cluster->kill9($_) for $cluster->nodes;
}
{
    my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 1 --watch-bytes 64KiB)]);
    local $ENV{CAIRN_ENDPOINTS} = $node->endpoints;
    unittests('t/python/test_volume.py');
}

my $pki = $ENV{PKI} = Cairn::Pki::directory();
for ([ 'ca' ], [qw(node n1 127.0.0.1)], [qw(client admin)], [qw(client shop)]) {
    my ($exit, undef, $err) = cert(@$_, '--dir', $pki);
    $exit eq '0' or die "cairn cert @$_: $err";
}
my $secure;
{
    local @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = map {"$pki/$_"} qw(ca.crt admin.crt admin.key);
    $secure = Cairn::Cluster->new(nodes => 1, timeout => '60s', args => [ qw(--partitions 1), files('n1') ]);
    for ([qw(admin --admin)], [ qw(shop --read shop/ --write shop/ --save), "$pki/shop.token" ]) {
        my ($exit, undef, $err) = $secure->cairn(qw(user add), @$_);
        $exit eq '0' or die "cairn user add @$_: $err";
    }
}
$ENV{NODE} = $secure->endpoints;
delete $ENV{CAIRN_ENDPOINTS};
unittests('t/python/test_access.py');

done_testing;
