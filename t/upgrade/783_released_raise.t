#!/usr/bin/perl
# Shows that the latest release's client works without two nodes once the number of replicas is
# raised to five, and that a watch that it began before the raise continues.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(released_build);

my $program  = released_build() . '/bin/cairn';
my $cluster  = Cairn::Cluster->new(nodes => 5, timeout => '30s', args => [qw(--partitions 16)]);
my @released = ($program, qw(--timeout 30s --endpoints), $cluster->endpoints);
$cluster->wait_healthy(60);

my $pid = open my $watch, '-|', @released, qw(watch told -o jsonl) or die "$program: $!";
END { local $?; kill 'KILL', $pid if $pid }
like(scalar readline $watch, qr/"ready"/, 'the released client watches');
must($cluster, qw(topology replicas 5), { timeout => 180 });
$cluster->kill9($_) for 1, 2;
must($cluster, qw(put told later));

my @keys = map {"k/$_"} 'a' .. 'h';
is_deeply([ map { (run_command([ @released, 'put', $_, $_ ]))[0] } @keys ], [ (0) x @keys ],
    'it writes without two nodes');
is((run_command([ @released, qw(ls k/) ]))[1], join('', map {"$_\n"} @keys), 'and lists the keys');
like((run_command([ @released, 'status' ]))[1], qr/ 5 replicas/, 'and shows the number');
local $SIG{ALRM} = sub { die 'the watch is silent' };
alarm 60;
1 while (readline($watch) // die 'the watch has ended') !~ /"later"/;
alarm 0;
pass('and its watch has continued');
kill 'KILL', $pid;
undef $pid;

done_testing;
