#!/usr/bin/perl
# Shows that a scan which pauses between turns returns every key once and in order, while the keys
# are overwritten and a node is killed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use List::Util qw(sum);
use POSIX qw(_exit);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(counters_of);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '60s', args => [qw(--partitions 64 --flush-idle-ms 100)]);
my @keys    = map { sprintf 'd/%02d', $_ } 1 .. 48;

sub put { return ($cluster->cairn('put', $_[0], '-', { input => 'x' x (2 << 20), timeout => 90 }))[0] eq '0' }
sub total { my ($counter, @nodes) = @_; return sum map { counters_of($cluster, $_)->{$counter} } @nodes }

is_deeply([ grep { put($_) } @keys ], \@keys, 'large values are stored');
wait_until('the flush', sub { !total('store_overlay_bytes', 1 .. 3) });

my $writer = fork // die "fork: $!";
_exit(scalar grep { !put($_) } @keys[ 0 .. 11 ]) if !$writer;
my $reader = fork // die "fork: $!";
_exit(scalar grep { "@{[ ($cluster->cairn(qw(ls -lR d/), { timeout => 90 }))[1] =~ m{d/\d+}g ]}" ne "@keys" } 1 .. 12) if !$reader;

wait_until('a scan to pause', sub { total('scan_pauses', 1 .. 3) });
$cluster->kill9(1);
is_deeply([ must($cluster, qw(ls -lR --reverse d/)) =~ m{d/\d+}g ], [ reverse @keys ], 'a listing during the failover is complete');
waitpid $reader, 0;
is($?, 0, 'so are those that ran meanwhile');
waitpid $writer, 0;
is($?, 0, 'and every write succeeded');

done_testing;
