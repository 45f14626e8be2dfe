#!/usr/bin/perl
# Shows that clients that write to partitions without a majority do not delay other clients on the
# same port. Two of five nodes are dead, so with three replicas about three in ten partitions accept
# no writes. The client is t/lib/grpc_stuck.py.
# With CAIRN_TIMING (make check-timing), t/lib/grpc_stuck.py also bounds elapsed time.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until free_ports);

my $python = '/usr/bin/python3';
plan skip_all => 'python3-grpcio is not installed (make deps)' if (run_command([ $python, '-c', 'import grpc, google.protobuf' ]))[0] ne '0';
my $folder = tempdir(CLEANUP => 1);
is((run_command([ 'protoc', '--proto_path=proto', "--python_out=$folder", 'proto/client.proto' ]))[0], 0, 'protoc reads the messages');

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(nodes => 5, start => 0);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$port") : ()) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;
$cluster->kill9($_) for 4, 5;

my ($exit, $out, $err) = run_command([ $python, 't/lib/grpc_stuck.py', "127.0.0.1:$port", $folder ], timeout => 100);
is($exit, 0, 'the client comes to its end') or diag $err;
ok(!$1, $2) while $out =~ /^(not )?ok (.*)/mg;

diag $out unless Test::More->builder->is_passing;

done_testing;
