#!/usr/bin/perl
# Shows what a value larger than the log's size budget costs the nodes. They use little memory while
# it is written. A node that was down meanwhile needs no replica snapshot, although the value has
# chunks in all partitions.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --log-bytes 256MiB)]);
my $file = tempdir(CLEANUP => 1) . '/value';
open my $out, '>:raw', $file or die $!;
print $out pack('N', $_) x (1 << 18) for 1 .. 700;
close $out or die $!;

sub counters { return decode_json($cluster->node_status($_[0]))->{counters} }

$cluster->kill9(3);
my ($exit, undef, $err) = $cluster->cairn('put', 'large', '--file', $file, { timeout => 180 });
is($exit, 0, '700 MiB are written') or diag $err;
cmp_ok(counters(1)->{store_flushes}, '>', 6, 'which are flushed as they come, long before --flush-bytes');
$cluster->start(3);
ok(eval { wait_until('n3', sub { ($cluster->cairn('health'))[0] eq '0' && counters(3)->{log_bytes} > 700 << 20 }, 120) }, 'the node that was away catches up');
is(counters(3)->{images_received}, 0, 'from the log');
ok(eval { wait_until('the log to be cut', sub { counters(1)->{log_live_bytes} < 400 << 20 }, 60) }, 'which is short again afterwards');
done_testing;
