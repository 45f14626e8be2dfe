#!/usr/bin/perl
# Shows how an operator controls where partitions are placed. A node that joins with weight 0 gets
# no replicas before `topology apply`, whose plan can be previewed with its bytes and steps. One
# partition is moved manually. Zones keep replicas apart. An impossible request is refused with the
# reason.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until bin);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);

# Returns the nodes of each partition.
sub partitions {
    my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
    return $exit eq '0' ? map { $_->{group} => join ' ', sort map { $_->{node} } @{ $_->{replicas} } } grep { $_->{group} } @{ decode_json($out) } : ();
}
sub count_on { my ($name) = @_; my %nodes = partitions(); return scalar grep { /\b$name\b/ } values %nodes; }
sub filled {
    my ($n) = @_;
    return (($cluster->log_text($n) =~ /event=(fill\w+)/g)[-1] // '') eq 'filled';
}

my $value = 'x' x 1_000_000;
is(($cluster->cairn('put', "large/$_", '-', { input => $value }))[0], 0, "1 MB is in large/$_") for 1 .. 20;

# --- A node that joins with weight 0
$cluster->join_node(4, '--weight', '0');
ok(eval { wait_until('n4 to join', sub { ($cluster->cairn('node', 'list'))[1] =~ /\bn4\b/ }, 30) }, 'n4 joins');
my ($exit, $out, $err);
ok(eval { wait_until('sizes to be known', sub { ($exit, $out, $err) = $cluster->cairn('topology', 'plan', 'n4=1'); $exit eq '0' && $out =~ /\d MiB/ }, 30) }, 'a plan for it has sizes')
  or diag $out, $err;
my @moves = $out =~ /^partition \d+: n\d -> n4, /mg;
cmp_ok(@moves, '>=', 10, 'the plan says which partitions go there');
like($out, qr/^n4: 0 partitions, 0 B; then 1\d, .*MiB$/m, 'and what it will hold');
like($out, qr/^\d+ replicas to create, [\d.]+ MiB in total$/m, 'and how much is copied');
my ($planned) = $out =~ /([\d.]+) MiB in total$/m;
is(($cluster->cairn('mput', { input => join '', map { "small/$_\t" . 'x' x 100_000 . "\n" } 1 .. 60 }))[0], 0, '6 MB more come');
ok(eval { wait_until('them to be known', sub { ($cluster->cairn('topology', 'plan', 'n4=1'))[1] =~ /([\d.]+) MiB in total$/m && $1 > $planned + 2 }, 30) },
    'which soon stands in the plan');
my $plan = decode_json(($cluster->cairn(qw(topology plan n4=1 -o json)))[1]);
is(scalar(grep { $_->{to} eq 'n4' } @{ $plan->{moves} }), $plan->{copies}, 'programs get the plan as JSON');
is(count_on('n4'), 0, 'nothing has moved');
is(($cluster->cairn('topology', 'plan'))[1], "nothing has to move\n", 'without weights nothing has to');
($exit, $out, $err) = $cluster->cairn('topology', 'apply', 'n4=1', '--wait');
is($exit, 0, 'it is applied') or diag $err;
unlike(($cluster->cairn('partition', 'list'))[1] =~ s/^ +0 .*//mr, qr/coming|going/, 'and waited for');
ok(eval { wait_until('n4 to hold its share', sub { count_on('n4') >= 10 && filled(4) }, 60) }, 'n4 takes its share');

# --- A manual move
my %nodes = partitions();
my ($group) = grep { $nodes{$_} !~ /n4/ } sort keys %nodes;
my ($from) = $nodes{$group} =~ /(n\d)/;
is(($cluster->cairn('topology', 'pause'))[0], 0, 'nothing moves by itself');
like(($cluster->cairn('status'))[1], qr/pause --cluster [0-9a-f]{8} --undo/, 'the status reminds of that');
open my $drain, '-|', qw(timeout 60 sh -c), 'exec "$@" 2>&1', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints, qw(node drain n4) or die;
readline $drain;
like(scalar readline $drain, qr/pause --cluster [0-9a-f]{8} --undo/, 'a node that is to be empty waits, and who waits for it learns why');
is(($cluster->cairn('node', 'drain', '--undo', 'n4'))[0], 0, 'it is not to be empty any more');
like(join('', <$drain>), qr/another command cancelled the request/, 'the waiting drain reports that');
close $drain;
is($? >> 8, 1, 'and ends');
($exit, $out, $err) = $cluster->cairn('partition', 'move', $group, $from, 'n4');
is($exit, 0, "partition $group moves from $from to n4") or diag $err;
like($out, qr/^partition $group: $from -> n4, /, 'as it says');
ok(eval { wait_until('it to be there', sub { my %now = partitions(); $now{$group} =~ /n4/ && $now{$group} !~ /$from/ && filled(4) }, 60) }, 'and is there');
sleep 1;
my %now = partitions();
like($now{$group}, qr/n4/, 'where it stays');
for ([ [ 'partition', 'move', $group, $from, 'n4' ], qr/no replica on $from/ ], [ [ 'partition', 'move', 99, 'n1', 'n2' ], qr/no partition 99/ ],
    [ [ 'partition', 'move', $group, 'n4', 'x' x 70 ], qr/no node named 'x{64}'/ ],
    [ [ 'partition', 'move', $group, 'n4', 'n9' ], qr/no node named 'n9'/ ], [ [ 'topology', 'plan', 'n1' ], qr/not NODE=WEIGHT/ ], [ [ 'topology', 'apply', 'n7=2' ], qr/no node named 'n7'/ ])
{
    ($exit, $out, $err) = $cluster->cairn(@{ $_->[0] });
    is($exit, 2, "refused: @{ $_->[0] }");
    like($err, $_->[1], 'and says why');
}
is(($cluster->cairn('topology', 'pause', '--undo'))[0], 0, 'partitions move by themselves again');

# --- Zones
$cluster->stop($_), $cluster->start($_, '--zone', $_ < 3 ? 'a' : $_ == 3 ? 'b' : 'c'), $cluster->wait_ready for 1 .. 4;
ok(eval { wait_until('copies to lie in three zones', sub { my %at = partitions(); 16 == grep { /n3 n4/ } values %at }, 60) }, 'n3 and n4, alone in their zones, have a copy of everything')
  or diag explain { partitions() };
my ($in_a) = +{ partitions() }->{1} =~ /(n[12])/;
($exit, $out, $err) = $cluster->cairn('partition', 'move', 1, 'n3', $in_a eq 'n1' ? 'n2' : 'n1');
like($err, qr/already has a replica in the zone/, 'no copy is moved into the zone of another');
is(($cluster->cairn('get', 'large/7'))[1], $value, 'the values are there');
done_testing;
