#!/usr/bin/perl
# Shows that files, SQL and the client library are interfaces to one linearizable store. Twelve
# clients, four on each interface, read, write and delete two keys concurrently, first without
# faults and then while nodes are killed. The simulator's checker verifies their combined history.
#
# Each client that uses files has its own mount, as if on its own host. Clients that share a mount
# see each other's unfinished rewrites, as on a local disk, so that part only checks that no call
# fails. Without `>`, a shared mount is linearizable too (461_linearizable_on_one_mount.t).
#
# SEED=n repeats the same operations, and FAULTS_SECONDS=n sets the duration of each part.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster;
use Cairn::Doors;
use Cairn::History;
use Cairn::Mount;
use Cairn::Postgres;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = test_seed;
note "SEED=$seed";
my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1 .. 4;

# Runs all clients while the given code injects faults. The file clients use these mounts. Returns
# the clients' histories and outcomes.
sub run_clients {
    my ($name, $mounts, $trouble) = @_;
    my $folder = $cluster->folder . "/$name-doors";
    mkdir $folder or die;
    mkdir $mounts->[0]->path($name) or die "mkdir: $!";
    $cluster->wait_settled;
    my $end = time + ($ENV{FAULTS_SECONDS} // 0);
    my $history = Cairn::History->start($cluster, $name, clients => 4, keys => 2, seed => $seed);
    my $doors = Cairn::Doors->start(folder => $folder, prefix => "$name/", keys => 2, seed => $seed, files => [map { $_->path($name) } @$mounts], sql => 4);
    do { $trouble->($history) } while time < $end;
    $doors->wait_each(40);
    my $said = { library => $history->stop, %{ $doors->stop } };
    for my $door (sort keys %$said) {
        my $counts = $said->{$door};
        cmp_ok($counts->{ok} // 0, '>', 0, "$name, $door: " . join ', ', map { "$counts->{$_} $_" } sort keys %$counts);
    }
    return ($history, $doors);
}

my ($history, $doors) = run_clients('quiet', \@mounts, sub { $_[0]->wait_progress(1500) });
is($history->verdict($doors->histories), '', 'what all of them saw is linearizable');
is($doors->failures('files'), '', 'no file operation failed');

($history, $doors) = run_clients('kills', \@mounts, sub {
    my ($running) = @_;
    for my $victim (1 .. 3) {
        $running->wait_progress(200);
        $cluster->kill9($victim);
        $running->wait_progress(300);
        $cluster->start($victim);
        $cluster->wait_settled;
    }
});
is($history->verdict($doors->histories), '', 'what all of them saw while nodes were killed is linearizable');

($history, $doors) = run_clients('one-host', [@mounts[0, 0, 0, 0]], sub { $_[0]->wait_progress(1000) });
is($doors->failures('files'), '', 'on one host no file operation failed, either');

is($_->unmount, 0, 'a mount ends in order') for @mounts;
done_testing;
