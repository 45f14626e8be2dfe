#!/usr/bin/perl
# Shows that alice's HTTP and gRPC reads of large values take a bounded part of a node's memory, also
# if she does not read the responses, and that bob is served from the buffer's reserve meanwhile.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use IO::Socket::INET;
use Socket qw(SOL_SOCKET SO_RCVBUF inet_aton pack_sockaddr_in);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Tenants;

my $MIB  = 1 << 20;
my $site = Cairn::Tenants->new(standalone => 1, args => [qw(--partitions 16 --shares read_mib=4096)]);
$site->must(qw(alice put alice/large), { input => 'l' x (40 * $MIB) });
$site->must(qw(bob put bob/small),     { input => 'b' x (4 * $MIB) });
$site->must(qw(bob put bob/large),     { input => 'b' x (9 * $MIB) });

sub memory_mib { return (read_bytes('/proc/' . $site->cluster->pid(1) . '/status') =~ /^RssAnon:\s*(\d+)/m)[0] >> 10 }

# Sends the same request on so many connections.
sub ask {
    my ($count, $path) = @_;
    return map {
        my $socket = IO::Socket::INET->new(Proto => 'tcp') or die "socket: $!";
        setsockopt $socket, SOL_SOCKET, SO_RCVBUF, 4096 or die "setsockopt: $!";
        connect $socket, pack_sockaddr_in($site->{http}[0], inet_aton('127.0.0.1')) or die "connect: $!";
        syswrite $socket, "GET $path HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer " . $site->token('alice') . "\r\n\r\n";
        $socket;
    } 1 .. $count;
}

# Reads only the statuses, and counts them.
sub statuses {
    my (@sockets) = @_;
    my %counts = (200 => 0, 503 => 0);
    local $SIG{ALRM} = sub { die 'no answer' };
    alarm 120;
    for my $socket (@sockets) {
        sysread $socket, my $line, 12;
        $counts{ substr $line, -3 }++;
    }
    alarm 0;
    return \%counts;
}

subtest 'gets that hold a value whole' => sub {
    my $counts = statuses(ask(30, '/v0/kv/key/YWxpY2UvbGFyZ2U='));
    cmp_ok($counts->{200}, '>', 0, 'some succeed');
    is($counts->{200} + $counts->{503}, 30, 'the others are refused');
    my ($peak) = read_bytes('/proc/' . $site->cluster->pid(1) . '/status') =~ /^VmHWM:\s*(\d+)/m;
    cmp_ok($peak >> 10, '<', 950, 'before the node has collected their 1,200 MiB');
};

subtest 'stalled downloads' => sub {
    wait_until('the buffer to empty', sub { $site->http('root', '/metrics') =~ /^cairn_http_held_bytes \d{1,5}$/m });
    my @stalled = ask(400, '/v1/kv/alice/large');
    my $counts  = statuses(@stalled);
    cmp_ok($counts->{200}, '>', 250, 'hundreds may run');
    cmp_ok($counts->{503}, '>', 0,   'until they fill her part of the buffer');
    like($site->http('alice', '/v1/kv/alice/large', qw(-o /dev/null)), qr/ 503\z/, 'so she is refused');
    is(length $site->http('bob', '/v1/kv/bob/small'), 4 * $MIB + 4, 'but bob gets a value') for 1 .. 3;
    is(length $site->http('bob', '/v1/kv/bob/large'), 9 * $MIB + 4, 'and a large one');
    cmp_ok(memory_mib(), '<', 1100, 'the node holds little for each');
};

done_testing();
