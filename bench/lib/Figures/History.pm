# The history part of bench/figures: what a rule costs puts, how long a named snapshot takes and
# pauses writes, and whether history slows a node's start.
package Figures::History;
use strict;
use warnings;
use utf8;
use IO::Socket::INET;
use JSON::PP qw(decode_json);
use List::Util qw(max);
use Time::HiRes qw(sleep time);
use Bench::Process qw(cpu_of spawn stop_children);
use Cairn::Cluster qw(bin wait_until);
use Figures::Common qw(first_match in_turn median output_of progress);
use Figures::Results qw(number paragraph table);

my @CASES = (
    { name => 'without history' },
    { name => 'outside the prefix', kept => 'other/' },
    { name => 'inside the prefix',  kept => 'bench/' },
);
my $FLUSH_WAIT_S = 4;    # an idle node flushes after two seconds

sub start_cluster {
    my $cluster = Cairn::Cluster->new(nodes => 3);
    $cluster->wait_settled;
    return $cluster;
}

sub command { my ($cluster, @words) = @_; return (bin('cairn'), '--endpoints', $cluster->endpoints, @words) }
sub cairn   { my ($run, $cluster, @words) = @_; return output_of($run, command($cluster, @words)) }

sub write_all_keys {
    my ($run, $cluster, $keys) = @_;
    cairn($run, $cluster, qw(bench --preload --warmup 1ms --duration 1ms --keys), $keys);
    sleep $FLUSH_WAIT_S;
}

# Returns the CPU time of all nodes per put in microseconds, including the flush.
sub put_cost {
    my ($run, $case) = @_;
    my $cluster = start_cluster();
    my @pids    = map { $cluster->pid($_) } $cluster->nodes;
    cairn($run, $cluster, qw(history keep), $case->{kept}, qw(--for 1d)) if $case->{kept};
    my $before = cpu_of(@pids);
    my $result = decode_json(cairn($run, $cluster, qw(bench --clients 50 --keys 100000 --warmup 0s),
        '--duration', $run->{smoke} ? '1s' : '6s'));
    sleep $FLUSH_WAIT_S;
    my $cost = 1e6 * (cpu_of(@pids) - $before) / $result->{ops};
    $cluster->destroy;
    return ($cost, sprintf '%.1f µs of CPU', $cost);
}

# Runs $during while a client sends 1,000 puts a second. Returns the slowest put's milliseconds.
sub slowest_put {
    my ($run, $cluster, $during) = @_;
    my $output = "$run->{scratch}/puts.json";
    unlink $output;
    my $pid = spawn($output, command($cluster, qw(bench --rate 1000 --warmup 300ms --duration 1s)));
    sleep 0.7;
    $during->();
    my $result = wait_until('the puts to end', sub { first_match("cat $output", qr/^(\{.*\})$/m) });
    stop_children($pid);
    return decode_json($result)->{latency_us}{max} / 1000;
}

# Returns the milliseconds from starting a node until it answers.
sub start_time {
    my ($cluster) = @_;
    $cluster->stop(3);
    my $began = time;
    $cluster->start(3);
    my @ask = (bin('cairn'), '--endpoints', $cluster->address(3), 'status', $cluster->address(3));
    sleep 0.002 until IO::Socket::INET->new($cluster->address(3)) || time > $began + 60;
    wait_until('the node to answer', sub { (Cairn::Cluster::run_command(\@ask))[0] eq '0' });
    my $ms = 1000 * (time - $began);
    $cluster->wait_settled;
    return $ms;
}

sub measure {
    my ($run) = @_;
    my $costs = in_turn($run, [{ name => 'put' }], \@CASES, sub { put_cost($run, $_[1]) })->{put};
    my @costs = map { median(@{ $costs->{ $_->{name} } }) } @CASES;

    my ($keys, $tries) = $run->{smoke} ? (10_000, 1) : (1_000_000, 9);
    progress('storing ' . number($keys) . ' keys');
    my $cluster = start_cluster();
    write_all_keys($run, $cluster, $keys);
    my @plain_starts = map { start_time($cluster) } 1 .. $run->{rounds};
    my (@creations, @quiet, @paused);
    for my $try (1 .. $tries) {
        push @quiet, slowest_put($run, $cluster, sub { });
        push @paused, slowest_put($run, $cluster, sub {
            my $began = time;
            cairn($run, $cluster, qw(snapshot create), "s$try");
            push @creations, 1000 * (time - $began);
        });
        progress(sprintf 'snapshot %d of %d: %.0f ms', $try, $tries, $creations[-1]);
    }
    progress('replacing all keys under a rule');
    cairn($run, $cluster, qw(history keep bench/ --for 1d));
    write_all_keys($run, $cluster, $keys);
    my @history_starts = map { start_time($cluster) } 1 .. $run->{rounds};
    $cluster->destroy;

    my @times = (
        ['`cairn snapshot create`', @creations],
        ['slowest of 1,000 puts, during a snapshot', @paused],
        ['slowest of 1,000 puts, without one', @quiet],
        ["a node's start, without history", @plain_starts],
        ["a node's start, with an old version of every key", @history_starts],
    );
    return paragraph('Puts of 256 bytes by 50 clients. The CPU time is that of all three nodes, and',
        "includes the flush. Medians of $run->{rounds} rounds.")
        . table(1, ['Puts', 'CPU per put, µs', '÷ without history'],
            map { [$CASES[$_]{name}, number($costs[$_]), number($costs[$_] / $costs[0])] } 0 .. $#CASES)
        . paragraph('With', number($keys), "keys: $tries snapshots of all keys, and $run->{rounds} starts.")
        . table(1, ['Time, ms', 'median', 'maximum'], map {
            my ($name, @values) = @$_;
            [$name, number(median(@values)), number(max(@values))];
        } @times);
}

1;
