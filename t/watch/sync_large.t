#!/usr/bin/perl
# Shows that `cairn sync` copies large files in bounded memory, and fetches only the chunks that its
# copy lacks: after a change, after a restart, for a hard link, and after a local change. It counts
# the bytes on the command's connections.
#
# Tier: short
use strict;
use warnings;
use File::Compare qw(compare);
use File::Temp qw(tempdir);
use List::Util qw(sum0);
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::FileShim qw(start_held);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(cairn must_run slurp_or_empty);
use Cairn::Standby;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $MIB     = 1 << 20;
my $work    = tempdir(CLEANUP => 1);
my $out     = "$work/out";
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 2)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints);
my $app     = $mount->path('app');
my ($sync, $counted, $round);

sub noise { return must_run([ 'head', '-c', $_[0] * $MIB, '/dev/urandom' ]) }

sub edit {
    my ($path, $offset, $bytes) = @_;
    open my $file, '+<:raw', $path or die "$path: $!";
    sysseek $file, $offset, 0;
    syswrite $file, $bytes or die "$path: $!";
    close $file or die "$path: $!";
}

sub start { $counted = 0; $sync = Cairn::Standby->start($cluster, 'sync', 'app/', $out) }

# Waits until the named copies are right, and until a later key has arrived. Returns the MiB that the
# command has received since the last call.
sub caught_up {
    my (@names) = @_;
    cairn('put', 'app/zz', ++$round);
    wait_until('the copies', sub {
        defined $sync->result and die $sync->output;
        slurp_or_empty("$out/zz") eq $round && !grep { compare("$app/$_", "$out/$_") } @names;
    }, 60);
    my $before = $counted;
    $counted = sum0 map {/\bbytes_received:(\d+)/} grep {/\bpid=$sync->{pid},/} split /\n/, must_run([qw(ss -HOtinp)]);
    return ($counted - $before) / $MIB;
}

# --- Changes

cairn(qw(put app/log -), { input => noise(20) . 'end' });
start();
cmp_ok(caught_up('log'), '>=', 20, 'the first copy fetches the file');
cairn(qw(append app/log), "line $_\n") for 1 .. 10;
cmp_ok(caught_up('log'), '<', 1, 'ten appends fetch no chunk');
edit("$app/log", 5 * $MIB + 7, 'edit');
cmp_ok(caught_up('log'), '<', 3, 'an edit fetches its chunk');
open my $reader, '<:raw', "$out/log" or die "log: $!";
truncate "$app/log", 15 * $MIB + 5 or die "truncate: $!";
cmp_ok(caught_up('log'), '<', 3, 'so does a truncation');
cmp_ok(-s $reader, '>', 20 * $MIB, 'a reader keeps the file that it has opened');

link "$app/log", $mount->path('second') or die "link: $!";
cmp_ok(caught_up('log'), '<', 3, 'a new hard link fetches no more');
edit($mount->path('second'), 2 * $MIB, 'linked');
cmp_ok(caught_up('log'), '<', 4, 'a write through the other name fetches its chunk');

# --- Restarts

is($sync->stop('TERM'), 0, 'the command ends');
my $inode = (stat "$out/log")[1];
start();
cmp_ok(caught_up('log'), '<', 3, 'the next one does not fetch an unchanged file');
is((stat "$out/log")[1], $inode, 'nor replace it');

$sync->stop('KILL');
edit("$app/log", 9 * $MIB, 'meanwhile');
start();
cmp_ok(caught_up('log'), '<', 4, 'after a crash, it fetches what has changed meanwhile');

$sync->stop('TERM');
must_run([ 'touch', '-r', "$out/log", "$work/time" ]);
edit("$out/log", 3 * $MIB, 'local');
must_run([ 'touch', '-r', "$work/time", "$out/log" ]);
start();
cmp_ok(caught_up('log'), '<', 4, 'a local change that keeps the time is repaired');
edit("$out/log", 7 * $MIB, 'local');
cairn(qw(append app/log more));
ok(caught_up('log'), 'a local change does not survive in the next version');

$sync->stop('TERM');
must_run([ 'rm', '-r', "$out/.cairn-sync-chunks%+" ]);
is(cairn(qw(sync --once app/), $out, '--exec', 'echo reload'), '', 'an equal file without a record causes no reload');

cairn(qw(del app/log));
cairn(qw(sync --once app/), $out);
is_deeply([ glob "$out/.cairn-sync-chunks%+/*" ], [], 'a deleted file leaves no record');

# --- A value that is replaced or deleted during its download

for my $next (noise(12), 'small', undef) {
    cairn(qw(put app/video -), { input => noise(12) });
    ($sync, $counted) = (start_held($cluster, '*/.cairn-draft%+', 2 * $MIB, 'sync', 'app/', $out), 0);
    defined $next ? cairn(qw(put app/video -), { input => $next }) : cairn(qw(del app/video));
    $sync->signal('CONT');
    caught_up(defined $next ? 'video' : ());
    wait_until('the deletion', sub { !-e "$out/video" }) if !defined $next;
    is($sync->stop('TERM') . $sync->output, '0', 'a change during the download follows it');
}

# --- Memory

write_bytes("$app/image", 'start');
truncate "$app/image", 2048 * $MIB or die "truncate: $!";
edit("$app/image", 1500 * $MIB, 'middle');
cairn(qw(put app/video -), { input => noise(8) x 12 });
my @limited = ('prlimit', '--data=' . 64 * $MIB, bin('cairn'), '--endpoints', $cluster->endpoints);
is(join('', run_command([ @limited, qw(sync --once app/), $out ])), '0', 'files of 96 MiB and 2 GiB need less than 64 MiB');
is(compare("$app/video", "$out/video"), 0, 'the first is right');
is(-s "$out/image", 2048 * $MIB, 'the second has its size');
is(must_run([ 'dd', "if=$out/image", qw(bs=1 count=7), 'skip=' . (1500 * $MIB - 1) ]), "\0middle", 'its bytes');
cmp_ok((stat "$out/image")[12] * 512, '<', 8 * $MIB, 'and its holes');

must_run([ 'touch', '-r', "$out/image", "$work/time" ]);
edit("$out/image", 100 * $MIB, 'local');
must_run([ 'touch', '-r', "$work/time", "$out/image" ]);
cairn(qw(sync --once app/), $out);
is(must_run([ 'dd', "if=$out/image", qw(bs=1 count=1), 'skip=' . 100 * $MIB ]), "\0", 'a local write into a hole is repaired');
$mount->unmount;

done_testing;
