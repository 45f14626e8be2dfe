#!/usr/bin/perl
# Shows that caching mounts stay linearizable beside other writers. Three current mounts, two of the
# latest release (one with -o ac), SQL and the command line share some keys.
# Unlike in t/interfaces/530_linearizable.t, they write so rarely that the mounts hold leases, which
# the writes must recall.
#
# SEED=n repeats the same choices, and FAULTS_SECONDS=n sets the least duration.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command);
use Cairn::Doors;
use Cairn::History;
use Cairn::Mount;
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Upgrade qw(released_build);

my $released = released_build() . '/bin/cairn-fuse';
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = test_seed;
note "SEED=$seed";
my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my @current = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac', flags => ['-d']) } 1 .. 3;
my @old = map { Cairn::Mount->new(source => $cluster->endpoints, options => $_, program => $released) } '', 'ac';

# A directory with many recalls loses its lease, so each key has its own.
my @keys = map { "d$_/key" } 1 .. 6;
mkdir $current[0]->path($_) or die "mkdir: $!" for 'shared', map { 'shared/' . s{/key}{}r } @keys;
$cluster->wait_settled;

my $doors = Cairn::Doors->start(folder => $cluster->folder, prefix => 'shared/', keys => \@keys, seed => $seed, write_gap_s => 0.3,
    write_gap_reads => 30, files => [map { $_->path('shared') } @current, @old], sql => 1, commands => [$cluster]);

sub count_reads {
    return scalar grep { /^\S+ get / } map { open my $in, '<', $_ or die "$_: $!"; <$in> } ($doors->histories)[0 .. $#current];
}

# The kernel gets no timeout for a key that has changed lately, and a mount can give up the lease that
# covers a key's directory. Nothing changes the first name of the paths.
sub count_lookups { return scalar(() = join('', map { $_->log_text } @current) =~ /opcode: LOOKUP \(1\), nodeid: 1,/g) }

# After a mount has returned a lease on the whole tree, its kernel caches no directory's name for ten
# seconds (G3 in fuse/names/grant.c). That can be the whole run, which then goes on.
my ($end, $latest_end) = (time + ($ENV{FAULTS_SECONDS} // 0), time + 90);
do { $doors->wait_each(15, 'put') } while (time < $end || time < $latest_end && count_lookups() > count_reads() / 3) && sleep 1;
my $said = $doors->stop;

for my $door (sort keys %$said) {
    cmp_ok($said->{$door}{ok} // 0, '>', 0, "$door: " . join ', ', map { "$said->{$door}{$_} $_" } sort keys %{ $said->{$door} });
    is($doors->failures($door), '', 'no operation failed');
}
my ($exit, $out, $err) = run_command([Cairn::History::program('linear'), $doors->histories], timeout => 120);
is($exit, 0, 'what all of them saw is linearizable') or diag $out, $err;

my $recalls = 0;
$recalls += decode_json($cluster->node_status($_))->{counters}{holders_asked} for $cluster->nodes;
cmp_ok($recalls, '>', 100, 'writes had to recall leases');
my ($lookups, $reads) = (count_lookups(), count_reads());
cmp_ok($lookups, '<', $reads / 2, "the kernels cached names: $lookups lookups of the first name for $reads reads");

is($_->unmount, 0, 'umount') for @current, @old;
done_testing;
