#!/usr/bin/perl
# Shows that a trickle of writes is flushed, so that a node which restarts without a majority has
# them, and that its stale reads warn of their unknown age.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s', args => [qw(--partitions 2 --flush-idle-ms 10s)]);
my @stale   = qw(--consistency stale);

sub store_has { return system('grep', '-rqaF', $_[0], $cluster->folder(1) . '/store') == 0 }

# The second flush begins only when the first is complete.
for my $value (qw(first-value second-value)) {
    $cluster->cairn('put', "w/$value", $value);
    ok(wait_until('a flush', sub { $cluster->cairn(qw(put tick x)); sleep 0.5; store_has($value) }, 90),
        "a node that is never idle flushes the $value");
}
is(($cluster->cairn(@stale, qw(scan w/)))[2], '', 'a stale read of known age is silent');

$cluster->kill9($_) for 1 .. 3;
$cluster->start(1);
wait_until('the survivor', sub { ($cluster->cairn(@stale, qw(scan w/)))[0] eq '0' });
for my $command ('scan w/', 'ls w/', 'get w/first-value', 'get --meta w/first-value', 'mget w/first-value tick') {
    like(join('|', $cluster->cairn(@stale, split ' ', $command)),
        qr/\A0\|(?s:.*)first-value(?s:.*)\|.*age of this data is unknown.*cairnd recover.*\n\z/, "$command answers, and warns once");
}
like(($cluster->cairn(@stale, $_, 'absent'))[2], qr/cairnd recover/, "$_ also warns if it finds nothing") for qw(get ttl scan);

done_testing;
