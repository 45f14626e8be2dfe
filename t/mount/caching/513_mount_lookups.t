#!/usr/bin/perl
# Shows that a name is looked up with one request to each node instead of a scan of all partitions.
# A key that was just stored or removed elsewhere is seen, even while nodes are killed and
# restarted. Lookups keep working when a node is down.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(time);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my $uncached = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac');
$cluster->wait_settled;

sub counters {
    my %sum;
    for my $node (grep { $cluster->is_running($_) } $cluster->nodes) {
        my $said = decode_json($cluster->node_status($node));
        $said = $said->{metrics} // $said->{counters} // $said;
        $sum{$_} += $said->{$_} for qw(looks scans);
    }
    return \%sum;
}

# Returns the cost of looking up `count` names that do not exist.
sub cost {
    my ($count, $name) = @_;
    # The first lookups may reach partitions that cannot answer yet.
    -e $uncached->path("$name$_") for 1 .. 20;
    my $before = counters();
    -e $uncached->path("$name-$_") for 1 .. $count;
    my $after = counters();
    return map { $after->{$_} - $before->{$_} } qw(looks scans);
}

my ($looks, $scans) = cost(300, 'absent');
cmp_ok($looks, '>', 600, "names are looked for: $looks");
cmp_ok($scans, '<', 300, "and hardly scanned for: $scans");

# --- Changes by others are visible at once
sub wrong {
    my ($rounds, $name) = @_;
    my $wrong = 0;
    for my $i (1 .. $rounds) {
        $cluster->cairn('put', "$name/$i/deep/file", 'x');
        $wrong++ for grep { !-d $_->path($name, $i) } $mount, $uncached;
        $wrong++ unless -s $mount->path($name, $i, 'deep', 'file') == 1;
        $cluster->cairn('del', "$name/$i/deep/file");
        $wrong++ for grep { -e $_->path($name, $i) } $mount, $uncached;
    }
    return $wrong;
}
is(wrong(30, 'well'), 0, 'keys that come and go elsewhere are seen at once');

$cluster->kill9(2);
wait_until('writes to go on', sub { ($cluster->cairn('put', 'again', 'x'))[0] eq '0' });
is(wrong(20, 'two'), 0, 'also when a node is gone');
wait_until('looks to go on', sub { my ($looks, $scans) = cost(50, 'two' . time); $scans < 50 });
pass('names are looked for then, too');
$cluster->start(2);
is(wrong(20, 'back'), 0, 'while it comes back');
$cluster->wait_settled;
is(wrong(20, 'moved'), 0, 'and when it leads again');

is($_->unmount, 0, 'unmounted') for $mount, $uncached;
done_testing;
