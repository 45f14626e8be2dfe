#!/usr/bin/perl
# Shows that gRPC works with an independent client: Google's library for Python, with messages that
# protoc generates from proto/. The calls are in t/lib/grpc_client.py.
# With CAIRN_TIMING (make check-timing), t/lib/grpc_client.py also bounds elapsed time.
#
# Tier: check, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IPC::Open2;
use Cairn::Cluster qw(run_command wait_until free_ports);

plan skip_all => 'python3-grpcio is not installed (make deps)' if (run_command([ '/usr/bin/python3', '-c', 'import grpc, google.protobuf' ]))[0] ne '0';

my $folder = tempdir(CLEANUP => 1);
my ($exit, undef, $err) = run_command([ 'protoc', '--proto_path=proto', "--python_out=$folder", glob 'proto/*.proto' ]);
is($exit, 0, 'protoc reads proto/') or diag $err;

my @ports = free_ports(3);
my $cluster = Cairn::Cluster->new(start => 0);
$cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_back;
$cluster->wait_settled;
wait_until('readiness', sub { (run_command([ 'curl', '-fsS', "127.0.0.1:$ports[0]/readyz" ]))[0] eq '0' });

local $SIG{ALRM} = sub { die "the client takes too long" };
alarm 300;
my $pid = open2(my $out, my $in, '/usr/bin/python3', 't/lib/grpc_client.py', "127.0.0.1:$ports[0]", $folder);
while (my $line = <$out>) {
    chomp $line;
    if ($line eq 'ready for a node to stop') {
        $cluster->kill9($_) for 2, 3;
        print $in "\n";
        $in->flush;
    } elsif ($line =~ /^(not )?ok (.*)/) {
        ok(!$1, $2);
    } else {
        diag $line;
    }
}
waitpid $pid, 0;
is($?, 0, 'the client comes to its end');
done_testing;
