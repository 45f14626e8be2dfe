#!/usr/bin/perl
# Shows that five nodes go from three replicas to five under load without a failed request, and
# that keys, the control group and backups then survive the loss of two nodes. A restart with the
# old option, a new node, a recovery and a restore work afterwards.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use List::Util qw(uniq);
use POSIX ();
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(must fails json_of total);
use Cairn::Short qw(slurp_or_empty);

my $cluster = Cairn::Cluster->new(nodes => 5, timeout => '30s',
    args => [qw(--partitions 16 --replicas 3 --reserve-bytes 1MiB)]);
my $folder = $cluster->folder;
my $build  = $ENV{BUILD} // 'build';

sub sizes { return uniq map { scalar @{ $_->{members} // [] } } @{ json_of($_[0], qw(partition list)) } }
sub saved_size { return length slurp_or_empty($cluster->folder($_[0]) . '/topology') }
sub count_keys { return scalar(() = must($_[0], 'ls', 'load/') =~ /\n/g) }

# Runs the code again and again in a child process, until the file `stop` exists. The code gets the
# number of the round, and returns a text that is appended to the file $name.
sub repeat_beside {
    my ($name, $code) = @_;
    my $parent = $$;
    my $pid    = fork // die "fork: $!";
    return $pid if $pid;
    for (my $round = 0; !-e "$folder/stop" && getppid == $parent; $round++) {
        my $text = eval { $code->($round) } // "failed: $@";
        open my $out, '>>', "$folder/$name" or POSIX::_exit(1);
        print $out $text;
        close $out;
    }
    POSIX::_exit(0);
}

my $large = join '', map { sprintf '%07d,', $_ } 1 .. 400_000;
must($cluster, 'put', 'large', '-', { input => $large });
must($cluster, 'txn', { input => join '', map {"put account/$_ 100\n"} 0 .. 9 });
must($cluster, qw(backup), "$folder/backup");
like($cluster->wait_healthy, qr/can lose any 1 node/, 'three replicas survive one node');

# --- The raise, under writes, transactions and reads

my @loads = (
    repeat_beside('writes', sub {
        my @result = run_command([ "$build/t/writer", $cluster->endpoints, "load/$_[0]-", 300, 8, 30_000 ]);
        return $result[0] eq '0' ? $result[1] : "failed: @result\n";
    }),
    repeat_beside('others', sub {
        my $to = 101 + $_[0];
        must($cluster, 'txn', { input => join '', map {"put account/$_ $to\n"} 0 .. 9 });
        my @values = uniq map { $_->{value} } @{ json_of($cluster, 'scan', 'account/') };
        return "@values" eq $to && must($cluster, 'get', 'large') eq $large ? "ok\n" : "failed: @values\n";
    }),
);
sub wait_for_load {
    my %before = map { $_ => length slurp_or_empty("$folder/$_") } qw(writes others);
    wait_until('more load', sub { !grep { length slurp_or_empty("$folder/$_") == $before{$_} } keys %before }, 120);
}
wait_for_load();

like(must($cluster, qw(topology replicas 5 --dry-run)), qr/^32 replicas to create/m, 'a dry run counts them');
is(json_of($cluster, qw(topology show))->{replicas}, 3, 'and changes nothing');
my %saved_size = map { $_ => saved_size($_) } $cluster->nodes;
my ($exit, $out, $err) = $cluster->cairn(qw(topology replicas 5), { timeout => 180 });
is($exit, 0, 'the number is raised') or diag $err;
is_deeply([ sizes($cluster) ], [5], 'when the command returns, every group has five members');
like($out, qr/^each partition has 5 replicas/m, 'as it says');

wait_for_load();
open my $stop, '>', "$folder/stop" or die "stop: $!";
waitpid $_, 0 for @loads;
is_deeply([ map { slurp_or_empty("$folder/$_") =~ /^((?:failed|unknown).*)/mg } qw(writes others) ], [],
    'no request has failed');
my $written = () = slurp_or_empty("$folder/writes") =~ /^ok /mg;

like($cluster->wait_healthy, qr/can lose any 2 nodes/, 'health promises two nodes');
is(total($cluster, 'partitions_under_replicated'), 0, 'no node misses a replica');
like(must($cluster, 'status'), qr/ 5 replicas each$/m, 'the status has the new number');
like(join("", map { $cluster->log_text($_) =~ /(event=audit.*\n)/g } $cluster->nodes),
    qr/action=replicas_raise .*subject="5"/, 'the audit trail has the request');
like(must($cluster, qw(topology replicas 5)), qr/^nothing has to move\neach partition has 5/,
    'the command can be repeated');

# The warning at a start reads the topology file, which a node saves some seconds later.
wait_until("n$_ to save the topology", sub { saved_size($_) > $saved_size{$_} + 100 }, 120)
    for $cluster->nodes;

# --- The loss of two nodes, one of them the primary of the control group

my ($first) = json_of($cluster, qw(partition list))->[0]{primary} =~ /(\d)/;
my @lost = ($first, $first % 5 + 1);
$cluster->kill9($_) for @lost;
is(count_keys($cluster), $written, "all $written keys survive the loss of two nodes");
ok(must($cluster, 'get', 'large') eq $large, 'and so does the large value');
is(fails($cluster, 'txn', { input => join '', map {"put after/$_ x\n"} 1 .. 100 }), '', 'writes work');
is(fails($cluster, qw(quota set after/ --bytes 1GiB)), '', 'the control group works');
is(fails($cluster, 'backup', "$folder/backup"), '', 'the series of backups continues');
like(($cluster->health)[1], qr/^degraded.*cannot lose another node/s, 'health knows the state');

# --- Restarts with the old option, and a new node

$cluster->stop($_) for grep { $cluster->pid($_) } $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
like($cluster->wait_healthy(120), qr/can lose any 2 nodes/, 'a restart with --replicas 3 keeps five');
like($cluster->log_text($lost[1] % 5 + 1), qr/ warn .*--replicas 3 is ignored: .* had 5 /, 'and warns');
$cluster->join_node(6);
$cluster->wait_log(6, qr/event=filled/, 120);
must($cluster, qw(topology replicas 5), { timeout => 180 });
is_deeply([ sizes($cluster) ], [5], 'a sixth node takes a share of the five');

# --- Recovery and restore

$cluster->stop($_) for $cluster->nodes;
($exit, undef, $err) =
    run_command([ bin('cairnd'), qw(recover --accept-loss), map { $cluster->folder($_) } 1, 2 ]);
is($exit, 0, 'two of the six nodes are recovered') or diag $err;
$cluster->start($_) for 1, 2;
$cluster->wait_ready;
is(count_keys($cluster), $written, 'they have all keys');
like(($cluster->health)[1], qr/have fewer than 5 replicas/, 'and still want five replicas');
$cluster->stop($_) for 1, 2;

my $other = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --reserve-bytes 1MiB)]);
must($other, 'restore', "$folder/backup", { timeout => 180 });
is(count_keys($other), $written, 'the backup is restored');
is(json_of($other, qw(topology show))->{replicas}, 3, 'into a cluster that keeps its own number');

done_testing;
