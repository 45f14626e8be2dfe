#!/usr/bin/perl
# Shows what nodes log and do when the cluster itself is set up wrongly or broken. The cases are: a
# node is missing while the cluster forms, a node has a different bootstrap list, there is one node
# too many, a copy of a node's data runs beside the original, the majority is lost, and a node
# returns at a different address.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command bin wait_until free_ports);
use Cairn::Timing qw(timing_ok);

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0);

sub count_lines { my ($n, $pattern) = @_; return scalar grep { /$pattern/ } split /\n/, $cluster->log_text($n); }
sub wait_for_line { my ($n, $pattern) = @_; return eval { wait_until("n$n to say $pattern", sub { count_lines($n, $pattern) }, 20) }; }

# Waits until n1 has logged more than $count losses of the majority, and returns the next one.
sub wait_for_loss {
    my ($count) = @_;
    return eval { wait_until('n1 to lose the majority', sub { ($cluster->log_text(1) =~ /event=majority_lost .*/g)[$count] }, 20) };
}

sub is_known_at { return scalar(($cluster->cairn('--timeout', '2s', 'status'))[1] =~ /^$_[0] +\Q$_[1]\E +up /m); }

# Runs a node that is expected to exit, because the others do not list it or because its data is not
# its own. Returns (exit code, log).
sub run_node {
    my ($name, $folder, $address, $list) = @_;
    my ($exit, $out, $err) = run_command([bin('cairnd'), '--name', $name, '--data', $folder, '--listen', $address, '--bootstrap', $list], timeout => 20);
    return ($exit, $err);
}

# --- The cluster forms
$cluster->start(1);
$cluster->start(2);
my $missing = quotemeta 'waiting for n3 (' . $cluster->address(3) . ')';
ok(wait_for_line($_, $missing), "n$_ says whom it waits for") for 1, 2;
my ($exit, $out, $err) = run_command([bin('cairn'), '--endpoints', $cluster->address(1), '--timeout', '1s', 'get', 'a']);
is($exit, 5, 'a client is not served yet');
like($err, qr/$missing/, 'and told the same');
(my $other = $cluster->bootstrap) =~ s/n1=[^,]*/n1=127.0.0.1:1/;
my $pid = fork // die;
if ($pid == 0) {
    open STDERR, '>', $cluster->folder . '/other.log';
    exec bin('cairnd'), '--name', 'n3', '--data', $cluster->folder . '/other', '--listen', $cluster->address(3), '--bootstrap', $other;
}
ok(wait_for_line(1, 'a different --bootstrap list'), 'a node with another list is refused');
sleep 1.5;
is(count_lines(1, 'a different --bootstrap list'), 1, 'which is said once');
kill 'KILL', $pid;
waitpid $pid, 0;
is(count_lines(1, $missing), 1, 'as is who is missing') or diag $cluster->log_text(1);
$cluster->start(3);
$cluster->wait_ready;
is(($cluster->cairn('put', 'a', '1'))[0], 0, 'with n3 it forms');

# --- One too many
my ($spare, $moved) = map { "127.0.0.1:$_" } free_ports(2);
($exit, $err) = run_node('n4', $cluster->folder . '/n4', $spare, $cluster->bootstrap . ",n4=$spare");
is($exit, 1, 'a fourth node beside three ends');
like($err, qr/n4: cluster 'cairn' was formed without this node/, 'and says why');

# --- Copied data directories: of a node that dials the others, and of one that they dial. The
#     copies are made while the original runs.
for my $n (1, 3) {
    my $copy = $cluster->folder . "/copy$n";
    run_command(['cp', '-a', $cluster->folder($n), $copy]);
    my $lines = () = $cluster->log_text($n) =~ /\n/g;
    ($exit, $err) = run_node("n$n", $copy, $spare, $cluster->bootstrap);
    is($exit, 1, "a copy of n$n beside the original ends");
    my $runs = quotemeta "n$n already runs at " . $cluster->address($n);
    like((split /\n/, $err)[-1], qr/$runs/, 'and is told where that is');
    is(count_lines($n, 'connection lost'), 0, 'the original kept its connections') or diag $cluster->log_text($n);
}
is(($cluster->cairn('put', 'a', '2'))[0], 0, 'and the cluster goes on');

# A process that starts right after its predecessor died is not mistaken for a copy.
my $begin = time;
$cluster->kill9(2);
$cluster->start(2);
ok(wait_until('n2 to be back', sub { (() = $cluster->log_text(2) =~ /peer=\w+ up/g) >= 4 }, 20), 'a node that was killed is let in again');
timing_ok(time - $begin, '<', 5, 'at once') or diag $cluster->log_text(2);
is(count_lines(2, 'stopped: '), 0, 'and is taken for no copy');

# --- Loss of the majority. On a busy machine, the first elections may have been slow enough to be
#     logged too.
wait_until('primaries', sub { count_lines(1, 'majority_lost') == count_lines(1, 'majority_found') });
my $earlier = count_lines(1, 'majority_lost');
$cluster->kill9($_) for 2, 3;
like(wait_for_loss($earlier), qr/partitions=128 not connected: n2, n3 /, 'the log says that the majority is gone, and who is missing');
ok(wait_for_line(1, 'event=primaries now=0 before='), 'and that n1 leads nothing any more');
($exit, $out, $err) = $cluster->cairn('--timeout', '1s', 'put', 'a', '3');
like($err, qr/a majority of the partition's replicas is unreachable: n[23], n[23] do not respond/, 'a client is told the same');
$cluster->start(2);
ok(eval { wait_until('n1 to find the majority', sub { count_lines(1, 'event=majority_found') > $earlier }, 20) }, 'and when it is back');
is(count_lines(1, 'majority_lost'), $earlier + 1, 'each once') or diag $cluster->log_text(1);
$cluster->pause(2);
like(wait_for_loss($earlier + 1), qr/partitions=128 not connected: n2 \(silent\), n3 \(these/, 'a node that stands still is named, too');
$cluster->resume(2);
ok(eval { wait_until('n1 to find the majority', sub { count_lines(1, 'event=majority_found') == $earlier + 2 }, 20) }, 'and goes on');

# --- A different address
my $port = $cluster->{ports}[2];
$cluster->{ports}[2] = ($moved =~ /(\d+)$/)[0];
$cluster->start(3);
ok(eval { wait_until('the new address to be known', sub { is_known_at('n3', $moved) }, 20) }, 'a node that comes back at another address is found there')
  or diag $cluster->log_text(3);
ok(wait_for_line(1, "event=node_moved name=n3 from=127.0.0.1:$port to=$moved"), 'and the log says so');
is(($cluster->cairn('put', 'a', '4'))[0], 0, 'all keys are served');
$cluster->kill9(1);
is(($cluster->cairn('get', 'a'))[1], '4', 'and makes a majority');
done_testing;
