#!/usr/bin/perl
# Shows clusters of one partition and of four: every interface works, nodes without a replica or a
# primary are no trouble, the limits are the totals of 16 partitions, and backups and standbys go
# from one number of partitions to another. `make check-few` runs many more tests with one partition.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(free_ports run_command wait_until);
use Cairn::HistoryAdmin qw(json_of);
use Cairn::Mount qw(can_mount read_bytes write_bytes names);
use Cairn::Postgres;
use Cairn::Standby qw(must state_of);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $scratch  = tempdir(CLEANUP => 1);
my $ranges   = abs_path($ENV{BUILD} // 'build') . '/t/ranges';
my $postgres = Cairn::Postgres->new(endpoints => '127.0.0.1:' . (free_ports(1))[0]);

sub cluster {
    my ($partitions, %options) = @_;
    return Cairn::Cluster->new(%options, keeps_partitions => 'the test compares several numbers',
        args => [ '--partitions', $partitions, qw(--reserve-bytes 1MiB) ]);
}

sub curl { return (run_command([ qw(curl -fsS --noproxy * --max-time 30), @_ ]))[1] }

sub check_interfaces {
    my ($cluster, $http) = @_;
    my $endpoints = $cluster->endpoints;
    my $mount = Cairn::Mount->new(source => $endpoints, options => 'timeout=60s');
    my $watch = Cairn::Standby->start($cluster, qw(watch --initial new/));
    my $large = generate { sprintf '%063d,', $_ } 140_000;
    mkdir $mount->path('old') or die "mkdir: $!";
    write_bytes($mount->path('old/large'), $large);
    write_bytes($mount->path('old/file'),  'by the mount');
    ok(link($mount->path('old/file'), $mount->path('old/link')), 'the mount makes a hard link');
    ok(rename($mount->path('old'), $mount->path('new')), 'and renames a directory');
    ok(must($cluster, qw(get new/large)) eq $large, 'the command line reads its large value');
    curl(qw(-X PUT -d), 'by HTTP', "$http/v1/kv/new/http");
    is(read_bytes($mount->path('new/http')), 'by HTTP', 'the mount reads what HTTP wrote');
    write_bytes("$scratch/get", pack 'C N/a*', 0, pack 'C C/a*', 10, 'new/link');
    like(curl(qw(--http2-prior-knowledge -H content-type:application/grpc --data-binary),
            "\@$scratch/get", "$http/cairn.v1.KV/Get"), qr/by the mount/, 'gRPC reads the link');
    is($postgres->value(<<"SQL"), 'by HTTP', 'SQL reads, and commits a serializable transaction');
ALTER SERVER cairn OPTIONS (SET endpoints '$endpoints');
BEGIN ISOLATION LEVEL SERIALIZABLE;
SELECT value FROM kv WHERE key LIKE 'new/h%';
INSERT INTO kv (key, value) VALUES ('new/row1', 'by SQL'), ('new/row2', 'by SQL');
COMMIT;
SQL
    is(join(' ', sort(names($mount->path('new')))), 'file http large link row1 row2',
        'the mount lists all of it');
    ok(wait_until('the watch', sub { $watch->output =~ m{new/row2} }), 'a watch reports it');
    $watch->stop('TERM');
    is($mount->unmount, 0, 'umount');
    return;
}

# Each of these ranges has 6 MB in one partition, and 64 MiB would allow 11.
sub check_limits {
    my ($cluster, $allowed) = @_;
    my $commit = sub { "read wide/\n" x $_[0] . "commit\n" };
    my (undef, $out) = run_command([ $ranges, $cluster->endpoints ],
        input => "fill wide/ 1 6000000\n" . $commit->(12) . $commit->($allowed + 1));
    my @answers = split /\n/, $out;
    is($answers[13], 'ok', 'ranges may hold more than 64 MiB in a partition');
    like($answers[-1], qr/^a limit.*count as 16/, 'but not more than its part of 1 GiB');
    must($cluster, qw(del --prefix wide/));
    return;
}

sub check_entries {
    my ($cluster) = @_;
    my $transaction = join '', map {"put row/$_ $_\n"} 1 .. 20;
    my @entries;
    for (1 .. 5) {
        my $before = json_of($cluster, qw(put row/0 0))->{version};
        must($cluster, 'txn', { input => $transaction });
        push @entries, json_of($cluster, qw(put row/0 0))->{version} - $before - 1;
    }
    # A version is a log index. An election or background work can add entries, but not remove any.
    is((sort { $a <=> $b } @entries)[0], 1, 'a transaction of 20 keys is one log entry');
    return;
}

# A restore gives the inodes of hard links new numbers, so each is named after its first key here.
sub contents {
    my ($cluster) = @_;
    my $state = state_of($cluster);
    my %first;
    $state->{$_}{link} &&= $first{ $state->{$_}{link} } //= $_ for sort keys %$state;
    return $state;
}

my %states;
for my $partitions (1, 4) {
    subtest "$partitions partitions on five nodes" => sub {
        my $cluster = cluster($partitions, nodes => 5, start => 0);
        my @http    = map {"127.0.0.1:$_"} free_ports(5);
        $cluster->start($_, '--http', $http[ $_ - 1 ]) for $cluster->nodes;
        $cluster->wait_ready;
        $cluster->wait_back;
        like($cluster->wait_healthy, qr/^ok: 5 nodes, $partitions partitions?\n.*any 1 node/s,
            'the cluster is healthy');
        ok(wait_until("$_ to be ready", sub { curl("$_/readyz") }), 'a node is ready') for @http;
        my ($first) = grep { $_->{group} == 1 } @{ json_of($cluster, qw(partition list)) };
        my %holds = map { $_->{node} => 1 } @{ $first->{replicas} };
        my ($other) = grep { !$holds{"n$_"} } $cluster->nodes;
        if ($partitions == 1) {
            check_entries($cluster);
            like((run_command([ $ranges, $cluster->endpoints ], input => "fill n/ 400001 0\n"))[1],
                qr/^a limit.*400,000 keys per partition/, 'a part that takes too long is refused');
        }
        check_limits($cluster, int((1 << 30) / $partitions / 6e6));
        check_interfaces($cluster, $http[ $other - 1 ]);
        if ($partitions == 1) {
            my (undef, undef, $error) = $postgres->run(
                "INSERT INTO kv SELECT 'n/' || i, '' FROM generate_series(1, 400001) i", timeout => 240);
            like($error, qr/^ERROR:  54000: transaction is too large/, 'SQL refuses so many');
            is(must($cluster, qw(ls --limit 1 n/)), '', 'and writes none');
        }
        must($cluster, 'backup', "$scratch/$partitions");
        $states{$partitions} = contents($cluster);
        $cluster->destroy;
    };
}

my $many = cluster(128, standalone => 1);
must($many, 'restore', "$scratch/1");
is_deeply(contents($many), $states{1}, 'a backup of one partition is restored into 128');
must($many, 'backup', "$scratch/128");
$states{128} = $states{1};
for my $partitions (4, 128) {
    my $standby  = cluster(1, standalone => 1);
    my $follower = Cairn::Standby->start($standby, 'restore', "$scratch/$partitions", '--follow');
    $follower->wait_applied(1);
    is_deeply(contents($standby), $states{$partitions}, "one partition is a standby of $partitions");
    $follower->stop('TERM');
}

done_testing;
