#!/usr/bin/perl
# Shows that the streams of one HTTP/2 connection are independent: large uploads, downloads, gRPC
# calls and watches run side by side while others are cancelled, refused or stalled. At the end two
# of three nodes die, and the watches must say so. The client is t/lib/http2_streams.py.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command free_ports);

my $python = '/usr/bin/python3';
plan skip_all => 'python3 is not installed (make deps)' unless -x $python;

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(start => 0, args => [ '--partitions', 16 ]);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$port") : ()) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;

my @client = ($python, 't/lib/http2_streams.py', $port, map { $cluster->pid($_) } 2, 3);
my ($exit, $out, $err) = run_command(\@client, timeout => 200);
ok(!$1, $2) while $out =~ /^(not )?ok (.*)/mg;
is($exit, 0, 'the client comes to its end') or diag $err, $cluster->log_text(1);
is($cluster->stop(1), 0, 'the node stops cleanly');

done_testing;
