#!/usr/bin/perl
# Shows that a node which is cut off from the others sends scans, read snapshots and large
# transactions on to the majority, instead of holding them until their timeout. The clients still
# reach that node, and try it first. Their timeout is far longer than the test waits.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Network;
Cairn::Network->unshare_or_skip;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until bin);

my $network = Cairn::Network->new(3);
my $cluster =
    Cairn::Cluster->new(nodes => 3, network => $network, args => [qw(--insecure --partitions 16)]);
$cluster->wait_settled;
my $large = $cluster->folder . '/large';
open my $file, '>', $large or die "$large: $!";
print $file "put large/$_ ", 'x' x 100_000, "\n" for 1 .. 50;
close $file;

sub ask {
    my ($n, @words) = @_;
    my @cairn = (bin('cairn'), '--endpoints', $cluster->address($n), qw(--timeout 600s));
    return run_command([ 'timeout', 25, @cairn, @words ]);
}

sub primaries {
    my ($n) = @_;
    my (undef, $out) = ask($n, qw(partition list -o json));
    return map { $_->{primary} // '' } @{ decode_json($out) };
}

ask(1, 'put', "small/$_", $_) for 1 .. 3;
my ($victim) = (primaries(1))[1] =~ /(\d)/;
$network->cut($victim);
wait_until('new primaries',
    sub { !grep { $_ eq '' || $_ eq "n$victim" } primaries(1 + $victim % 3) });

for my $case ([ 'a scan', qw(scan small/) ], [ 'a read snapshot', qw(export - small/) ],
    [ 'a transaction of 5 MB', 'txn', $large ])
{
    my ($name, @words) = @$case;
    my ($exit, undef, $err) = ask($victim, @words);
    is($exit, 0, "$name gets past the cut-off node") or diag $err;
}
done_testing;
