#!/usr/bin/perl
# Shows that clients refuse a node whose key is revoked, although that node does not know it and
# is their first endpoint. The key of a single node therefore cannot be revoked while it is in use.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until bin);
use Cairn::Pki     qw(cert files);

my $pki = Cairn::Pki::directory();
for my $words (['ca'], [qw(client root)], map { [ 'node', "n$_", '127.0.0.1' ] } 1 .. 3) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}
my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16)]);
$cluster->start($_, files("n$_")) for $cluster->nodes;
$cluster->wait_back;

sub through {
    my ($nodes, @words) = @_;
    my $endpoints = join ',', map { $cluster->address($_) } @$nodes;
    return run_command([ bin('cairn'), files('root'), '--endpoints', $endpoints, qw(--timeout 30s), @words ]);
}

# With --user, the client closes its connections to the other endpoints after greeting them. So it
# cannot learn of the revocation from a later topology.
sub is_refused {
    my (@nodes) = @_;
    my ($exit, undef, $err) = through(\@nodes, qw(--user root status n3));
    return $exit ne '0' && $err =~ /certificate is revoked/;
}

is((through([3], qw(status n3)))[0], 0, 'n3 answers at first');
$cluster->wait_log($_, qr/event=primaries now=[1-9]/) for $cluster->nodes;
cmp_ok(scalar(grep { (through([ 1 .. 3 ], locate => "key$_"))[0] eq '0' } 1 .. 20), '>=', 15,
    'a client that has waited for witnesses knows the primaries');
$cluster->stop(3);
is((through([ 1, 2 ], qw(cert revoke --force), "$pki/n3.crt"))[0], 0, 'its key is revoked while it is away');
$cluster->start(3, files('n3'));
wait_until('n3 to listen', sub { (through([3], qw(status n3)))[0] eq '0' });

ok(eval { wait_until('a refusal', sub { is_refused(1) }, 10) }, 'a client that begins at another node refuses n3');
like((through([1], 'health'))[1], qr/^n3: certificate revoked; give it a new key/m, 'and health says why');

# A client waits only briefly for its other endpoints, and a stalled node counts as absent.
ok(eval { wait_until('a refusal', sub { is_refused(3, 1, 2) }, 10) }, 'so does one that begins at n3');
is((through([ 3, 1, 2 ], qw(put a 1)))[0], 0, 'and it works with the others');

is((through([ 3, 1, 2 ], qw(cert revoke --undo), "$pki/n3.crt"))[0], 0, 'the revocation is undone');
ok(eval { wait_until('n3', sub { (through([ 1, 2 ], qw(status n3)))[0] eq '0' }) }, 'and n3 is used again');

my $single = Cairn::Cluster->new(standalone => 1, start => 0, timeout => '30s', args => [qw(--partitions 16)]);
$single->start(1, files('n1'));
$single->wait_back;
like(($single->cairn(files('root'), qw(cert revoke --force), "$pki/n1.crt"))[2], qr/replace the certificate first/,
    "a single node's own key is not revoked");
done_testing;
