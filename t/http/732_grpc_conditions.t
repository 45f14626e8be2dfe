#!/usr/bin/perl
# Shows that gRPC's writes obey or refuse every condition, version and fence that a caller sets. The
# calls are in t/lib/grpc_conditions.py.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp     qw(tempdir);
use Cairn::Cluster qw(run_command free_ports);

my $python = '/usr/bin/python3';
plan skip_all => 'python3-grpcio is not installed (make deps)'
    if (run_command([ $python, '-c', 'import grpc, google.protobuf' ]))[0] ne '0';

my $generated = tempdir(CLEANUP => 1);
is((run_command([ 'protoc', '--proto_path=proto', "--python_out=$generated", glob 'proto/*.proto' ]))[0], 0, 'protoc reads proto/');

my $address = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --http), $address ]);
my ($exit, $out, $err) = run_command([ $python, 't/lib/grpc_conditions.py', $address, $generated ], timeout => 300);
ok(!$1, $2) while $out =~ /^(not )?ok (.*)/mg;
is($exit, 0, 'the client comes to its end') or diag $err;
done_testing;
