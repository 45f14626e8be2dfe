#!/usr/bin/perl
# Shows that a stalled HTTP download and a slow Python reader, which makes the library's blocking
# calls, outlive the deletion of their values. A user sees only its own holders, and a removed user
# holds nothing.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use IO::Socket::INET;
use IPC::Open2 qw(open2);
use Cairn::Cluster qw(scaled wait_until);
use Cairn::Python  qw($PYTHON);
use Cairn::Tenants;

my $keep  = scaled(10);
my $site  = Cairn::Tenants->new(standalone => 1, args => [ qw(--partitions 4 --keep-replaced), "${keep}s" ]);
my $value = join '', map { pack('N', $_) x (1 << 18) } 1 .. 40;
my @keys  = qw(alice/download alice/python bob/python);
$site->must('root', 'put', $_, { input => $value }) for @keys;

# Until its input ends, it reads only bytes that it has fetched ahead.
my $program = <<'END';
import cairn, hashlib, select, sys
with cairn.connect(sys.argv[1], timeout=60).reader(sys.argv[2]) as file:
    digest = hashlib.md5(file.raw.read(1))
    print("reading", flush=True)
    while not select.select([0], [], [], 0.5)[0]:
        digest.update(file.raw.read(1))
    try:
        digest.update(file.raw.readall())
        print(digest.hexdigest(), end="")
    except cairn.Error:
        print("failed", end="")
END

sub start_reader {
    my ($user) = @_;
    local $ENV{CAIRN_TOKEN} = $site->token($user);
    my $pid = open2(my $out, my $in, $PYTHON, '-c', $program, $site->cluster->endpoints, "$user/python");
    readline($out) eq "reading\n" or die "$user cannot read";
    return sub { close $in; my $line = readline $out; waitpid $pid, 0; return $line };
}

sub status_for { return $site->json($_[0], 'status')->{nodes}[0] }
sub holders_for { return join ' ', sort map { $_->{user} } @{ status_for($_[0])->{holders} // [] } }
sub replaced_mib { return status_for('root')->{counters}{store_replaced_bytes} >> 20 }

my %finish   = map { $_ => start_reader($_) } qw(alice bob);
my $download = IO::Socket::INET->new("127.0.0.1:$site->{http}[0]") or die "connect: $!";
print {$download} map {"$_\r\n"} 'GET /v1/kv/alice/download HTTP/1.1', 'Host: localhost', 'Connection: close',
    'Authorization: Bearer ' . $site->token('alice'), '';
like(do { local $/ = "\r\n\r\n"; scalar readline $download }, qr{^HTTP/1.1 200}, 'the download begins');
$site->must('root', 'del', @keys);

sleep 2 * $keep;
is(md5_hex(do { local $/; readline $download }), md5_hex($value), 'the stalled download is complete');
ok(wait_until('its value to be freed', sub { replaced_mib() <= 80 }, 60), 'and then releases its value');

is(holders_for('root'), 'alice bob', 'an administrator sees all holders');
is(holders_for($_),     $_,          "$_ sees no other user") for qw(alice bob);
$site->must(qw(root user remove bob));
ok(wait_until('his value to be freed', sub { replaced_mib() <= 40 }, 60), 'a removed user holds nothing');
is($finish{bob}->(),   'failed',        'and reads nothing');
is($finish{alice}->(), md5_hex($value), 'the slow reader gets its whole value');
done_testing;
