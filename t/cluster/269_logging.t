#!/usr/bin/perl
# Shows what the person on call finds in the log and the metrics of a three-node cluster: through a
# pause, a crash, a clean stop and the replacement of a node. Each problem has one warning that names
# the node and the cause, and one line when it ends. No line is about a single partition.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 32)]);
like($cluster->log_text($_), qr/ ready nodes=3$/m, "n$_ is ready in a cluster of three") for $cluster->nodes;

# Lines before the last call of mark are ignored.
my %mark;
sub mark { $mark{$_} = length $cluster->log_text($_) for $cluster->nodes }
sub news { return substr $cluster->log_text($_[0]), $mark{ $_[0] } // 0 }

sub logs {
    my ($n, $pattern, $name) = @_;
    eval { wait_until($name, sub { news($n) =~ $pattern }, 60) };
    like(news($n), $pattern, $name);
}

sub under_replicated {
    my ($n) = @_;
    return (($cluster->cairn('status', "n$n"))[1] =~ /partitions_under_replicated\s+(\d+)/)[0] // -1;
}

sub total {
    my $sum = 0;
    $sum += $_ for @_;
    return $sum;
}

my $n3 = qr/name=n3 address=\Q${\ $cluster->address(3)}\E/;

mark();
$cluster->pause(3);
my $paused = time;
logs(1, qr/ warn node=n1 event=peer_unreachable $n3 no answer for \d+ ms on an open connection/, 'a paused node is named as silent');
sleep 0.05 while time < $paused + 2.3;    # the node logs only a pause of at least 2 seconds
$cluster->resume(3);
logs(1, qr/ info node=n1 event=peer_reachable name=n3 after_ms=\d+/, 'and when it is back');
my ($silent_ms, $away_ms) = news(1) =~ /name=n3 \S+ no answer for (\d+) ms.*?peer_reachable name=n3 after_ms=(\d+)/s;
cmp_ok($away_ms, '>=', $silent_ms, 'its absence counts from its last answer');
logs(3, qr/ warn node=n3 event=stalled ms=\d{4}/, 'the paused node says that it did not run');

mark();
$cluster->kill9(3);
logs(1, qr/ warn node=n1 event=peer_unreachable $n3 (cannot connect|no answer to a connection attempt)/, 'a dead node is named as not connected');
is(under_replicated(1), 0, 'its replicas still count');
is(($cluster->cairn(qw(node remove n3)))[0], 0, 'until it is removed');
logs(1, qr/ warn node=n1 event=under_replicated partitions=32 have fewer than 3 replicas/, 'the log says that replicas are missing');
is(under_replicated(1), 32, 'and so does the metric');
is(scalar(() = news(1) =~ /event=peer_unreachable name=n3/g), 1, 'the dead node was named once');

$cluster->join_node(4);
logs($_, qr/ info node=n$_ event=fully_replicated/, "n$_ says when a new node has them") for 1, 2;
is(under_replicated(1), 0, 'and the metric returns to 0');
sub installed { return (($cluster->cairn(qw(status n4)))[1] =~ /images_received\s+(\d+)/)[0] // -1 }
sub summed_up { return total(news(4) =~ /event=replica_snapshots offered=\d+ installed=(\d+)/g) }
# A partition whose primary still has its whole log needs no replica snapshot.
ok(eval { wait_until('the summaries', sub { summed_up() == installed() }, 60) },
    'the new node sums up all replica snapshots that it has installed') or diag news(4);
unlike(news(4), qr/cluster formed/, 'it does not claim to have formed a cluster');
unlike(news($_), qr/ (info|warn) (?!.*slow_requests).*\b(part|group)=\d/, "n$_ wrote no line about a single partition") for 1, 2, 4;

$cluster->kill9(2);
is(($cluster->cairn(qw(node remove n2)))[0], 0, 'another dead node is removed');
logs(4, qr/ info node=n4 event=node_gone name=n2/, 'a node that has joined logs that too');

is($cluster->stop(1), 0, 'n1 stops');
like($cluster->log_text(1), qr/ stopped\n\z/, 'which is the last line of its log');
done_testing;
