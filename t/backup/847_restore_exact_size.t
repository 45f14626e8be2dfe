#!/usr/bin/perl
# Shows that `cairn restore --exact` reports its progress on a terminal, and that its memory does not
# grow with the number of keys. A tenth of the keys differ: they are changed, deleted or new.
#
# EXACT_KEYS=1000000 compares that many keys with a tenth as many. The default size only fills the
# command's buffers, so it is held to a fixed bound.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Cairn::Cluster qw(bin run_command);
use Cairn::FileShim qw(with_shim);
use Cairn::Past;

# Runs a command on a terminal, and prints its peak memory. A progress line is drawn only after
# 200 ms, so the command stops itself when it looks up a sequence, and rests for that long.
my $driver = <<'END';
import os, pty, re, select, signal, sys, time
pid, terminal = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
said, peak = b"", 0
while True:
    with open(f"/proc/{pid}/status") as file:
        status = file.read()
    if "(stopped)" in status:
        time.sleep(0.25)
        os.kill(pid, signal.SIGCONT)
    if said and (found := re.search(r"VmHWM:\s*(\d+)", status)):
        peak = int(found[1])
    try:
        if select.select([terminal], [], [], 0.01)[0]:
            said += os.read(terminal, 65536)
    except OSError:
        break
print(said.decode(), "status", os.waitpid(pid, 0)[1], "peak", peak)
END

sub rows { my $value = shift; return { input => join('', map {"k/$_\t$value\n"} @_), timeout => 600 } }

# Returns the peak memory in KiB.
sub restore_among {
    my ($count) = @_;
    my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
    my $backup  = $cluster->folder . '/backup';
    my @some    = map { 30 * $_ } 1 .. $count / 30;
    cairn('mput', rows('good' x 25, 1 .. $count));
    cairn('backup', $backup, { timeout => 600 });
    cairn(qw(put k/.sequences/id 1));
    my $good = md5_hex(cairn(qw(scan k/)));
    cairn('mput', rows('bad', map { ($_ - 1, "$_.new") } @some));
    cairn('txn', { input => join '', map {"delete k/$_\n"} @some });

    my @command = (bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s restore --exact), $backup, 'k/');
    my (undef, $said, $err) = with_shim({ STOP_SEND => '.sequences/id' },
        sub { run_command([ qw(python3 -Sc), $driver, @command ], timeout => 600) });
    my ($changed, $deleted) = (3 * @some, scalar @some);
    like("$said$err", qr/changed $changed keys, of which $deleted were deleted.*status 0 /s, "$count keys are restored");
    is(md5_hex(cairn(qw(scan k/))), $good, 'exactly');
    my %phases = map { $_ => 1 } $said =~ m{([a-z]+) \[[#.]+\] +\d+%  \d+ keys}g;
    ok($phases{deleting}, 'with progress: ' . join ', ', sort keys %phases);
    return ($said =~ /peak (\d+)/)[0];
}

my $count = $ENV{EXACT_KEYS} // 30_000;
my $bound = $ENV{EXACT_KEYS} ? 1.1 * restore_among($count / 10) : 64 << 10;
my $peak  = restore_among($count);
cmp_ok($peak, '<=', $bound, "the peak memory of $peak KiB is within $bound KiB");
done_testing;
