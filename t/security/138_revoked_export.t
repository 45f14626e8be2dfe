#!/usr/bin/perl
# Shows that an export whose certificate is revoked midway names that cause, not a lost majority.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin wait_until);

my $pki = tempdir(CLEANUP => 1);
run_command([bin('cairn'), 'cert', @$_, '--dir', $pki]) for ['ca'], [qw(node node 127.0.0.1)], [qw(client alice)], [qw(client bob)];
my %tls = map { $_ => ['--tls-ca', "$pki/ca.crt", '--tls-cert', "$pki/$_.crt", '--tls-key', "$pki/$_.key"] } qw(node alice bob);
my $secure = Cairn::Cluster->new(standalone => 1, start => 0, args => $tls{node});
$secure->start(1);
wait_until('the node to answer', sub { ($secure->cairn(@{ $tls{alice} }, 'get', 'none'))[0] eq '3' }, 60);
$secure->cairn(@{ $tls{alice} }, 'put', "large/$_", '-', { input => 'x' x (4 << 20) }) for 1 .. 4;
# The export blocks on the full pipe until the rest is read.
open my $export, '-|', 'sh', '-c', 'exec "$@" 2>"$0"', "$pki/errors", bin('cairn'), '--endpoints', $secure->endpoints,
    @{ $tls{bob} }, qw(--timeout 4s export -) or die "export: $!";
read $export, my $first, 1;
is(($secure->cairn(@{ $tls{alice} }, 'cert', 'revoke', "$pki/bob.crt"))[0], 0, 'the certificate is revoked');
wait_until('bob to be refused', sub {
    join(' ', $secure->cairn(@{ $tls{bob} }, qw(--timeout 500ms get none))) =~ /^5 .*(TLS|certificate)/s;
});
1 while read $export, my $rest, 1 << 20;
close $export;
is($? >> 8, 5, 'the export fails');
like((run_command(['cat', "$pki/errors"]))[1], qr/^cairn: all nodes are unreachable or refuse this client; last error: .*(TLS|certificate)/,
    'and names the refusal, not a lost majority');

done_testing;
