#!/usr/bin/perl
# Shows that a node whose data directory, or an essential file in it, disappears stops acknowledging
# writes, reports that, and still serves reads and backups.
#
# Tier: slow
use strict;
use warnings;
use File::Path qw(remove_tree);
use HTTP::Tiny;
use Cairn::Json qw(decode_json);
use Test::More;
use Cairn::Cluster qw(free_ports run_command wait_until);

sub losses { my ($cluster, $n) = @_; return scalar(() = $cluster->log_text($n) =~ /event=data_directory_lost/g); }
sub puts { my ($cluster, @key) = @_; return ($cluster->cairn('--timeout', '2s', 'put', @key))[0] eq '0'; }
sub fill { my ($cluster, $prefix) = @_; return $cluster->cairn('mput', { input => join '', map {"$prefix$_\tv$_\n"} 1 .. 50 }); }

# Stores a value that sorts before the keys of `fill`, and waits until it is only in chunk files.
sub put_large {
    my ($cluster) = @_;
    my $value = join '', map { chr($_) x (1 << 20) } 1 .. 9;
    is(($cluster->cairn('put', 'big', { input => $value }))[0], 0, 'a large value is stored');
    for my $n ($cluster->nodes) {
        wait_until("n$n to flush", sub { decode_json($cluster->node_status($n))->{counters}{store_chunk_file_bytes} >= 9 << 20 });
    }
    return $value;
}

sub leads_nothing {
    my ($cluster, $n) = @_;
    my ($exit, $out) = $cluster->cairn('--timeout', '2s', 'partition', 'list', '-o', 'json');
    return $exit eq '0' && !grep { ($_->{primary} // "n$n") eq "n$n" } @{ decode_json($out) };
}

# Restores a backup of the cluster into $target, and returns the keys that arrived.
sub keys_in_backup {
    my ($cluster, $target, $lost) = @_;
    my $backup = $cluster->folder . '/backup';
    my ($exit, undef, $err) = $cluster->cairn('backup', $backup);
    if ($lost) {
        like("$exit $err", qr/^1 .*left out: $lost: [^\n]*data directory.*has all other keys/s, 'a backup names what it lacks, and fails');
    } else {
        is($exit, 0, 'a backup succeeds') or diag $err;
    }
    ($exit, undef, $err) = $target->cairn('restore', $backup);
    is($exit, 0, 'and can be restored') or diag $err;
    like($err, qr/left out: $lost: .*data directory/, 'which names the value and the cause') if $lost;
    return scalar(() = ($target->cairn('ls', 'k/'))[1] =~ /^k/mg);
}

subtest 'one node' => sub {
    my ($port) = free_ports(1);
    my $node = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 16 --http), "127.0.0.1:$port" ]);
    my $page = sub { HTTP::Tiny->new(proxy => undef, http_proxy => undef)->get("http://127.0.0.1:$port/$_[0]") };
    my $data = $node->folder(1);
    my $aside = $node->folder . '/aside';
    fill($node, 'k/');
    my ($segment) = sort glob "$data/log/*.log";
    my $count = 0;
    for my $path ($data, "$data/store", "$data/identity", "$data/log/votes", $segment) {
        my $name = substr $path, length($node->folder) + 1;
        rename $path, $aside or die "rename $path: $!";
        $count++;
        wait_until("the loss of $name to be logged", sub { losses($node, 1) == $count });
        ok(!puts($node, 'refused', 'x'), "without $name, a write is refused");
        rename $aside, $path or die "rename $aside: $!";
        wait_until("writes after $name is back", sub { puts($node, 'taken', $name) });
    }

    run_command([ 'cp', '-a', "$data/store", "$aside-copy" ]);
    rename "$data/store/data.mdb", $aside or die "rename: $!";
    rename "$aside-copy/data.mdb", "$data/store/data.mdb" or die "rename: $!";
    wait_until('a replaced store to be logged', sub { losses($node, 1) == $count + 1 });
    wait_until('/readyz to fail', sub { $page->('readyz')->{status} == 503 });
    sleep 1;    # the log is suspended after half a second
    like($page->('readyz')->{content}, qr/data directory is lost/, 'a copy does not count as the store');
    like($page->('metrics')->{content}, qr/^cairn_data_directory_lost 1$/m, 'the metric is set');
    is($page->('healthz')->{status}, 200, 'a supervisor sees no reason for a restart');
    rename $aside, "$data/store/data.mdb" or die "rename: $!";
    wait_until('writes after the log has resumed', sub { puts($node, '--ttl', '2s', 'expires', 'x') });

    remove_tree($data);
    wait_until('the removal to be logged', sub { losses($node, 1) == $count + 2 });
    my ($exit, $out, $err) = $node->cairn('put', 'refused', 'x');
    like("$exit $err", qr/^1 .*lost its data directory/, 'the error names the cause');
    like(HTTP::Tiny->new(proxy => undef, http_proxy => undef)->put("http://127.0.0.1:$port/v1/kv/refused", { content => 'x' })->{content},
        qr/lost its data directory/, 'also over HTTP');
    isnt(($node->cairn('del', 'k/1'))[0], 0, 'deletes are refused too');
    ($exit, $out) = $node->cairn('health');
    like("$exit $out", qr/^5 .*data directory lost.*cairn backup/s, 'cairn health says what to do');
    is(($node->cairn('get', 'refused'))[0], 3, 'no refused write was applied');
    sleep 2;    # the key with a TTL expires, and cannot be removed
    is(keys_in_backup($node, Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)])), 50, 'with all keys');
    ok(!-e $data, 'the node has not created the directory again');
    is($node->stop(1), 0, 'it stops in order');
};

subtest 'one node of three, then a second' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --flush-idle-ms 100)]);
    $cluster->wait_settled;
    my $large = put_large($cluster);
    remove_tree($cluster->folder(1));
    wait_until('n1 to lead nothing', sub { losses($cluster, 1) && leads_nothing($cluster, 1) });
    is(scalar(grep { ($cluster->cairn(qw(--timeout 30s get big)))[1] ne $large } 1 .. 8), 0,
        'the large value is read, whichever replica a client prefers');
    is((fill($cluster, 'k/'))[0], 0, 'the others take writes');
    my ($exit, $out) = $cluster->cairn('health');
    like("$exit $out", qr/^1 .*n1.*data directory lost/s, 'the cluster is degraded');
    is($cluster->stop(2), 0, 'n2 stops');
    ok(!puts($cluster, 'other', 'x'), 'n1 does not make a majority with n3');
    $cluster->start(2);
    wait_until('writes with n2', sub { puts($cluster, 'other', 'x') });
    ok($cluster->is_running(1), 'n1 survives the restart of a peer');
};

subtest 'all three nodes' => sub {
    # On a busy machine, a short election timeout could depose primaries that cannot be re-elected.
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 2000 --flush-idle-ms 100)]);
    $cluster->wait_settled;
    fill($cluster, 'k/');
    put_large($cluster);
    remove_tree(map { $cluster->folder($_) } 1 .. 3);
    wait_until('all to notice', sub { 3 == grep { losses($cluster, $_) } 1 .. 3 });
    ok(!puts($cluster, 'refused', 'x'), 'writes are refused');
    my ($exit, $out) = $cluster->cairn('health');
    like("$exit $out", qr/^5 .*16 of 16 partitions have too few intact data directories/s, 'the cluster is down');
    sleep 1;    # until the logs are suspended
    is(keys_in_backup($cluster, Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]), 'big'), 50, 'with all other keys');
};

done_testing;
