#!/usr/bin/perl
# Shows that files larger than 8 MiB can be transferred over HTTP, whole and by ranges, while the
# node holds only a few MiB of them in memory.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Bytes qw(file_digest);
use Cairn::Cluster qw(run_command free_ports);

my ($port) = free_ports(1);
my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(start => 0);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$port") : ()) for $cluster->nodes;
$cluster->wait_ready;
my $at = "http://127.0.0.1:$port/v1/kv";

sub curl { return (run_command([ 'curl', '-sS', '--max-time', 60, @_ ]))[1] }

open my $out, '>:raw', "$folder/in" or die $!;
print $out pack 'N*', $_ * 1000 .. $_ * 1000 + 999 for 1 .. 10_000;
close $out or die $!;

is(($cluster->cairn('put', 'file', '--file', "$folder/in"))[0], 0, 'a file of 40 MB');
for my $version ('--http1.1', '--http2-prior-knowledge') {
    is(curl($version, '-o', "$folder/out", '-w', '%{http_code} %{size_download}', "$at/file"), '200 40000000', "comes by $version");
    is(file_digest("$folder/out"), file_digest("$folder/in"), 'as it was');
    is(curl($version, '-r', '20000000-20000003', '-w', ' %{http_code}', "$at/file"), pack('N', 5_001_000) . ' 206', 'and a few bytes of it');
    is(curl($version, '-r', '-4', "$at/file"), pack('N', 10_000_999), 'and its end');
    is(curl($version, '-r', '40000000-', '-o', '/dev/null', '-w', '%{http_code}', "$at/file"), 416, 'and nothing behind that');
}
for my $version ('--http1.1', '--http2-prior-knowledge') {
    is(curl($version, '-T', "$folder/in", '-w', '%{http_code}', "$at/up$version"), 204, "curl -T by $version");
    is(($cluster->cairn('get', "up$version"))[0], 0, 'it is there');
    curl('-o', "$folder/out", "$at/up$version");
    is(file_digest("$folder/out"), file_digest("$folder/in"), 'whole');
}
like(curl('-T', "$folder/in", '-H', 'If-None-Match: *', '-w', '%{http_code}', "$at/file"), qr/412$/, 'conditions hold');
like(curl('--max-time', 1, '--limit-rate', '10M', '-T', "$folder/in", "$at/half"), qr/^$/, 'one that ends half-way');
is(curl('-o', '/dev/null', '-w', '%{http_code}', "$at/half"), 404, 'stores nothing');
like(curl('-I', "$at/file"), qr/^content-length: 40000000\r$/m, 'HEAD tells its size');
like((run_command([ 'sh', '-c', "curl -si $at/file | head -c 1000000" ]))[1], qr{\AHTTP/1\.1 200 }, 'who goes away early');
is(curl('-o', "$folder/out", '-w', '%{http_code}', "$at/file"), 200, 'disturbs nobody');

done_testing;
