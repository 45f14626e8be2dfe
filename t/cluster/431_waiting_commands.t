#!/usr/bin/perl
# Shows that the commands which wait for moves end: with a node's own certificate, after losing
# their credentials, and for a node that is down.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use POSIX ();
use Cairn::Cluster      qw(wait_until);
use Cairn::HistoryAdmin qw(fails json_of must);
use Cairn::Pki          qw(cert files);

my $pki = Cairn::Pki::directory();
for my $words (['ca'], (map { [ client => $_ ] } qw(root ann bob)), map { [ 'node', $_, '127.0.0.1' ] } qw(shared own)) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}
my $cluster = Cairn::Cluster->new(nodes => 4, start => 0, timeout => '30s', args => [qw(--partitions 4)]);
$cluster->start($_, files($_ == 4 ? 'own' : 'shared')) for $cluster->nodes;
$cluster->wait_back;
@ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = (files('root'))[ 1, 3, 5 ];
wait_until('all certificates', sub { (() = ($cluster->cairn(qw(cert list)))[1] =~ /^member/mg) == 4 }, 60);
must($cluster, qw(user add --admin --no-token), $_) for qw(root ann bob);
must($cluster, qw(user remove anonymous));
must($cluster, qw(topology pause));

sub n4 { return (grep { $_->{name} eq 'n4' } @{ json_of($cluster, 'status')->{members} })[0] }

like(fails($cluster, files('own'), qw(node remove n4)), qr/with its own certificate/, 'a node cannot remove itself');
ok(!n4()->{leaving}, 'and stays');
like(fails($cluster, qw(partition move 4294967297 n1 n2)), qr/no partition 4294967297/, 'a number does not wrap');

for ([ ann => qw(user remove ann) ], [ bob => qw(cert revoke), "$pki/bob.crt" ]) {
    my ($user, @withdrawal) = @$_;
    my $pid = open(my $output, '-|') // die "fork: $!";
    if (!$pid) {
        open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
        exec(qw(timeout), Cairn::Cluster::scaled(120), Cairn::Cluster::bin('cairn'), '--endpoints', $cluster->endpoints,
            files($user), qw(--timeout 30s node drain n4)) or POSIX::_exit(127);
    }
    while (my $line = <$output>) { last if $line =~ /rebalancing is paused/ }
    must($cluster, @withdrawal);
    like(join('', <$output>), qr/cannot wait.*refuse/, "a drain stops waiting after @withdrawal[0, 1]");
    close $output;
    is($? >> 8, 1, 'and fails');
}

$cluster->kill9(4);
must($cluster, qw(node remove --force --no-wait n4));
ok(wait_until('the advice', sub { ($cluster->cairn('health'))[1] =~ /^n4: unreachable; it is being removed/m }),
    'health does not ask to start a dead node that is being removed');
must($cluster, qw(node drain --undo n4));
must($cluster, qw(topology pause --undo));

# A stalled node counts as unreachable, so --force keeps these requests from being refused.
is(($cluster->cairn(qw(node drain --force n4)))[1], "n4 holds nothing\n", 'the drain of a dead node ends');
unlike(must($cluster, qw(partition list)), qr/n4/, 'when no partition counts on it');
must($cluster, qw(node remove --force n4));
is(($cluster->cairn(files('shared'), qw(node remove --force n3)))[1], "n3 has left the cluster\n",
    'a certificate that other nodes use may remove its node');
done_testing;
