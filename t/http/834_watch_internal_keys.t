#!/usr/bin/perl
# Shows that a watch of all keys over HTTP leaves out the temporary key of a transaction's large
# value, and that a watch of the internal keys has it. gRPC watches share that code.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(free_ports);
use Cairn::HistoryAdmin qw(must);

my ($port) = free_ports(1);
my $cluster =
    Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 16 --http), "127.0.0.1:$port" ]);

# Returns the events of a watch from its start to the first one that has the key $last.
sub watch_upload {
    my ($prefix, $last) = @_;
    my $pid = open(my $stream, '-|', qw(curl -sN --max-time 60),
        "http://127.0.0.1:$port/v1/watch?prefix=$prefix")
        or die "curl: $!";
    my $events = '';
    while (my $line = <$stream>) {
        $events .= $line;
        last if $line =~ /"key":"\Q$last\E/;
        must($cluster, 'txn', { input => 'put large ' . 'v' x 8_500_000 . "\n" })
            if $line =~ /"kind":"ready"/;
    }
    kill 'TERM', $pid;
    close $stream;
    return $events;
}

my $all = watch_upload('', 'large');
like($all, qr/"key":"large"/, 'the value appears under its final key');
unlike($all, qr/\.cairn-locks/, 'and under no other');
like(watch_upload('.cairn-', '.cairn-locks/upload-'), qr/upload-/, 'unless the watch asks for that');
done_testing;
