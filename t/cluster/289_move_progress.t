#!/usr/bin/perl
# Shows what an operator sees while replicas are copied slowly, here because of a low
# --image-bytes-per-second. A move keeps to that rate, is displayed, and waits during `topology
# pause`. A lagging node is named, and so are the partitions that depend on it. Also shows that a
# cluster that grew from --standalone can restart with that option.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(wait_until);

sub fill {
    my ($cluster, $name) = @_;
    my ($exit, undef, $err) = $cluster->cairn('mput', { input => join '', map { "$name/$_\t" . 'x' x 10_000 . "\n" } 1 .. 1000 });
    is($exit, 0, "10 MB are in $name/") or diag $err;
}

sub moving { return ($_[0]->cairn('status'))[1] =~ /^(\d+) partitions still have to move/m ? $1 : 0 }

{
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 64 --image-bytes-per-second 512KiB --flush-idle-ms 100)]);
    fill($cluster, 'a');
    wait_until('a flush', sub { 3 == grep { $_->{counters}{store_overlay_bytes} == 0 } @{ decode_json(($cluster->cairn(qw(status -o json)))[1])->{nodes} } });
    $cluster->join_node(4);
    ok(eval { wait_until('moves to be shown', sub { moving($cluster) }) }, 'the status says that partitions move');
    is(($cluster->cairn(qw(topology pause)))[0], 0, 'they are paused');
    like(($cluster->cairn(qw(partition list)))[1], qr/ n4\(coming\).* n\d\(going\)$/m, 'the list says where to');
    my $last = -1;
    wait_until('images that were open to end', sub { my $before = $last; sleep 2; ($last = moving($cluster)) == $before });
    cmp_ok($last, '>', 0, 'the others wait');
    $cluster->kill9(1);
    sleep 2;
    $cluster->start(1);
    $cluster->wait_ready;
    # A replica snapshot that was already in transfer may have arrived. Primaries report the moves, so
    # the count is too low while they return to n1. A finished move would keep it low.
    ok(eval { wait_until('all primaries to report', sub { moving($cluster) >= $last - 4 }, 20) }, 'also while a node is down');
    is(($cluster->cairn(qw(topology apply --wait)))[0], 0, 'until they are applied');
    is(moving($cluster), 0, 'then all have moved');
}

{
    my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, args => [qw(--partitions 16 --image-bytes-per-second 64KiB --log-bytes 1MiB)]);
    $cluster->join_node($_) for 2, 3;
    wait_until('three copies', sub { ($cluster->cairn('health'))[1] =~ /^ok: 3 nodes/ });
    $cluster->stop(1);
    $cluster->start(1);
    ok(eval { wait_until('n1', sub { ($cluster->cairn('health'))[0] eq '0' }) }, 'the first node starts again with --standalone') or diag $cluster->log_text(1);
    my $behind = sub { grep { $_->{counters}{replicas_behind} } $cluster->statuses };
    ok(wait_until('all replicas to keep up', sub { !$behind->() }), 'no replica counts as behind');
    $cluster->kill9(3);
    wait_until('the log to be cut', sub {
        $cluster->cairn(qw(bench --keys 64 --value-size 500000 --clients 4 --duration 1s));
        8 <= grep { $_->{log_start} > 30 } @{ decode_json($cluster->node_status(1))->{groups} };
    }, 120);
    $cluster->join_node(3);
    my ($exit, $out);
    ok(eval { wait_until('n3 to be behind', sub { ($exit, $out) = $cluster->cairn('health'); $out =~ /^n3: behind in \d+ partitions; .*stop no other node/m }) },
        'a node that needs images is named') or diag $out;
    is($exit, 1, 'which is not well');
    ok(wait_until('replicas_behind', $behind), 'and its primaries count it');
    $cluster->store_hangs(3, 1);
    $cluster->kill9(2);
    ok(eval { wait_until('writes to stop', sub { ($exit, $out) = $cluster->cairn('health'); $out =~ /wait for a replica that is behind: no writes/ }) },
        'without another one, writes wait for it') or diag $out;
    is($exit, 5, 'and that is down');
    ok(wait_until('the metric', sub { grep { $_->{counters}{partitions_stalled} } $cluster->statuses }), 'which a metric shows too');
    $cluster->store_hangs(3, 0);
    ok(eval { wait_until('writes to go on', sub { ($exit, $out) = $cluster->cairn('health'); $exit eq '1' }, 90) },
        'copies that writes wait for are not throttled') or diag $out;    # they would take 500 s
}
done_testing;
