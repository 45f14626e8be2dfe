#!/usr/bin/perl
# Shows that a certificate which the source has revoked is refused by its standby and by a restored
# cluster. A cluster that cannot have a revocation says so, and still gets the keys.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Pki qw(cert files);
use Cairn::Standby qw(must);

my $pki       = Cairn::Pki::directory();
my $directory = tempdir(CLEANUP => 1) . '/backup';
for my $words (['ca'], (map { [ 'node', $_, '127.0.0.1' ] } qw(node reused)), map { [ 'client', $_ ] } qw(root saver thief)) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}

sub with_tls {
    my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [ qw(--partitions 16), files($_[0]) ]);
    $cluster->start(1);
    wait_until('the node', sub { ($cluster->cairn(files('root'), 'ls'))[0] eq '0' });
    return $cluster;
}
sub steal { return join ' ', $_[0]->cairn(files('thief'), qw(--timeout 500ms get key)) }

my ($source, $standby, $restored) = map { with_tls($_) } qw(node node reused);
my @root = files('root');
must($source, @root, qw(user add), @$_) for [qw(root --admin)], [qw(saver --backup)], [ qw(thief --read), '' ];
must($source, @root, qw(put key secret));
must($source, files('saver'), 'backup', $directory);
my $follower = Cairn::Standby->start($standby, @root, 'restore', $directory, '--follow');
$follower->wait_applied(1);
like(steal($standby), qr/^0 secret/, 'a valid certificate reads the standby');

must($source, @root, qw(cert revoke), "$pki/$_.crt") for qw(thief reused);
must($source, files('saver'), 'backup', $directory);
$follower->wait_applied(2);
like(steal($standby), qr/^[1-9].*revoked/s, 'the next layer revokes it there');

my ($exit, undef, $err) = $restored->cairn(@root, 'restore', $directory);
like("$exit $err", qr/^0 .*revocation \w+ was not restored: .*\bn1\b/s, 'a restore does not cut off its own node');
like(steal($restored), qr/^[1-9].*revoked/s, 'but restores the other revocation');

my $plain = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
like(join(' ', $plain->cairn('restore', $directory)), qr/^0 1\n.*does not use TLS/s, 'a cluster without TLS needs none');

done_testing;
