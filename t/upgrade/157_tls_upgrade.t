#!/usr/bin/perl
# Shows a node-by-node upgrade of a 0.1.0 cluster that uses TLS. n1 has a certificate without
# extensions, and n2 and n3 share one with a subject alternative name. All three remain accepted as
# nodes, but other plain certificates are not.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use lib 't/lib';
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Short qw(must_run);
use Cairn::Upgrade qw(released_build);

my $released = released_build('0.1.0') . '/bin/cairnd';

delete @ENV{ grep { /^CAIRN_TLS_/ } keys %ENV };
my $pki = tempdir('cairn-upgrade-XXXXXX', DIR => '/tmp', CLEANUP => 1);

# A common name stands for a host name, never for an IP address.
package NamedCluster {
    use parent -norequire, 'Cairn::Cluster';
    sub address { my ($self, $n) = @_; return $self->SUPER::address($n) =~ s/^127\.0\.0\.1/localhost/r; }
}

sub must { return must_run([@_]) }
sub files { return ('--tls-ca', "$pki/ca.crt", '--tls-cert', "$pki/$_[0].crt", '--tls-key', "$pki/$_[0].key"); }

must(bin('cairn'), 'cert', @$_, '--dir', $pki) for ['ca'], [qw(node shared localhost)], [qw(client root)];
for my $name (qw(plain other)) {
    must(qw(openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost),
        '-keyout', "$pki/$name.key", '-out', "$pki/request");
    must(qw(openssl x509 -req -days 100 -set_serial 1 -in), "$pki/request", '-CA', "$pki/ca.crt",
        '-CAkey', "$pki/ca.key", '-out', "$pki/$name.crt");
}

my %certificate = (1 => 'plain', 2 => 'shared', 3 => 'shared');
my $cluster = NamedCluster->new(nodes => 3, start => 0, args => [qw(--partitions 16)]);

sub at_n2 {
    my ($name, @args) = @_;
    return run_command([bin('cairn'), '--endpoints', $cluster->address(2), files($name), @args]);
}
sub succeeds { my @args = @_; return wait_until("@args", sub { (at_n2(@args))[0] eq '0' }); }

$cluster->program($_, $released), $cluster->start($_, files($certificate{$_})) for 1 .. 3;
succeeds(qw(root health));
succeeds(qw(root user add root --admin --no-token));
succeeds(qw(root user remove anonymous));
for my $n (2, 3, 1) {
    $cluster->stop($n);
    $cluster->program($n, bin('cairnd'));
    $cluster->start($n, files($certificate{$n}));
    ok(succeeds(qw(root health)), "all nodes are connected after the upgrade of n$n");
}
ok(succeeds(qw(root cert list)), 'the upgrade is complete');
ok(wait_until('n2 to know', sub { (at_n2(qw(other user list)))[2] =~ /ERR_UNAUTHENTICATED/ }),
    "another plain certificate for the members' host is no node's");
is((at_n2(qw(plain user list)))[0], 0, "n1's still is");

done_testing;
