#!/usr/bin/perl
# Shows that other nodes take over the replicas of a node that is down for --replace-after-ms, and
# that it gets its share back when it returns. Nothing moves if there are too few other nodes, or
# while the topology is paused. `cairn health` reports each of these states.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);

my $cluster = Cairn::Cluster->new(nodes => 4, timeout => '30s', args => [ '--partitions', '16', '--log-level', 'debug' ]);
my @hasty = qw(--replace-after-ms 2s);

# Returns how many partitions list the node, and the smallest replica count of any partition.
sub copies {
    my ($name) = @_;
    my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
    return (-1, 0) if $exit ne '0';
    my @nodes = map { [ map { $_->{node} } @{ $_->{replicas} } ] } grep { $_->{group} } @{ decode_json($out) };
    my ($fewest) = sort { $a <=> $b } map { scalar @$_ } @nodes;
    return (scalar(grep { grep { $_ eq $name } @$_ } @nodes), $fewest);
}
# Counts the partitions whose primaries report a completed move. The removal is a move's last step.
sub changed {
    my %parts = map { $_ => 1 } map { $cluster->log_text($_) =~ /event=members part=([1-9]\d*) index=\d+ removed=/g } 1 .. 4;
    return scalar keys %parts;
}
sub filled { my ($n) = @_; return (($cluster->log_text($n) =~ /event=(fill\w+)/g)[-1] // 'filled') eq 'filled' }

is(($cluster->cairn('mput', { input => join '', map { "k/$_\t$_\n" } 1 .. 200 }))[0], 0, '200 keys are there');
is(($cluster->cairn('topology', 'pause'))[0], 0, 'the topology is paused');

# A stall lasts longer than --replace-after-ms, so the nodes get that option only now.
$cluster->wait_caught_up($_) for $cluster->nodes;
$cluster->kill9($_) for $cluster->nodes;
$cluster->start($_, @hasty) for $cluster->nodes;
$cluster->wait_back;
$cluster->kill9(2);
sleep 4;    # twice --replace-after-ms
is_deeply([ copies('n2') ], [ 12, 3 ], 'nothing happens meanwhile');
like(($cluster->cairn('health'))[1], qr/n2: unreachable/, 'health says that n2 is missing');
is(($cluster->cairn('topology', 'pause', '--undo'))[0], 0, 'not any more');
ok(eval { wait_until('n2 to be replaced', sub { my ($count, $fewest) = copies('n2'); $count == 0 && $fewest == 3 && changed() == 12 }, 60) }, 'the others have three copies of everything');
like(($cluster->cairn('health'))[1], qr/n2: replaced/, 'health says so');

# A primary logs a removal when it proposes it. All replicas must have it before the next node dies.
is(($cluster->cairn('mput', { input => join '', map { "k/$_\t$_\n" } 1 .. 200 }))[0], 0, 'all partitions take writes');
$cluster->wait_caught_up($_) for 1, 3, 4;
$cluster->kill9(3);    # two nodes are left for three replicas
sleep 4;    # twice --replace-after-ms
my ($count, $fewest) = copies('n3');
is("$count $fewest", '16 3', 'where too few are left nobody is replaced');
like(($cluster->cairn('health'))[1], qr/n3: unreachable/, 'but named');
my ($exit, $out, $err) = $cluster->cairn('scan', 'k/');
is(scalar(() = $out =~ /^k/mg), 200, 'all keys are there')
  or diag "exit $exit: $err", map { substr $cluster->log_text($_), -3000 } 1, 4;

$cluster->start($_) for 2, 3;
ok(eval { wait_until('n2 to hold its share', sub { my ($held, $least) = copies('n2'); $held >= 11 && $least == 3 && filled(2) }, 60) }, 'n2 is back, and holds its share');
ok($cluster->wait_healthy(60), 'all is well');
done_testing;
