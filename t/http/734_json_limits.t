#!/usr/bin/perl
# Shows that the JSON routes take exactly the sizes that the reference and openapi.json state.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use MIME::Base64   qw(encode_base64);
use Cairn::Cluster qw(free_ports run_command);
use Cairn::Short   qw(slurp);

my $address = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --http), $address ]);
my $http    = HTTP::Tiny->new(no_proxy => '127.0.0.1');

# Returns the body and the status. Unlike HTTP::Tiny, curl reads a refusal while it is still sending.
sub post {
    my ($path, $body) = @_;
    return (run_command([ qw(curl -s --noproxy * -w %{http_code} --data-binary @-), "http://$address$path" ], input => $body))[1];
}

my ($stated) = $http->get("http://$address/v1/openapi.json")->{content} =~ /A body has at most ([\d,]+) bytes/;
like(slurp('docs/reference/limits.md'), qr/a JSON body \| $stated bytes/, 'both texts name one limit');
my $limit = $stated =~ tr/,//dr;

for ([ txn => '{"writes":[{"key":"txn","value":"%s"}]}' ], [ append => '{"key":"append","value":"%s"}' ]) {
    my ($route, $format) = @$_;
    my $value = 'v' x ($limit - length sprintf $format, '');
    like(post("/v1/$route", sprintf $format, $value), qr/200\z/, "/v1/$route takes a value that fills the body");
    like(post("/v1/$route", sprintf $format, "${value}v"), qr/limited to $limit bytes.*413\z/s, 'but no further byte');
    ok($http->get("http://$address/v1/kv/$route")->{content} eq $value, 'the value is whole');
}
for ([ 8 << 20, 200 ], [ (8 << 20) + 1, 413 ]) {
    my ($size, $status) = @$_;
    my $value = encode_base64('v' x $size, '');
    like(post('/v0/kv', qq({"key":"aw==","value":"$value"})), qr/$status\z/, "/v0/kv with $size bytes");
    like(post('/v1/txn', qq({"conditions":[{"key":"k","value_b64":"$value"}]})), qr/$status\z/, 'a condition of that size');
}
done_testing;
