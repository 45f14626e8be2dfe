#!/usr/bin/perl
# Shows that keys with a TTL expire for all readers at once and on time, and never reappear. That
# holds with wrong wall clocks, while primaries are killed, and after all nodes restart. A library
# that is preloaded into the daemons (t/lib/shim.c) shifts their clocks.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(slurp_or_empty try_cairn);

my $day = 86400;
my $cluster = Cairn::Cluster->new(nodes => 3, shims => 1, args => ['--partitions', '16']);
$cluster->wait_settled;

# --- What users see

my $events = tempdir(CLEANUP => 1) . '/events';
my $watcher = fork // die;
if ($watcher == 0) {
    open STDOUT, '>', $events or die;
    exec bin('cairn'), '--endpoints', $cluster->endpoints, 'watch', '-o', 'jsonl', 'a/' or die;
}
wait_until('the watch is ready', sub { slurp_or_empty($events) =~ /"ready"/ });

# Each short TTL has to outlast only the next command, also on a busy machine.
my $short_ttl = 4;
try_cairn('put', 'a/2', 'x', '--ttl', "${short_ttl}s");
is((try_cairn('ttl', 'a/2', '--set', '1h'))[0], 0, 'ttl --set');
my ($status) = try_cairn('put', 'a/1', 'x', '--ttl', "${short_ttl}s");
my $short_end = time + $short_ttl;
is($status, 0, 'put --ttl');
(undef, my $left) = try_cairn('ttl', 'a/1');
like($left, qr/^[0-$short_ttl]\.\d{3}s\n$/, 'ttl tells what is left');
try_cairn('put', 'a/3', 'x', '--ttl', '1h');
is((try_cairn('ttl', 'a/3', '--clear'))[0], 0, 'ttl --clear');
is((try_cairn('ttl', 'a/3'))[1], "never\n", '... and the key stays');
is((try_cairn('ttl', 'none'))[0], 3, 'no such key');
is((try_cairn('put', 'a/4', 'x', '--ttl', '0s'))[0], 2, 'a life of nothing is refused');
is((try_cairn('put', 'a/6', 'x', '--ttl', '30d'))[0], 0, 'a life of a month');
like((try_cairn('put', 'a/7', 'x', '--ttl', '99999999999h'))[2], qr/too long/, 'one that is too long');
try_cairn('put', 'c/number', '1', '--ttl', '1h');
try_cairn('put', 'c/text', 'x', '--ttl', '1h');
is((try_cairn('incr', 'c/number'))[1], "2\n", 'a counter with an end');
try_cairn('append', 'c/text', 'y');
like((try_cairn('ttl', $_))[1], qr/^\d+m|^59|^3\d{3}/, "$_ keeps its end when it is changed") for 'c/number', 'c/text';
try_cairn('put', 'c/text', 'z');
is((try_cairn('ttl', 'c/text'))[1], "never\n", 'a put makes one that stays');
try_cairn('del', 'c/text');
SKIP: {
    skip 'no /dev/fuse here', 2 unless -e '/dev/fuse';
    require Cairn::Mount;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/c');
    try_cairn('put', 'c/file', "x\n", '--ttl', '1h');
    my $path = $mount->path('file');
    is(system("echo y >> $path && echo z >> $path"), 0, 'lines behind a file with an end');
    unlike((try_cairn('ttl', 'c/file'))[1], qr/never/, '... leave the end as it is');
    system("echo new > $path");
    is((try_cairn('ttl', 'c/file'))[1], "never\n", 'a file that is written anew stays');
    try_cairn('del', 'c/file');
}
sleep 0.05 while time < $short_end + 0.5;    # followers apply the put a little later
for my $way (['get'], ['--consistency', 'lease', 'get'], ['--consistency', 'stale', 'get'], ['ttl']) {
    is((try_cairn(@$way, 'a/1'))[0], 3, "@$way doesn't see it any more");
}
is((try_cairn('scan', 'a/', '-o', 'raw'))[1] =~ /a\/1/ ? 'there' : 'gone', 'gone', 'nor does a scan');
is((try_cairn('ls', 'a/', '--snapshot'))[1], "a/2\na/3\na/6\n", 'nor a snapshot');
is((try_cairn('txn', { input => "if\ta/1\tabsent\nput\ta/5\tx\n" }))[0], 0, 'a transaction finds it absent');
is((try_cairn('put', 'a/1', 'again', '--if-absent'))[0], 0, 'and it can be made anew');
wait_until('the watch has told of that', sub { slurp_or_empty($events) =~ /again/ });
my @told = grep { ($_->{key} // '') eq 'a/1' } map { decode_json($_) } split /\n/, slurp_or_empty($events);
is(join(' ', map { $_->{kind} . ($_->{expired} ? '!' : '') } @told), 'put delete! put', 'a watch hears why it went');
kill 'INT', $watcher;
waitpid $watcher, 0;

# --- Clocks are a day off, before and during the keys' lifetime, and a primary is killed

my (%sent, %end, %gone, %late, $count);
my $ttl = 4;
sub write_some {
    for (1 .. 4) {
        my $key = sprintf 'b/%03d', $count++;
        $sent{$key} = time;
        my ($status, undef, $error) = try_cairn('put', $key, 'x', '--ttl', "${ttl}s");
        is($status, 0, "$key is written") or diag $error;
        $end{$key} = time + $ttl;
    }
}
my $early = 0;
sub look {
    my $began = time;
    my ($status, $out) = try_cairn('ls', 'b/');
    return if $status;
    my %there = map { $_ => 1 } split /\n/, $out;
    for my $key (keys %end) {
        if (!$there{$key}) {
            $gone{$key} //= time;
            # The TTL began after the put was sent. The log's time may be a second ahead.
            $early++ if $gone{$key} < $sent{$key} + $ttl - 1;
        } elsif ($gone{$key}) {
            fail("$key has come back");
        } elsif ($began > $end{$key} + 1) {
            $late{$key} = 1;
        }
    }
}
my @steps = ([0, sub { write_some() }], [1, sub { $cluster->clock_offset(1, $day) }], [1.2, sub { write_some() }], [3, sub { write_some() }],
    [6, sub { $cluster->clock_offset(1, -$day) }], [6.3, sub { write_some() }], [8, sub { $cluster->kill9(2) }], [9, sub { write_some() }],
    [11, sub { $cluster->clock_offset(1, 0) }], [11.2, sub { write_some() }], [12, sub { $cluster->start(2) }], [13, sub { write_some() }]);
my $began = time;
while (@steps || keys %gone < keys %end) {
    (shift @steps)->[1]->() if @steps && time - $began > $steps[0][0];
    look();
    last if time - $began > 60;
}
look() for 1 .. 10;
is(keys %gone, keys %end, 'all are gone');
is($early, 0, 'none too early');
timing_ok(scalar keys %late, '==', 0, 'none more than a second late');

# --- A lock whose holder is killed, while a clock is a day off

my $held = tempdir(CLEANUP => 1) . '/held';
for my $offset ($day, -$day) {
    my $holder = fork // die;
    if ($holder == 0) {
        exec bin('cairn'), '--endpoints', $cluster->endpoints, 'lock', '--ttl', '3s', 'lock', '--', 'sh', '-c', "echo > $held; exec sleep 100" or die;
    }
    wait_until('the lock is held', sub { -e $held });
    $cluster->clock_offset(1, $offset);
    sleep 1.5;    # the holder renews the lock meanwhile
    is((try_cairn('lock', '--wait', '0s', 'lock', '--', 'true'))[0], 125, 'a lock is held, though a clock has leapt');
    kill 'KILL', $holder;
    waitpid $holder, 0;
    my $killed = time;
    is((try_cairn('lock', 'lock', '--', 'true'))[0], 0, 'then others have it');
    my $waited = time - $killed;
    cmp_ok($waited, '>', 1.5, sprintf '%.1f s after its holder was killed', $waited);
    timing_ok($waited, '<', 5, 'soon after its TTL');
    unlink $held;
}
$cluster->clock_offset(1, 0);

# --- All nodes are down when a key expires

try_cairn('put', 'c/short', 'x', '--ttl', '2s');
try_cairn('put', 'c/long', 'x', '--ttl', '1h');
$cluster->stop($_) for $cluster->nodes;
sleep 2;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_settled;
is((try_cairn('ls', 'c/'))[1], "c/long\nc/number\n", 'what ended while all were down is gone, the other is there');
done_testing;
