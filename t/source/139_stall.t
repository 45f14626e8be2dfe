#!/usr/bin/perl
# Shows that t/lib/stall stops and continues the processes of its command, leaves a process stopped
# that the command has stopped, and returns the command's status.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

sub stalled { return run_command([ qw(t/lib/stall --gap 0.02 --longest 0.05), $^X, '-e', @_ ]) }

my ($exit, $out, $err) = stalled('$SIG{CONT} = sub { exit 7 }; sleep 1 while 1');
is($exit, 7, 'the command is continued, and its status is returned');
like($err, qr/^# stall: at [\d.]+ s, \S+ \(\d+\) for [\d.]+ s$/m, 'the stall is reported');

($exit) = stalled('if (fork) { wait; exit $? >> 8 } $SIG{CONT} = sub { exit 8 }; sleep 1 while 1');
is($exit, 8, 'a descendant is stopped too');

# The child stops itself, so no stall is in progress then. The parent lives through ten more stalls.
($exit, $out) = stalled(<<'PERL');
use POSIX ':sys_wait_h';
my $child = fork || do { kill 'STOP', $$ while 1 };
my $stalls = 0;
$SIG{CONT} = sub { $stalls++ };
sub switches { open my $file, '<', "/proc/$child/status"; return join '', grep {/^State|ctxt/} <$file> }
sleep 1 until $stalls >= 2 && switches() =~ /stopped/;
my ($before, $until) = (switches(), $stalls + 10);
sleep 1 until $stalls >= $until;
print switches() eq $before ? 'stopped' : 'continued';
kill 'KILL', $child;
PERL
is($out, 'stopped', 'a process that the command has stopped is not continued');

is((stalled('kill "TERM", $$; sleep 1 while 1'))[0], 128 + 15, 'a signal gives 128 plus its number');
done_testing;
