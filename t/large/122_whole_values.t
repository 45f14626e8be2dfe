#!/usr/bin/perl
# Shows that a file may have 256 GiB by default, and that each interface which would hold it in
# memory refuses it instead. The files are sparse, so they cost little.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(free_ports);
use Cairn::Mount qw(error_of write_bytes);
use Cairn::Postgres;
use Cairn::Short qw(cairn sql transcript try_cairn);

my $LARGEST   = 256 << 30;
my $REFUSAL   = qr/has 256 GiB, but at most 1 GiB can be read whole; use a mount/;
my $BY_GATEWAY = qr/can read at most 512 MiB/;
my ($port)    = free_ports(1);
my $directory = tempdir(CLEANUP => 1);
my $cluster   = Cairn::Cluster->new(standalone => 1, timeout => '60s',
    args => [ qw(--partitions 4 --http), "127.0.0.1:$port" ]);
my $mount    = Cairn::Mount->new(source => $cluster->endpoints);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");

sub make_file {
    my ($name, $start, $size) = @_;
    write_bytes($mount->path($name), $start) eq '1' or die "$name: $!";
    truncate $mount->path($name), $size or die "$name: $!";
}

sub curl {
    my ($path, @options) = @_;
    return transcript([ qw(curl -si --max-time 30), "http://127.0.0.1:$port/$path", @options ]);
}

sub refuses {
    my ($exit, undef, $errors) = try_cairn(@_);
    like("$exit $errors", qr/^1 .*$REFUSAL.*ERR_VALUE_TOO_LARGE/s, "cairn @_[0, 1] refuses it");
}

mkdir $mount->path($_) or die "mkdir: $!" for qw(d json linked);
cairn(qw(put d/row {"a":1}));
cairn(qw(snapshot create before d/));
make_file($_, 'start', $LARGEST) for qw(d/image linked/a);
make_file('json/object', '{"a":', $LARGEST);
link $mount->path('linked/a'), $mount->path('linked/b') or die "link: $!";
is(error_of(sub { truncate $mount->path('d/image'), $LARGEST + 1 }), 'EFBIG', 'no file is larger');

# --- What needs no whole value
is(cairn(qw(get d/image --range 0-4)), 'start', 'get reads a range');
like(curl('v1/kv/d/image', qw(-r 0-4)), qr/ 206 .*start$/s, 'and so does HTTP');
like(cairn(qw(ls -l d/)), qr/image/, 'it is listed');
like(cairn(qw(diff d/ before -u)), qr/image/, 'and compared');
like(cairn(qw(scan d/ --where a=1)), qr{\Ad/row\b.*\n\z}, 'a filter passes over it');
is(sql(q{SELECT key FROM kv WHERE key LIKE 'd/i%'}), 'd/image', 'SQL reads its key');
cairn('sync', '--once', $_, "$directory/$_") for qw(d/ linked/);
is(-s "$directory/$_", $LARGEST, "sync copies $_") for qw(d/image linked/a);

# --- What does
refuses(qw(get d/image -o json));
refuses(qw(mget d/row d/image));
refuses(qw(scan json/ --where a=1));
for my $prefix (qw(d/ linked/)) {
    refuses('scan',   $prefix);
    refuses('export', '-', $prefix);
    like(cairn('watch', $prefix, qw(--initial --limit 2)), qr/^omitted\t$prefix\w+\tsize=$LARGEST version=\d+$/m,
        "a watch of $prefix omits it");
}
like(sql("SELECT length(value) FROM kv WHERE key $_"), qr{d/image $REFUSAL}, "SQL: key $_")
    for q{= 'd/image'}, q{LIKE 'd/%'};
like(curl('v0/kv/key/ZC9pbWFnZQ=='), qr/ 413 .*$BY_GATEWAY/s, '/v0');
write_bytes("$directory/request", pack 'x N/a*', "\x0a\x07d/image");
like(curl($_, qw(--http2-prior-knowledge -H content-type:application/grpc --data-binary),
        "\@$directory/request"), qr/^grpc-message: .*$BY_GATEWAY/m, "gRPC: $_")
    for qw(api.Cluster/Get cairn.v1.KV/Get);

# --- With the option set, clients read all values whole.
make_file('d/image', ' ' x 5000 . 'x', (1 << 30) + 1);
is($mount->unmount, 0, 'unmounted');
is((try_cairn(qw(scan d/ --where a=1)))[0], 1, 'one byte over 1 GiB is refused');
$cluster->stop(1);
$cluster->start(1, qw(--value-bytes 256GiB));
$cluster->wait_ready;
like(cairn(qw(scan d/ --where a=1)), qr{^d/row}, 'but not with --value-bytes');
done_testing;
