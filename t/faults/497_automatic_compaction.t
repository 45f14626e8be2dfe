#!/usr/bin/perl
# Shows that a node compacts by itself, also in a cluster of one, but not while the other nodes are
# no majority; and that a compaction can be cancelled and keeps the data directory's owner.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until bin);

my @options = qw(--partitions 16 --compact-after 200ms --compact-bytes 2MiB --flush-idle-ms 50);

sub metric {
    my ($cluster, $n, $name) = @_;
    return eval { decode_json($cluster->node_status($n))->{counters}{$name} } // -1;
}

sub fill {
    my ($cluster) = @_;
    my $input = join '', "kept\tvalue\n", map { "gone/$_\t" . 'x' x 100_000 . "\n" } 1 .. 40;
    is(($cluster->cairn('--timeout', '60s', 'mput', { input => $input }))[0], 0, '4 MB are stored');
    wait_until("n$_ to flush", sub { metric($cluster, $_, 'store_used_bytes') > 4e6 }) for $cluster->nodes;
}

subtest 'one node' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, start => 0, args => \@options);
    my $owner = $> || 65534;    # root creates the files for the directory's owner
    mkdir $cluster->folder(1) and chown $owner, -1, $cluster->folder(1) or die "$!";
    $cluster->start(1);
    $cluster->wait_ready;
    my $store = $cluster->folder(1) . '/store';
    fill($cluster);
    is(($cluster->cairn(qw(del --prefix gone/)))[0], 0, 'and deleted');
    wait_until('a compaction', sub { $cluster->log_text(1) =~ /event=compaction_done/ });
    cmp_ok(-s "$store/data.mdb", '<', 1e6, 'the file shrinks');
    is(join(' ', map { sprintf '%d:%o', (stat)[4], (stat _)[2] & 0777 } glob "$store/*"), "$owner:600 $owner:600", 'and keeps owner and mode');

    $cluster->shim(1, compaction => 5);    # waits in the copy
    open my $command, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints, 'compact' or die "$!";
    wait_until('the copy', sub { -e "$store/compact.mdb" });
    open my $cancel, '-|', bin('cairn'), '--endpoints', $cluster->endpoints, qw(compact --cancel) or die "$!";
    wait_until('the request to cancel', sub { $cluster->log_text(1) =~ /action=compact_cancel/ });
    $cluster->shim(1, compaction => 0);
    ok(close $cancel, 'a compaction is cancelled');
    like(join('', <$command>), qr/cannot compact n1: it was cancelled; its store is unchanged/, 'its command says so');
    ok(!close $command, 'and fails');
    ok(!-e "$store/compact.mdb", 'the copy is gone');
    is(($cluster->cairn(qw(compact n7)))[0], 2, 'an unknown node is a usage error');

    unlike($cluster->log_text(1), qr/data_directory_lost/, 'the new file does not count as a loss');
    rename "$store/data.mdb", "$store/aside" or die "$!";
    wait_until('the loss of the new file', sub { $cluster->log_text(1) =~ /data_directory_lost/ });
    like(($cluster->cairn('compact'))[2], qr/the data directory is lost/, 'a lost directory is not compacted');
    rename "$store/aside", "$store/data.mdb" or die "$!";
    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    is(($cluster->cairn(qw(get kept)))[1], 'value', 'the data is there after a restart');
};

subtest 'three nodes' => sub {
    my $cluster = Cairn::Cluster->new(args => \@options);
    fill($cluster);
    $cluster->stop(3);
    is(($cluster->cairn(qw(--timeout 60s del --prefix gone/)))[0], 0, 'and deleted while n3 is down');
    wait_until("advice for n$_", sub { metric($cluster, $_, 'store_compaction_advised') == 1 }) for 1, 2;
    # The command tries until its timeout, and --compact-after passes meanwhile.
    my ($exit, undef, $err) = $cluster->cairn(qw(--timeout 1s compact n3));
    like("$exit $err", qr/^5 cairn: cannot compact n3: the node does not answer \(.+\); start it or check the network/, 'a dead node is named as such');
    unlike($err, qr/primary|applied/, 'without the words for writes');
    unlike($cluster->log_text($_), qr/compaction_started/, "n$_ is needed for a majority, and waits") for 1, 2;
    $cluster->start(3);
    wait_until("n$_ to compact", sub { metric($cluster, $_, 'store_compactions') > 0 }, 60) for $cluster->nodes;
    cmp_ok(-s $cluster->folder($_) . '/store/data.mdb', '<', 1e6, "the file of n$_ shrinks when n3 is back") for $cluster->nodes;
};

done_testing;
