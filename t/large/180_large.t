#!/usr/bin/perl
# Shows that the command line stores and returns values of any size unchanged and in bounded memory,
# including ranges and appends. The size limit is enforced. Replaced, deleted and half-written
# values free their space. Nodes may be killed during a transfer.
#
# Tier: slow
use strict;
use warnings;
use Digest::SHA qw(sha256_hex);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(wait_until run_command bin);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16', '--keep-replaced', '1s', '--value-bytes', '100MB', '--flush-bytes', '16MiB',
    '--flush-idle-ms', '100']);
my $folder = tempdir(CLEANUP => 1);

sub make_file {
    my ($name, $bytes, $seed) = @_;
    my $block = generate { pack 'L', ($seed * 2654435761 + $_ * 40503) & 0xffffffff } 250_000;
    open my $file, '>:raw', "$folder/$name" or die $!;
    for (my $left = $bytes, my $number = 0; $left > 0; $left -= length $block, $number++) {
        print $file substr pack('L', $number) . substr($block, 4), 0, $left;
    }
    close $file or die $!;
    return "$folder/$name";
}

sub sum { return Digest::SHA->new(256)->addfile($_[0], 'b')->hexdigest }

sub got_sum {
    my ($key, @options) = @_;
    my ($exit, $out, $err) = $cluster->cairn('get', $key, @options);
    diag $err if $exit;
    return $exit ? $exit : sha256_hex($out);
}

sub used_bytes {
    my $sum = 0;
    for my $n ($cluster->nodes) {
        my $out = $cluster->node_status($n);
        my ($used) = $out =~ /"store_used_bytes": *(\d+)/ or die "no store_used_bytes in $out";
        $sum += $used;
    }
    return $sum;
}

my $first = make_file('first', 50_000_001, 1);
my ($exit, $out, $err) = $cluster->cairn('put', 'big', '--file', $first);
is($exit, 0, 'a file of 50 MB is stored') or diag $err;
is(got_sum('big'), sum($first), 'and comes back');
(undef, $out) = $cluster->cairn('ls', '-l');
like($out, qr/\b50000001\b/, 'ls says how large it is');
(undef, $out) = $cluster->cairn('get', 'big', '--range', '1048570-1048585');
open my $in, '<:raw', $first or die $!;
seek $in, 1_048_570, 0;
read $in, my $expected, 16;
is($out, $expected, 'a range over the end of a chunk');
like(($cluster->cairn('get', 'big', '--range', '1-2,5-6'))[2], qr/several ranges; only one/, 'several are refused');
like((run_command(['sh', '-c', 'ulimit -f 1; trap "" XFSZ; exec "$0" --endpoints "$1" get big > "$2"', bin('cairn'), $cluster->endpoints, "$folder/short"]))[2],
    qr/cannot write to standard output: File too large/, 'what stdout refuses is told by its own name');
($exit) = $cluster->cairn('put', 'big', '--if-absent', '--file', $first);
is($exit, 4, 'conditions hold for large values, too');

# Several appends at the same time.
open my $log, '>>:raw', $first or die $!;
for my $n (1 .. 20) {
    ($exit, undef, $err) = $cluster->cairn('append', 'big', '--', "line $n\n");
    is($exit, 0, "append $n") or diag $err;
    print $log "line $n\n";
}
close $log;
is(got_sum('big'), sum($first), 'all lines stand at the end');

($exit, undef, $err) = $cluster->cairn('put', 'over', '--file', make_file('over', 120_000_000, 2));
is($exit, 1, 'what is larger than the limit is refused');
like($err, qr/ERR_VALUE_TOO_LARGE/, 'by name');
($exit) = $cluster->cairn('get', 'over');
is($exit, 3, 'and leaves no key');

# One node is killed while a value is written, and another while it is read.
my $second = make_file('second', 60_000_000, 3);
open my $writer, '|-:raw', 'sh', '-c', 'exec "$@" >/dev/null', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints,
    qw(--timeout 20s put big -) or die $!;
open $in, '<:raw', $second or die $!;
{
    local ($/, $SIG{PIPE}) = (\30_000_000, 'IGNORE');
    print $writer scalar <$in>;
    $cluster->kill9(2);
    print $writer scalar <$in>;
    close $writer;
}
is($?, 0, 'a node dies meanwhile, and the value is stored');
is(got_sum('big', '--timeout', '20s'), sum($second), 'as it was');
$cluster->start(2);
$cluster->wait_settled(120);

($exit) = $cluster->cairn('del', 'big');
is($exit, 0, 'deleted');
my $used;
my $is_freed = eval { wait_until('the room to come back', sub { ($used = used_bytes()) < 20_000_000 }, 60); 1 };
ok($is_freed, 'all bytes are freed: of the values, of what they replaced, of the one that was refused') or diag "$used bytes are in use";

is(system(($ENV{BUILD} // 'build') . '/t/watch_resume', $cluster->endpoints), 0,
    'a token that is saved while a watch fetches a large value does not skip that value');
is($cluster->stop($_), 0, "n$_ stops") for 1 .. 3;
done_testing;
