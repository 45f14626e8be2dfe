#!/usr/bin/perl
# Shows what a recovered cluster does about transactions of which only a part has survived:
#
# - A link count that is too low deletes no file, because removing a link waits for the check.
# - A large value that a rename has left under two keys is copied. So is one whose second key was
#   deleted, which left its chunks to be freed.
# - Two rows with one value under a unique index are named, and the index is no longer valid.
# - A prepared part whose home partition is lost releases its locks.
#
# There is one replica, and n1 continues from an older copy of its data directory. The cluster uses
# TLS, so the checking node authenticates with its certificate.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use List::Util qw(first);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::HistoryAdmin qw(counter must fails json_of);
use Cairn::Mount qw(write_bytes);
use Cairn::Pki qw(cert files);
use Cairn::Standby;

my $pki = Cairn::Pki::directory();
for my $words (['ca'], [qw(node node 127.0.0.1)]) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}
local @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = (files('node'))[ 1, 3, 5 ];
my $cluster = Cairn::Cluster->new(
    nodes => 3,
    args  => [ qw(--partitions 16 --replicas 1 --reserve-bytes 0), files('node') ]);

sub node_of { return json_of($cluster, 'locate', $_[0])->{primary} }

sub key_on {
    my ($node, $prefix) = @_;
    return first { node_of($_) eq $node } map {"$prefix$_"} 1 .. 200;
}

sub is_locked {
    my ($key, $n) = @_;
    return fails($cluster, '--endpoints', $cluster->address($n), qw(--timeout 500ms get), $key) =~
        /locked by a transaction/;
}

# A file whose two links, inode and count are all on n1. An inode is in its first link's partition.
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my ($one, $other, $count);
for my $try (1 .. 200) {
    ($one, $other) = map { key_on('n1', "$try-$_-") } qw(one other);
    write_bytes($mount->path($one), 'precious');
    link($mount->path($one), $mount->path($other)) or die "link: $!";
    ($count) = must($cluster, qw(scan --keys-only .cairn-links/)) =~ /^(\S+\.names)$/m;
    last if node_of($count) eq 'n1';
    unlink $mount->path($_) for $one, $other;
}
must($cluster, 'put', $count, 1);    # as if it had missed the second link

# The older copy of n1 has the value under its old key, and n2 has it under the new one.
my ($old, $new) = (key_on('n1', 'old'), key_on('n2', 'new'));
write_bytes($mount->path($old), 'v' x 8_500_000);
my ($kept, $deleted) = (key_on('n1', 'kept'), key_on('n2', 'deleted'));
write_bytes($mount->path($kept), 'k' x 8_500_000);
chmod 0640, $mount->path($old) or die "chmod: $!";
my $mark = 'import os, sys; os.setxattr(sys.argv[1], "user.a", b"1")';
(run_command([ 'python3', '-c', $mark, $mount->path($old) ]))[0] eq '0' or die 'setxattr';
my ($gave, $took) = (key_on('n1', 'rows/a'), key_on('n2', 'rows/b'));
must($cluster, 'put', $gave, '{"e":"x"}');
must($cluster, qw(index create rows/ e --unique));
my $before = json_of($cluster, qw(get --meta), $old);
$cluster->pause(1);
system('cp', '-a', '--sparse=always', $cluster->folder(1), $cluster->folder . '/copy') == 0 or die;
$cluster->resume(1);
rename($mount->path($old), $mount->path($new)) or die "rename: $!";
rename($mount->path($kept), $mount->path($deleted)) or die "rename: $!";
must($cluster, 'del', $_) for $deleted, $gave;
must($cluster, 'put', $took, '{"e":"x"}');
$mount->destroy;
$cluster->kill9($_) for $cluster->nodes;

my @recover = (bin('cairnd'), 'recover', '--accept-loss');
rename($cluster->folder(1), $cluster->folder . '/newest') or die "rename: $!";
rename($cluster->folder . '/copy', $cluster->folder(1)) or die "rename: $!";
is((run_command([ @recover, map { $cluster->folder($_) } $cluster->nodes ]))[0], 0, 'recovered');

subtest 'a link count that is too low' => sub {
    $cluster->start(1);    # the check needs all partitions
    wait_until('n1', sub { ($cluster->cairn(qw(--timeout 1s get), $one))[1] =~ /precious/ });
    like(fails($cluster, qw(--timeout 1s del), $one), qr/until the recovered cluster has checked/,
        'removing a link waits for the check');
    like(($cluster->cairn(qw(--timeout 1s health)))[1], qr/is checking its keys/,
        'which health shows');
    my $removal = Cairn::Standby->start($cluster, qw(--timeout 60s del), $one);
    $cluster->start($_) for 2, 3;
    is($removal->stop, 0, 'and then succeeds') or diag $removal->output;
    like(must($cluster, 'get', $other), qr/^precious/, 'the other link has the file');
    like(must($cluster, 'get', $count), qr/^1$/,       'and the right count');
};

my $health = wait_until('the check', sub { (($cluster->health)[1] =~ /(.*broken keys.*)/)[0] });

# This comes before any `cairn check`, which would repair what the cluster's own check has missed.
subtest 'chunks with two owners' => sub {
    my $after = json_of($cluster, qw(get --meta), $old);
    delete @$_{qw(version modified_at flags)} for $before, $after;
    is_deeply($after, $before, 'a copied value keeps its metadata');
    must($cluster, 'del', $new);
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start($_, qw(--keep-replaced 100ms)) for $cluster->nodes;
    $cluster->wait_settled;
    for my $n ($cluster->nodes) {
        wait_until("n$n to free its chunks",
            sub { counter($cluster, $n, 'store_replaced_bytes') == 0 });
    }
    is(($cluster->cairn('get', $old))[1] =~ tr/v//, 8_500_000, 'deleting one key spares the other');
    is(($cluster->cairn('get', $kept))[1] =~ tr/k//, 8_500_000, 'so does an earlier delete');
    like(must($cluster, 'export', '-', $old), qr/"user\.a":"1"/, 'the extended attributes stay too');
};

subtest 'halves of transactions' => sub {
    like($health, qr/left 2 broken keys/, 'health counts them');
    like(must($cluster, qw(index list)), qr/ unchecked /, 'the index is no longer valid');
    my $out = ($cluster->cairn('check'))[1];
    like($out, qr/^$_\t.*unique index/m, "$_ is named") for $gave, $took;
};

# A transaction's home is the first of its partitions. A large part stays prepared for 16 seconds.
subtest 'a lock whose home is lost' => sub {
    $cluster->wait_settled;
    my ($home) = json_of($cluster, qw(partition list))->[1]{primary} =~ /(\d+)/;
    my ($silent, $holder) = grep { $_ != $home } $cluster->nodes;
    my ($key, $input) = (key_on("n$holder", 'held'), $cluster->folder . '/txn');
    write_bytes($input, join '', "put $key ", 'v' x 1_000_000, map {"\nput part$_ v"} 1 .. 300);
    $cluster->pause($silent);
    my $txn = Cairn::Standby->start($cluster, qw(--timeout 60s txn), $input);
    wait_until('the lock', sub { is_locked($key, $holder) });
    $cluster->kill9($_) for $holder, $home, $silent;
    $txn->stop('KILL');

    is((run_command([ @recover, map { $cluster->folder($_) } $silent, $holder ]))[0],
        0, 'recovered');
    $cluster->start($_) for $silent, $holder;
    like(fails($cluster, qw(--timeout 30s get), $key), qr/no such key/, 'the part is discarded');
};
done_testing;
