#!/usr/bin/perl
# Shows that HTTP/2 serves the same as HTTP/1.1, on the same port: values, conditions, errors,
# limits, and a node that stops while a connection is open. The client is curl, which sends one
# request per connection here. t/http/730_grpc.t sends many at once.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Digest::SHA qw(sha512);
use File::Temp qw(tempdir);
use IO::Socket::INET;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until free_ports);

plan skip_all => 'this curl speaks no HTTP/2' unless (run_command([ 'curl', '--version' ]))[1] =~ /\bHTTP2\b/;

my ($port)  = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--http', "127.0.0.1:$port" ]);
my $at      = "http://127.0.0.1:$port";
my $folder  = tempdir(CLEANUP => 1);
wait_until('the gateway', sub { (run_command([ 'curl', '-fsS', "$at/readyz" ]))[0] eq '0' });

# Returns (status, headers by name, body).
sub curl {
    my ($exit, $out, $err) = run_command([ 'curl', '-sSi', '--http2-prior-knowledge', '--path-as-is', '--max-time', '20', @_ ]);
    my ($head, $body) = split /\r\n\r\n/, $out, 2;
    my ($status) = ($head // '') =~ m{^HTTP/2 (\d+)};
    return ($status // "none: $err", { map { /^([^:]+): (.*)/ ? ($1, $2) : () } split /\r\n/, $head // '' }, $body);
}

open my $file, '>:raw', "$folder/value" or die;
print $file map { sha512($_) } 1 .. 1 << 17;    # 8 MiB
close $file;
my ($status, $headers, $body) = curl('-T', "$folder/value", "$at/v1/kv/large");
is($status, 204, '8 MiB stored');
run_command([ 'curl', '-sS', '--http2-prior-knowledge', '-o', "$folder/got", "$at/v1/kv/large" ]);
is((run_command([ 'cmp', "$folder/value", "$folder/got" ]))[0], 0, 'come back equal');
is((curl("$at/v1/kv/large", '-H', "If-None-Match: $headers->{etag}"))[0], 304, 'conditions');
is((curl("$at/v1/kv/large", '-r', '0-3'))[2], substr(sha512(1), 0, 4), 'ranges');
($status, $headers) = curl('-I', "$at/v1/kv/large");
is("$status $headers->{'content-length'}", '200 8388608', 'HEAD');
curl('-X', 'PUT', '-d', 'x', "$at/v1/kv/a/../b%00%FF");
is((curl("$at/v1/kv/a/../b%00%ff"))[2], 'x', 'a key of any bytes');

($status, $headers, $body) = curl("$at/v1/kv/absent");
is("$status " . decode_json($body)->{code}, '404 ERR_NOT_FOUND', 'errors');
is((curl("$at/v1/kv/a", '-H', 'Host: evil.example'))[0], 403, 'a foreign name');
is((curl('-X', 'PUT', '-d', 'x', "$at/v1/kv/a", '-H', 'Origin: http://evil.example'))[0], 403, 'a foreign page');
is((curl("$at/v1/kv/a", map { ('-H', "X-$_: 1") } 1 .. 200))[0], 431, '200 fields');
truncate "$folder/value", (256 << 30) + 1;
is((curl('-T', "$folder/value", "$at/v1/kv/a"))[0], 413, 'a value that is too large');

# Malformed input, and a client that sends its first bytes one by one.
my $socket = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $port) or die;
syswrite $socket, $_ for split //, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
syswrite $socket, "\0\0\0\4\0\0\0\0\0";    # SETTINGS
my $answer;
ok(sysread($socket, $answer, 9) && unpack('x3C', $answer) == 4, 'a preface in pieces');
syswrite $socket, "\xff" x 1000;
wait_until('the connection to end', sub { !sysread $socket, $answer, 1000 });
pass('rubbish ends the connection');
is((curl("$at/v1/kv/a/../b%00%ff"))[2], 'x', 'and nothing else');

my $idle = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $port) or die;
syswrite $idle, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
sysread $idle, $answer, 1000;
is($cluster->stop(1), 0, 'SIGTERM ends the node with a connection open');
my $goodbye = '';
1 while sysread $idle, $goodbye, 1000, length $goodbye;
like($goodbye, qr/\x07\0\0\0\0\0/, 'and says so there (GOAWAY)');

done_testing;
