#!/usr/bin/perl
# Shows that the command of `cairn watch --exec` gets a large value on its standard input, that an
# append to it costs few bytes, and that a failed copy is a failure and never an empty value.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use List::Util qw(sum0);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Short qw(cairn must_run slurp_or_empty try_cairn);
use Cairn::Standby;

my $MIB     = 1 << 20;
my $work    = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 2)]);
my $log     = must_run([ 'head', '-c', 20 * $MIB, '/dev/urandom' ]) . 'end';
my @watch   = (qw(watch app/ --initial --exec), "cat >$work/new && mv $work/new $work/copy");
cairn(qw(put app/log -), { input => $log });

{
    local $ENV{TMPDIR} = "$work/absent";
    my ($exit, undef, $errors) = try_cairn(@watch, qw(--limit 1));
    like("$exit $errors", qr/^1 .*key app.log: cannot write a temporary file in \Q$work\E.absent/, 'a failed copy is reported');
    ok(!-e "$work/copy", 'and the command has not run');
}

my $watch = Cairn::Standby->start($cluster, @watch);
for my $line ('', map {"line $_\n"} 1 .. 5) {
    cairn(qw(append app/log), $line) if $line;
    $log .= $line;
    ok(wait_until('the copy', sub { slurp_or_empty("$work/copy") eq $log }, 60), 'the command gets the whole value');
}
my $received = sum0 map {/\bbytes_received:(\d+)/} grep {/\bpid=$watch->{pid},/} split /\n/, must_run([qw(ss -HOtinp)]);
cmp_ok($received, '>', 20 * $MIB, 'it has been fetched');
cmp_ok($received, '<', 25 * $MIB, 'only once');
done_testing;
