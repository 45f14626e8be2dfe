#!/usr/bin/perl
# Shows that hosts can change one mapped file at once under fcntl locks of different ranges. Plain
# mappings show the rule step by step. Then several processes on two hosts use one database of Samba's
# TDB, which ignores errors of its unlocks (t/lib/tdb_user.py).
#
# Tier: slow
use strict;
use warnings;
use Cwd qw(abs_path);
use Test::More;
use Cairn::Cluster qw(run_command scaled);
use Cairn::Mapped qw(answer finish start);
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless can_mount();
plan skip_all => 'python3-tdb is not installed' if (run_command([qw(/usr/bin/python3 -c), 'import tdb']))[0];

use constant { MIB => 1 << 20 };

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $shim    = abs_path($ENV{BUILD} // 'build') . '/t/kernel_shim.so';

sub two_hosts { my @options = @_; return map { Cairn::Mount->new(source => $cluster->endpoints, @options) } 1, 2 }
sub take      { my ($byte)  = @_; return qq{fcntl.lockf(kept["file"], fcntl.LOCK_EX, 1, $byte)} }
my $unlock = 'lock("LOCK_UN", 0)';

my ($here, $there) = two_hosts();

# Returns a process on each host, whose mapping of the new file is exempt from ownership.
sub map_on_both {
    my ($name, $bytes) = @_;
    write_bytes($here->path($name), $bytes);
    return map {
        my $process = start($_, qq{map_file("$name"); ${\ take(0)}; peek(); $unlock});
        answer($process) eq 'ok' or die "cannot map $name";
        $process;
    } $here, $there;
}

for my $case (
    [ 'a page',                          4096,     'None' ],
    [ 'a page of a former version',      4096,     take(2) ],
    [ 'more pages than may have copies', 80 * MIB, 'sum(kept["map"][::4096]); poke(1, -1)' ],
    [ 'scattered bytes',                 MIB,      'kept["map"].seek(8); kept["map"].write(b"\1\0" * 200000)' ],
) {
    my ($name, $size, $more) = @$case;
    my ($first, $second) = map_on_both($name, "\0" x $size);
    answer($first, take(0) . '; poke(1, 0); poke(3, 2)');
    is(answer($second, take(1) . "; poke(2, 1); $unlock"), 'ok', "$name: one host stores a byte");
    is(answer($first, "$more; $unlock"), 'ok', 'the other stores the bytes around it');
    is(answer($_, take(0) . '; kept.update(seen=kept["map"][:3].hex()); ' . $unlock . '; kept["seen"]'),
        '010203', 'a host sees all of them') for $first, $second;
    finish($first, $second);
}

my ($first, $second) = map_on_both('shared', "\0" x 4096);
answer($first,  'lock("LOCK_SH", 1); poke(1)');
answer($second, take(1) . "; poke(2, 1); $unlock");
is(answer($first, $unlock), 'ESTALE', 'a change without a write lock is a conflict');
finish($first, $second);

for my $case (
    [ 'a write-back', 'poke(0, 9); sync()' ],
    [ 'a write',      'os.pwrite(kept["file"], b"y", 9)' ],
    [ 'a truncation', 'os.ftruncate(kept["file"], 5); os.ftruncate(kept["file"], 4096)' ],
    [ 'a hole',       'check(ctypes.CDLL(None).fallocate(kept["file"], 3, c_size_t(9), c_size_t(1)))' ],
) {
    my ($name, $change) = @$case;
    my @processes = map_on_both($name, 'x' x 4096);
    is(answer($processes[0], take(0) . "; peek(); $change; poke(120, 9); $unlock"), 'ok', "a byte is restored after $name");
    is(substr(read_bytes($there->path($name)), 9, 1), 'x', 'and is stored');
    finish(@processes);
}

sub start_tdb {
    my ($mount, $name, @arguments) = @_;
    open my $out, '-|', 'timeout', scaled(300), '/usr/bin/python3', 't/lib/tdb_user.py', $mount->path($name),
        @arguments or die "python3: $!";
    return $out;
}

sub result_of { my ($out) = @_; my $text = join '', <$out>; return close $out ? $text : "status $?" }

my $rounds = 30;
my $serial = 0;
for my $setup (
    [ 'this kernel',      $here, $there ],
    [ 'before Linux 6.6', two_hosts(launcher => [ 'env', "LD_PRELOAD=$shim", 'SHIM_NO_DIRECT_MMAP=1' ]) ],
) {
    my ($what, @hosts) = @$setup;
    # The processes alternate between the hosts.
    for my $ways ([qw(store store)], [qw(commit commit)], [qw(store read)], [qw(store store commit reopen reopen read)]) {
        my $name    = ++$serial . '.tdb';
        my @users   = map  { start_tdb($hosts[ $_ % 2 ], $name, $ways->[$_], $rounds, $_) } 0 .. $#$ways;
        my @writers = grep { $ways->[$_] ne 'read' } 0 .. $#$ways;
        is_deeply([ map { result_of($_) } @users ], [ ('') x @users ], "$what: @$ways");
        is(result_of(start_tdb($_, $name, 'verify', $rounds, @writers)), '', 'a host has all records') for @hosts;
        like((run_command([ 'tdbtool', $hosts[0]->path($name), 'check' ]))[1], qr/integrity is OK/, 'the database is sound');
    }
    unlike($_->log_text, qr/\.tdb.*reason=/, 'a host has dropped no change') for @hosts;
}

done_testing;
