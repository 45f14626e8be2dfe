#!/usr/bin/perl
# Shows that a cluster's nodes come and go while it serves (t/deploy/906_three_machines.t runs the manual's own commands):
# three nodes become four and five, one is emptied and filled again, one is taken out, one is killed for good and replaced by new copies,
# one lost its folder and joins again.
# Concurrent clients see no failed write while nothing dies, and their history is linearizable.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::History;
use Cairn::Timing qw(timing_ok);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);

sub node_command {
    my @words = ('node', @_);
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '60s', @words, { timeout => 120 });
    is($exit, 0, "cairn @words") or diag $out, $err;
}

# The nodes of every partition that holds keys.
sub partitions {
    my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
    return $exit eq '0' ? map { [ map { $_->{node} } @{ $_->{replicas} } ] } grep { $_->{group} } @{ decode_json($out) } : ();
}

# Every partition has so many replicas, all on these nodes, and each of these has some. Their groups have followed: the nodes are filled.
sub wait_spread {
    my ($copies, @names) = @_;
    my $ok = eval {
        wait_until("$copies copies on @names", sub {
            my (%held, @partitions) = ();
            @partitions = partitions();
            $held{$_}++ for map { @$_ } @partitions;
            return @partitions == 16 && !(grep { @$_ != $copies } @partitions) && join(' ', sort keys %held) eq join ' ', sort @names;
        }, 60);
    };
    ok($ok, "each partition has $copies copies, on @names") or diag $@, map { "@$_\n" } partitions();
}

sub wait_filled {
    my ($n) = @_;
    ok(eval { wait_until("n$n to be filled", sub { (($cluster->log_text($n) =~ /event=(fill\w+|joined)/g)[-1] // "") eq 'filled' }, 60) }, "n$n says that it is filled")
      or diag substr $cluster->log_text($n), -2000;
}

sub count_keys {
    my ($exit, $out, $err) = $cluster->cairn('scan', 'kept/');
    diag $err if $exit;
    return scalar(() = $out =~ /^kept/mg);
}

my $kept = join '', map { "kept/$_\t$_\n" } 1 .. 500;
is(($cluster->cairn('mput', { input => $kept }))[0], 0, '500 keys are there');
my $history = Cairn::History->start($cluster, 'planned');
$history->wait_progress(200);

# --- Three, five, four
$cluster->join_node(4);
wait_filled(4);
like(join('', map { $cluster->log_text($_) } 1 .. 3), qr/event=audit action=node_join .*subject="n4"/, 'the join is audited');
wait_spread(3, qw(n1 n2 n3 n4));
node_command(qw(drain n4));
wait_spread(3, qw(n1 n2 n3));
node_command(qw(drain --undo n4));
wait_spread(3, qw(n1 n2 n3 n4));
$cluster->join_node(5);
wait_filled(5);
wait_spread(3, qw(n1 n2 n3 n4 n5));
node_command(qw(remove n4));
is($cluster->reap(4), 1, 'a node that was removed ends');
like($cluster->log_text(4), qr/n4 is not in the cluster 'cairn' any more/, 'and says why');
is(($cluster->cairn('node', 'remove', 'n1'))[0], 0, 'one of the first three goes, too');
is($cluster->reap(1), 1, 'and ends');
wait_spread(3, qw(n2 n3 n5));
$history->wait_progress(200);
my $said = $history->stop;
is($said->{failed} + $said->{unknown}, 0, "no write has failed of $said->{ok}");
timing_ok($said->{gap_ms}, '<', 3000, "the longest time without an acknowledged write was $said->{gap_ms} ms");
is($history->verdict, '', 'the history is linearizable');
is(count_keys(), 500, 'all keys are there');

# --- What was removed isn't let in again with its data
$cluster->start(4);
is($cluster->reap(4), 1, 'a removed node that is started again ends');
like((split /\n/, $cluster->log_text(4))[-1], qr/not in the cluster 'cairn' any more/, 'and is told');

# --- One dies for good
$cluster->join_node(6);
wait_filled(6);
wait_spread(3, qw(n2 n3 n5 n6));
$history = Cairn::History->start($cluster, 'lost');
$history->wait_progress(100);
$cluster->kill9(2);
node_command(qw(remove n2));
wait_spread(3, qw(n3 n5 n6));
is(count_keys(), 500, 'all keys are there');

# --- One lost its folder
$cluster->kill9(3);
remove_tree($cluster->folder(3));
$cluster->join_node(3);
is($cluster->reap(3), 1, 'who takes the name of a node that is down is refused');
like((split /\n/, $cluster->log_text(3))[-1], qr/which is down.*If that is lost, run `cairn node remove --cluster \w{8} n3`/, 'and told what to do');
remove_tree($cluster->folder(3));
unlink $cluster->folder . '/n3.log';    # which says "filled" of its former life
node_command(qw(remove n3));
$cluster->join_node(3);
wait_filled(3);
wait_spread(3, qw(n3 n5 n6));
$history->wait_progress(100);
$history->stop;
is($history->verdict, '', 'the history is linearizable');
$cluster->kill9(5);
is(count_keys(), 500, 'all keys are there, without a third node, too');
done_testing;
