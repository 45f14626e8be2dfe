#!/usr/bin/perl
# Shows that appends take linear space in history, that an old large value keeps its chunks wherever
# it was renamed to, that all space comes back, and that a node's start does not read history.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until run_command bin);
use Cairn::HistoryAdmin qw(must counter);

use constant MIB => 1 << 20;
my @quick = ('--partitions', '16', '--keep-replaced', '1s', '--flush-idle-ms', '100');

sub drive {
    my ($cluster, @words) = @_;
    my ($exit, undef, $err) = run_command([ bin('../t/history_space'), $cluster->endpoints, @words ], timeout => 300);
    return $exit eq '0' ? '' : "exit $exit: $err";
}

# The bytes in node 1's store, once all is flushed.
sub used {
    my ($cluster) = @_;
    wait_until('a flush', sub { counter($cluster, 1, 'store_overlay_bytes') == 0 });
    return counter($cluster, 1, 'store_used_bytes');
}

sub shrinks_to {
    my ($cluster, $mib, $name) = @_;
    ok(eval { wait_until('space', sub { used($cluster) < $mib * MIB }) }, $name) or diag used($cluster);
}

sub put_large {
    my ($cluster, $key, $letter) = @_;
    must($cluster, 'put', $key, '--file', '-', { input => $letter x (10 * MIB) });
}

subtest 'appends' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => \@quick);
    must($cluster, 'history', 'keep', 'logs/', '--for', '1h');
    is(drive($cluster, 'append', 'logs/small', 2, 10_000, 2), '', 'the versions of 10,000 appends can be read');
    cmp_ok(counter($cluster, 1, 'history_bytes'), '<', 300 * 10_000, 'each takes less than 300 bytes, not 10 KB');
    cmp_ok(used($cluster), '<', 6 * MIB, 'also on the disk');

    is(drive($cluster, 'append', 'logs/large', 9 * MIB, 500, 500), '', 'so can those of a large value');
    cmp_ok(used($cluster), '<', 18 * MIB, 'which share its chunks and its tail');

    must($cluster, 'history', 'keep', 'logs/', '--for', '1ms', '--force');
    must($cluster, 'del', $_) for 'logs/small', 'logs/large';
    shrinks_to($cluster, 1, 'after the retention time all space is back');
};

subtest 'large values' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 3, args => \@quick);
    my %letters = ('kept/replaced' => 'r', 'kept/moved' => 'm');
    put_large($cluster, $_, $letters{$_}) for 'kept/replaced', 'kept/moved';
    must($cluster, 'snapshot', 'create', 'before', 'kept/');
    must($cluster, 'put', 'kept/replaced', 'small');
    is(drive($cluster, 'rename', @$_), '', "rename @$_") for [ 'kept/moved', 'out/1' ], [ 'out/1', 'out/2' ];
    put_large($cluster, 'out/plain', 'x');
    must($cluster, 'del', $_) for 'out/2', 'out/plain';
    shrinks_to($cluster, 22, 'a value that was never kept is freed');

    # Another node becomes the primary of some notes, and begins them again.
    $cluster->kill9(2);
    $cluster->start(2);
    put_large($cluster, 'out/plain', 'y');
    must($cluster, 'del', 'out/plain');
    shrinks_to($cluster, 22, 'and another after a restart');
    ok(must($cluster, 'get', '--at', 'before', $_) eq $letters{$_} x (10 * MIB), "the snapshot still has $_")
        for 'kept/replaced', 'kept/moved';
    must($cluster, 'snapshot', 'remove', 'before');
    shrinks_to($cluster, 1, 'without the snapshot both are freed');

    must($cluster, 'history', 'keep', 'kept/', '--for', '1h');
    put_large($cluster, 'kept/purged', 'p');
    must($cluster, 'del', 'kept/purged');
    wait_until('the chunks to count', sub { counter($cluster, 1, 'history_bytes') > 10 * MIB });
    must($cluster, 'history', 'purge', 'kept/purged');
    shrinks_to($cluster, 1, 'a purge frees a value too');
};

# LMDB reads through its mapping, so the resident part of that is what the process has read.
sub read_at_start {
    my ($cluster) = @_;
    used($cluster);
    $cluster->stop(1);
    $cluster->start(1);
    $cluster->wait_ready;
    open my $in, '<', '/proc/' . $cluster->pid(1) . '/smaps' or die $!;
    my ($kib) = do { local $/; <$in> } =~ m{/data\.mdb\n.*?^Rss:\s+(\d+)}ms or die 'data.mdb is not mapped';
    return $kib << 10;
}

subtest 'a start' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => \@quick);
    must($cluster, 'history', 'keep', '', '--for', '1h');
    must($cluster, 'mput', { input => join '', map { 'key' . $_ % 100 . "\t$_" . 'v' x 1000 . "\n" } 1 .. 30_000 });
    cmp_ok(used($cluster), '>', 30 * MIB, 'there is much history');
    cmp_ok(read_at_start($cluster), '<', 8 * MIB, 'of which a start reads next to nothing');
};

done_testing;
