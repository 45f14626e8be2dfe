#!/usr/bin/perl
# Shows how the cluster treats a node's --advertise, --zone, --host and --weight. A join with an
# address that does not lead to the node is refused. A restart keeps the zone and the host unless
# they are cleared. A weight applies when the option changes, and undoes no admin request.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(free_ports wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);

sub member {
    my ($name) = @_;
    my ($exit, $out) = $cluster->cairn('topology', 'show', '-o', 'json');
    my ($found) = $exit eq '0' ? grep { $_->{name} eq $name } @{ decode_json($out)->{members} } : ();
    return $found;
}

sub becomes {
    my ($name, $field, $value, $what) = @_;
    my $is = sub { my $node = member($name); $node && $node->{$field} eq $value };
    ok(eval { wait_until("$field of $name to be '$value'", $is) }, $what) or diag explain member($name);
}

# n4 compares its --weight once, with the topology that it starts with. So that must be the newest.
sub restart_n4 {
    wait_until('n4 to have the newest topology', sub {
        my ($exit, $out) = $cluster->cairn(qw(status -o json));
        my %epochs = $exit eq '0' ? map { $_->{name} => $_->{epoch} // 0 } @{ decode_json($out)->{nodes} } : ();
        return $epochs{n4} && !grep { $_ > $epochs{n4} } values %epochs;
    });
    $cluster->stop(4);
    $cluster->join_node(4, @_);
}

# --- A wrong --advertise: a closed port, and another spelling of n1's address
my $closed = '127.0.0.1:' . (free_ports(1))[0];
my $alias  = $cluster->address(1) =~ s/:/:0/r;
$cluster->join_node(4, '--advertise', $closed);
$cluster->join_node(5, '--advertise', $alias);
is($cluster->reap($_, 60), 1, "n$_ is refused and exits") for 4, 5;
like($cluster->log_text(4), qr/cannot reach this node at \Q$closed\E: .*refused.*--advertise/i,
    'the message names the address and the cause');
like($cluster->log_text(5), qr/at \Q$alias\E: another node, n1, answers there/, 'or the node that answers');
ok(member('n1') && !member('n4') && !member('n5'), 'neither was added');

$cluster->join_node(4, qw(--weight 0 --zone east --host box));
becomes('n4', zone => 'east', 'with the right address the same data directory joins');

# --- Restarts. Each changes one option, which shows that the cluster has seen the others too.
is(($cluster->cairn(qw(topology apply n4=1)))[0], 0, 'an admin request gives n4 a weight');
restart_n4(qw(--weight 0 --host box2));
becomes('n4', host => 'box2', 'a new --host applies');
is(member('n4')->{zone},   'east', 'a start without --zone keeps the zone');
is(member('n4')->{weight}, 1,      'an unchanged --weight does not undo the request');
ok($cluster->wait_log(4, qr/--weight 0 is not in effect: the weight is 1 .*topology apply --cluster \w{8} n4=0/), 'and the node warns');

restart_n4(qw(--weight 2 --zone -));
becomes('n4', weight => 2, 'a changed --weight applies');
is(member('n4')->{zone}, '',     '--zone - clears the zone');
is(member('n4')->{host}, 'box2', 'a start without --host keeps the host');

is(($cluster->cairn(qw(topology apply n4=0)))[0], 0, 'n4 is drained');
restart_n4(qw(--weight 3));
ok($cluster->wait_log(4, qr/--weight 3 is not in effect: .* drained/), 'a changed --weight does not end the drain');
is(member('n4')->{weight}, 0, 'so the weight stays 0');

$cluster->stop(1);
$cluster->start(1, qw(--weight 0 --host first));
becomes('n1', host => 'first', 'n1 restarts with --weight 0');
is(member('n1')->{weight}, 1, 'which is not applied while no other node can take its copies');

is(($cluster->cairn(qw(node drain --undo n4)))[0], 0, 'the drain is undone');
becomes('n4', weight => 3, 'and n4 gets the weight of its option');

$cluster->stop(2);
$cluster->start(2, qw(--weight 2));
becomes('n2', weight => 2, 'a first --weight applies to a founding node');
done_testing;
