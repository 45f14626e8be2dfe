#!/usr/bin/perl
# Shows that watches stay within a small node's memory also if the pages that they get have large
# values, as the initial listing's do below feature level 19.
#
# Tier: short
use strict;
use warnings;
use IO::Socket::INET;
use Test::More;
use Cairn::Cluster qw(free_ports wait_until);
use Cairn::Short qw(cairn slurp);

my $MIB     = 1 << 20;
my $http    = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s',
    args => [ qw(--partitions 2 --memory-bytes 512MiB --feature-level-max 18 --http), $http ]);
cairn(qw(put app/large -), { input => 'x' x (7 * $MIB) });

sub resident_bytes { return (slurp('/proc/' . $cluster->pid(1) . '/status') =~ /^RssAnon:\s*(\d+)/m)[0] << 10 }

sub stalled_watch {
    my $socket = IO::Socket::INET->new($http) or die "cannot connect to $http: $!";
    print $socket "GET /v1/watch?prefix=app/&initial=true HTTP/1.0\r\n\r\n";
    return <$socket> =~ /^HTTP\S+ 200/ && $socket;
}

my $first   = wait_until('the first watch', \&stalled_watch);
my $before  = resident_bytes();
my @watches = grep {$_} map { stalled_watch() } 1 .. 40;
is(scalar @watches, 40, '40 watches begin, and their clients do not read');
cmp_ok(resident_bytes() - $before, '<', 100 * $MIB, 'they share the value');
my $line;
do { $line = readline $watches[0] } while defined $line && $line !~ /^data:/;
is(length(($line =~ /"value":"(x*)"/)[0]), 7 * $MIB, 'and a client that reads on gets it');
done_testing;
