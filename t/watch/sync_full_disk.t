#!/usr/bin/perl
# Shows that a file for which the local disk has no room holds up neither the other changes nor the
# removals that would make room, and that `cairn sync` does not fetch it in vain. The disk is a small
# tmpfs.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use List::Util qw(sum0);
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Short qw(cairn must_run slurp_or_empty try_cairn);
use Cairn::Standby;

my $MIB  = 1 << 20;
my $work = tempdir(CLEANUP => 1);
my ($disk, $out, $sync) = ("$work/disk", "$work/disk/out");
mkdir $disk or die "$disk: $!";
plan skip_all => 'needs to mount a tmpfs' if (run_command([ qw(mount -t tmpfs -o size=16m tmpfs), $disk ]))[0];
my $owner = $$;
END { local $?; system 'umount', '-l', $disk if $owner && $$ == $owner }

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 2)]);
my $large   = must_run([ 'head', '-c', 10 * $MIB, '/dev/urandom' ]);

cairn(qw(put app/old -), { input => $large });
cairn(qw(sync --once app/), $out);
cairn(qw(put app/new -), { input => $large });
like(join(' ', try_cairn(qw(sync --once app/), $out, '--exec', "touch $work/ran")), qr/^1 .*new: writing it: No space/s,
    'a file that does not fit fails the command');
ok(!-e "$work/ran",                      'which runs no --exec');
ok(slurp_or_empty("$out/old") eq $large, 'and keeps the file that comes after it');

cairn(qw(del app/old));
is(join('', try_cairn(qw(sync --once app/), $out)), '0', 'the removal of another file makes room');
ok(slurp_or_empty("$out/new") eq $large && !-e "$out/old", 'in the same run');

$sync = Cairn::Standby->start($cluster, 'sync', 'app/', $out);
my $arrives = sub {
    my ($text) = @_;
    cairn(qw(put app/small), $text);
    wait_until("the value $text", sub { defined $sync->result and die $sync->output; slurp_or_empty("$out/small") eq $text });
};
$arrives->('before');
cairn(qw(put app/big -), { input => $large });
wait_until('the error', sub { $sync->output =~ /big: writing it: No space/ });
$arrives->($_) for qw(one two);
pass('a running sync copies other changes meanwhile');
my $received = sum0 map {/\bbytes_received:(\d+)/} grep {/\bpid=$sync->{pid},/} split /\n/, must_run([qw(ss -HOtinp)]);
cmp_ok($received, '<', 3 * $MIB, 'and does not fetch the file that has no room');
cairn(qw(del app/new));
wait_until('the large file', sub { slurp_or_empty("$out/big") eq $large });
is($sync->stop('TERM'), 0, 'it copies that once there is room');

done_testing;
