#!/usr/bin/perl
# Shows that a mount keeps caching when one of three hosts is lost, each with three nodes: a repeated
# stat asks no node, and still shows what other clients change.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use List::Util qw(uniq);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of);
use Cairn::Scale qw(counter make_tree);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

sub host_of { my ($node) = @_; return 'h' . $node % 3 }

my $cluster = Cairn::Cluster->new(nodes => 9, args => [qw(--partitions 16)], start => 0, timeout => '60s');
$cluster->start($_, '--host', host_of($_)) for $cluster->nodes;
$cluster->wait_ready;

sub partitions { return @{ decode_json(($cluster->cairn(qw(partition list -o json)))[1]) } }
wait_until('each partition to be on all hosts', sub {
    return !grep { $_->{moving} || uniq(map { host_of(s/^n//r) } @{ $_->{members} }) != 3 } partitions();
}, 120);
$cluster->wait_settled;

# After a move that is called off, the topology has a new id for the member that stays.
my ($stays) = grep { host_of($_) eq 'h1' } map {s/^n//r} @{ (partitions())[1]{members} };
my @nodes = map {"n$_"} $stays, ($stays + 3) % 9;
for ([qw(topology pause)], [qw(partition move 1), @nodes], [qw(partition move 1), reverse @nodes],
    [qw(topology pause --undo)])
{
    my ($exit, undef, $errors) = $cluster->cairn(@$_);
    $exit eq '0' or die "@$_: $errors";
}

my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
my ($file) = make_tree($mount, 'tree', 1, 1);
$cluster->kill9($_) for 3, 6, 9;

# The kernel's timeouts have passed after a second, and so have the lost nodes' leases.
sleep 1;
sub asks_no_node {
    my $before = counter($cluster, qw(gets scans looks));
    for (1 .. 20) {
        -f $mount->path($file) or die "$file: $!";
        error_of(sub { stat $mount->path("$file.new") }) eq 'ENOENT'
            or die "$file.new: $!\n", $mount->log_text;
    }
    return counter($cluster, qw(gets scans looks)) == $before;
}
ok(eval { wait_until('the cache', \&asks_no_node, 60) },
    'a repeated stat of a file, or of an absent name, asks no node') or diag $@;

$cluster->cairn('put', $_, 'x' x 100) for $file, "$file.new/below";
is(-s $mount->path($file), 100, "another client's write is seen at once");
ok(-d $mount->path("$file.new"), 'so is a key below the absent name');

done_testing;
