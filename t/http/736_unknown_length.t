#!/usr/bin/perl
# Shows that a PUT without Content-Length, as from `pg_dump | curl -T -`, is streamed to the store
# over HTTP/1.1 and HTTP/2. It obeys what any other PUT obeys. One that is cut or refused stores
# nothing, and its chunks are freed.
#
# Tier: slow, sanitized
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use List::Util qw(max);
use Cairn::Cluster qw(run_command wait_until free_ports);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pki qw(cert files);

my $MIB = 1 << 20;
my $pki = Cairn::Pki::directory();
cert(@$_, '--dir', $pki) for ['ca'], [qw(node n1 127.0.0.1)], [qw(client root)];
my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0,
    args => [ files('n1'), qw(--partitions 4 --value-bytes 40MiB --keep-replaced 1s --flush-bytes 4MiB) ]);
$cluster->start(1, '--http', "127.0.0.1:$port", '--http-tls', '--http-tokens');
wait_until('the node', sub { $cluster->log_text(1) =~ / ready nodes=/ }, 60);

sub cairn { return must($cluster, files('root'), @_); }

cairn(qw(user add root --admin --keep-open --no-token));
cairn(qw(user add ann --read ann/ --write ann/ --save), "$pki/token");
chomp(my $token = do { local @ARGV = "$pki/token"; <> });
my @curl = (qw(curl -s --noproxy * --max-time 300 --cacert), "$pki/ca.crt", '-u', "ann:$token");
my $at   = "https://127.0.0.1:$port";

sub get    { my ($path, @options) = @_; return (run_command([ @curl, @options, "$at/$path" ]))[1]; }
sub metric { return get('metrics') =~ /^cairn_$_[0] (\d+)$/m ? $1 : die "no metric $_[0]"; }
sub value  { return substr join('', map { pack('N', $_) x 1021 } 0 .. $_[0] / 4084), 0, $_[0]; }

# Returns the pipe to curl's input, and its pid.
sub begin_upload {
    my ($key, @options) = @_;
    my $pid = open my $pipe, '|-', 'sh', '-c', 'exec "$@" >"$0"', "$pki/response", @curl, '-w', ' %{http_code}', @options, '-T', '-', "$at/v1/kv/$key"
        or die "curl: $!";
    $pipe->autoflush;
    return ($pipe, $pid);
}

# Returns the response's body and status.
sub end_upload {
    close $_[0];
    return do { local (@ARGV, $/) = "$pki/response"; <> };
}

sub upload {
    my ($key, $value, @options) = @_;
    my ($pipe) = begin_upload($key, @options);
    print $pipe $value;
    return end_upload($pipe);
}

local $SIG{PIPE} = 'IGNORE';
wait_until('the token', sub { get('v1/kv/ann/none') =~ /ERR_NOT_FOUND/ }, 60);
my ($large, $largest) = (value(9 * $MIB), value(40 * $MIB));

for my $version (qw(--http1.1 --http2)) {
    subtest $version => sub {
        my $key = "ann/$version";
        is(upload($key, 'old', $version), ' 204', 'a small value');

        my ($pipe, $pid) = begin_upload($key, $version);
        print $pipe substr $largest, 0, 30 * $MIB;
        wait_until('chunks to be stored before the body ends', sub { metric('store_chunk_file_bytes') > 8 * $MIB }, 120);
        kill 'KILL', $pid;
        close $pipe;
        wait_until('the request to end', sub { metric('http_requests_in_flight') == 1 }, 120);
        is(get("v1/kv/$key"), 'old', 'a cut upload stores nothing');
        like(upload($key, "${largest}x", $version), qr/limit is 41943040 bytes \(--value-bytes\).* 413\z/s, 'nor does one beyond the limit');
        like(upload($key, $large, $version, '-H', $_), qr/ 412\z/, "nor one with $_") for 'If-None-Match: *', 'If-Match: "999999"',
            'If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT';
        like(upload($key, $large, $version, '-H', 'Cairn-Ttl: soon'), qr/Cairn-Ttl must be.* 400\z/s, 'an invalid header is refused');
        like(upload('bob/dump', $large, $version), qr/ERR_DENIED.* 403\z/s, "so is another user's key");
        like(upload($key, $large, $version, '-u', 'ann:wrong'), qr/ 401\z/, 'and a wrong token');
        is(get("v1/kv/$key"), 'old', 'the old value is still there');
        ok(wait_until('their chunks to be freed', sub { metric('store_chunk_file_bytes') == 0 }, 120), 'their chunks are freed');

        my $held = 0;
        ($pipe) = begin_upload($key, $version, '-H', 'Cairn-Ttl: 1h', '-H', 'Cairn-Fence: 7');
        for my $piece (0 .. 9) {
            print $pipe substr $largest, $piece * 4 * $MIB, 4 * $MIB;
            $held = max($held, metric('http_held_bytes'));
        }
        is(end_upload($pipe), ' 204', 'a value of the largest size is stored');
        cmp_ok($held, '<', 12 * $MIB, 'with only its beginning in the buffer');
        is(md5_hex(get("v1/kv/$key")), md5_hex($largest), 'it is intact');
        like(cairn('ttl', $key), qr/^(1h|5\dm|3\d{3})/, 'and has its TTL');
        like(upload($key, $large, $version, '-H', 'Cairn-Fence: 6'), qr/ERR_FENCED.* 412\z/s, 'and its fence');

        for my $size (8 * $MIB, 8 * $MIB + 1) {
            my ($tag) = get("v1/kv/$key", '-I') =~ /^etag: (\S+)/m;
            is(upload($key, value($size), $version, '-H', "If-Match: $tag"), ' 204', "$size bytes with a condition that holds");
            is(md5_hex(get("v1/kv/$key")), md5_hex(value($size)), 'are intact');
        }
        cairn('del', $key);
        wait_until('the values to be freed', sub { metric('store_chunk_file_bytes') == 0 }, 120);
    };
}

cairn(qw(put ann/full/a 12));
cairn(qw(quota set ann/full/ --bytes 1));
my $number = 0;
wait_until('the quota', sub { upload('ann/full/' . $number++, 'x') =~ /ERR_QUOTA/ }, 120);
like(upload('ann/full/dump', $large, $_), qr/ERR_QUOTA.* 507\z/s, "$_: a quota applies") for qw(--http1.1 --http2);
is($cluster->stop(1), 0, 'the node stops cleanly');
done_testing;
