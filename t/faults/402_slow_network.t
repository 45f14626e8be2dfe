#!/usr/bin/perl
# Shows on real processes that reads of several keys succeed while one of six nodes is 150 ms away,
# that `cairn health` names that node, and that it hands over its primaries until it is near again.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Test::More;

my $cluster = Cairn::Cluster->new(nodes => 6, delay => 0, args => [qw(--partitions 32)]);
$cluster->wait_settled;
my @keys = map {"k/$_"} 1 .. 60;
$cluster->cairn('mput', { input => join '', map {"$_\tv\n"} @keys });

sub gauge {
    my ($node, $name) = @_;
    return ($cluster->node_status($node) =~ /"$name": ?(\d+)/)[0] // -1;
}

my ($reads, @failures) = (0);

sub read_keys {
    for my $command (['mget', @keys], ['scan', 'k/']) {
        my ($exit, $out, $err) = $cluster->cairn(@$command, '--snapshot');
        push @failures, "$command->[0]: $err" if $exit ne '0' || $out =~ tr/\n// != @keys;
        $reads++;
    }
    return 1;
}

sub primaries {
    my ($node) = @_;
    my $list = eval { decode_json(($cluster->cairn(qw(partition list -o json)))[1]) } or return -1;
    return scalar grep { ($_->{primary} // '') eq "n$node" } @$list;
}

ok(wait_until('n3 to lead', sub { primaries(3) > 0 }), 'n3 has primaries');
$cluster->delay(150, 3);
wait_until('n3 to hand over its primaries',
    sub { read_keys() && gauge(3, 'network_slow') == 1 && primaries(3) == 0 }, 60);
is_deeply(\@failures, [], "none of $reads reads has failed meanwhile");
my (undef, $health) = $cluster->cairn('health');
my @lines = grep {/slow network/} split /\n/, $health;
ok(@lines == 1 && $lines[0] =~ /\bn3\b/, 'cairn health names it, and no other') or diag $health;
like($cluster->log_text(3), qr/event=network_slow/, 'it has logged the event');

$cluster->delay(0, 3);
ok(wait_until('n3 to recover', sub { gauge(3, 'network_slow') == 0 && primaries(3) > 0 }, 60),
    'when it is near again, its primaries return');

done_testing;
