#!/usr/bin/perl
# Shows that a request is refused if the node would ignore its condition or one of its parameters.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use Cairn::Cluster      qw(free_ports);
use Cairn::HistoryAdmin qw(must);

my $address = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --http), $address ]);
my $http    = HTTP::Tiny->new(no_proxy => '127.0.0.1');
must($cluster, put => $_, 'old') for qw(j k);

for my $header ([ 'If-None-Match', '*' ], [ 'If-Match', '"99"' ], [ 'Cairn-Fence', 1 ], [ 'Cairn-Ttl', '1h' ]) {
    my $response = $http->post("http://$address/v0/kv", { headers => {@$header}, content => '{"key":"aw==","value":""}' });
    is($response->{status}, 400, "/v0 refuses $header->[0]");
}
for my $name (qw(if_version if_absent condition conditions fence)) {
    like($http->post("http://$address/v0/kv", { content => qq({"key":"aw==","value":"","$name":99}) })->{content},
        qr/does not support $name;/, "/v0 refuses the member $name");
    is($http->post("http://$address/v0/kv?$name=99", { content => '{"key":"aw==","value":""}' })->{status}, 400, 'and the parameter');
}
is($http->post("http://$address/v0/kv?x=1", { content => '{"key":"ag==","value":"b2xk","version":99,"fence":null}' })->{status},
    200, '/v0 still takes a record with other members');
for my $header ([ 'Cairn-Fence', [ 9, 1 ] ], [ 'Cairn-Ttl', [qw(1h 2h)] ], [ 'Cairn-Fence', '' ], [ 'If-Match', '' ],
    [ 'If-None-Match', '' ], [ 'If-Unmodified-Since', [ 'Fri, 01 Jan 2100 00:00:00 GMT', 'Sat, 01 Jan 2000 00:00:00 GMT' ] ])
{
    like($http->put("http://$address/v1/kv/k", { headers => {@$header}, content => 'new' })->{status}, qr/^(400|412|501)$/,
        "$header->[0] " . (ref $header->[1] ? 'with two values' : 'without a value'));
}
is($http->put("http://$address/v1/kv/j", { headers => { 'Cairn-Fence' => [ 9, 9 ] }, content => 'old' })->{status},
    204, 'the same fence may be repeated');
is($http->delete("http://$address/v1/kv?key=j&key=k")->{status}, 400, 'two keys');
is($http->get("http://$address/v1/kv?where=a=1&limit=5&where=b=2")->{status}, 400, 'two filters');
is($http->get("http://$address/v1/kv?key=j&&key=j")->{content}, 'old', 'the same value may be repeated');
is(must($cluster, 'scan'), "j\told\nk\told\n", 'nothing has changed');
done_testing;
