#!/usr/bin/perl
# Shows that `cairn top --keys` measures a cluster with a node and a client of the latest release,
# and names the nodes that hang or are dead. Plain `cairn top` prints what it did.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Short qw(cairn try_cairn must_run);
use Cairn::Top qw(measure_until);
use Cairn::Upgrade qw(released_build);

my $released = released_build();
my @OLD      = ("$released/bin/cairn", qw(--timeout 60s));
my $cluster  = Cairn::Cluster->new(nodes => 3, start => 0, timeout => '60s', args => [qw(--partitions 16)]);
$cluster->program(3, "$released/bin/cairnd");
$cluster->start($_) for $cluster->nodes;
$cluster->wait_settled;
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

# A stall makes a node look dead, so this waits until exactly these warnings appear.
sub warns {
    my ($exit, $name, %reasons) = @_;
    my $wanted = join '', map {"cairn: warning: the load on $_ is not shown: $reasons{$_}\n"} sort keys %reasons;
    my @result;
    wait_until($name, sub {
        @result = try_cairn(qw(--timeout 2s top --keys));
        return $wanted eq join '', sort grep {/warning/} split /^/, $result[2];
    }, 120);
    return is($result[0], $exit, $name);
}

my $DEAD = 'it does not answer';
warns(0, 'all nodes report their load');
cairn('put', 'big', { input => 'x' x (20 << 20) });
{
    my $load = Cairn::Top->start('command', @OLD, qw(get big));
    my $top  = measure_until(sub { grep { $_->{read_bytes_per_s} > 1 << 20 } @{ $_[0]{keys} } });
    is($top->{keys}[0]{key}, 'big', "a released client's chunks count for their key");
}

sub shape_of { return $_[0] =~ s/ *\d[\d.e+-]*/ 0/gr }
for my $options (['--once'], [qw(-o json)]) {
    ok(wait_until('two measurements of the same state',
        sub { shape_of(cairn('top', @$options)) eq shape_of(must_run([ @OLD, 'top', @$options ])) }, 120),
        "top @$options differs from the release only in its figures");
}

$cluster->pause(2);
warns(0, 'a hanging node is named', n2 => $DEAD);
$cluster->kill9(2);
warns(0, 'and a dead one', n2 => $DEAD);

done_testing;
