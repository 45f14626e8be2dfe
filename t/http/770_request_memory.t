#!/usr/bin/perl
# Shows that a request cannot make a node use many times its size in memory. Messages made of tiny
# items go to every verb of the native port. Then, without credentials in a cluster with users, they
# go to every HTTP route and every gRPC method. Finally, a small node gets bursts of requests for a
# value of 8 MiB. The client is t/lib/request_memory.py.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until free_ports);

my $python = '/usr/bin/python3';
plan skip_all => 'python3 is not installed (make deps)' unless -x $python;

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--partitions', 16, '--http', "127.0.0.1:$port" ]);

sub run_client {
    my ($part, $at) = @_;
    my ($exit, $out, $err) = run_command([ $python, 't/lib/request_memory.py', $part, $at, $cluster->pid(1) ], timeout => 200);
    ok(!$1, $2) while $out =~ /^(not )?ok (.*)/mg;
    is($exit, 0, "the $part client comes to its end") or diag $err;
}

run_client(native => $cluster->address(1) =~ s/.*://r);

my $token = $cluster->folder . '/root.token';
is(($cluster->cairn('user', 'add', 'root', '--admin', '--save', $token))[0], 0, 'an administrator is added');
is(($cluster->cairn('--token-file', $token, 'user', 'remove', 'anonymous'))[0], 0, 'and anonymous is removed');
wait_until('credentials to be required', sub { (run_command([ 'curl', '-s', "127.0.0.1:$port/v1/kv/a" ]))[1] =~ /ERR_UNAUTHENTICATED/ });
run_client(http => $port);

is($cluster->stop(1), 0, 'the node stops cleanly');

$cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 8 --memory-bytes 512MiB --http), "127.0.0.1:$port" ]);
is((run_command([ bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s put large) ], input => 'v' x (8 << 20)))[0],
    0, 'a large value is stored');
run_client(bursts => $port);
done_testing;
