#!/usr/bin/perl
# Shows how removals and release 0.7.0 go together. Below feature level 19, a cluster with TLS refuses
# to remove a user, and it dates the removal of a node when the level rises. From then on, the
# command line of 0.7.0 records removals too, and cannot erase the record. Its certificates work for
# users that were never removed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Invited;
use Cairn::Pki qw(files);
use Cairn::Upgrade qw(released_build wait_level);

my $old     = released_build() . '/bin/cairn';
my $pki     = Cairn::Pki::directory();
my $site    = Cairn::Invited->new(args => [qw(--replicas 1 --feature-level-max 18)]);
my $cluster = $site->cluster;

sub old {
    my ($exit, undef, $err) = run_command([ $old, '--endpoints', $cluster->address(1), qw(--timeout 30s), files('admin'), @_ ]);
    die "cairn @_: $err" if $exit ne '0';
}
sub get { return $site->as($_[0], qw(--timeout 2s get hr/pay)) }

old(qw(put hr/pay 9));
for my $name (qw(carol dave)) {
    old(qw(cert client), $name, '--dir', $pki);
    old(qw(user add),    $name, qw(--read hr/ --no-token));
}
like($site->as(qw(admin user remove carol)), qr/^[1-9].*level 19.*Finish the upgrade.*--no-token`/s, 'level 18 cannot record a removal');

old(qw(cert node n2 127.0.0.1 --dir), $pki);
rename "$pki/n2.$_", "$pki/spare.$_" or die $! for qw(crt key);
old(qw(cert node n2 127.0.0.1 --dir), $pki);
$cluster->join_node(2, files('n2'), qw(--weight 0));
wait_until('n2 to join', sub { $site->must(qw(cert list)) =~ /^member .* n2$/m });
old(qw(node remove n2));
$cluster->stop($_) for 2, 1;
$cluster->start(1, files('n1'));
wait_level($cluster, 19);
ok(eval { wait_until('the refusal', sub { get('spare') =~ /revoked/ }) }, "a removed node's spare certificate ends at level 19");

like(get($_), qr/^0 9/, "$_ has kept a certificate of 0.7.0") for qw(carol dave);
old(qw(user remove carol));
old(qw(user grant dave --write hr/));
old(qw(user add carol --read hr/ --no-token));
old(qw(user grant carol --write hr/));
like(get('carol'), qr/^1 .*another user of this name/s, 'the command line of 0.7.0 does not revive a certificate');
like(get('dave'), qr/^0 9/, 'and ends no other');
$site->invite('second', qw(--client carol));
like(join(' ', run_command([ $old, '--endpoints', $cluster->address(1), files('second'), qw(get hr/pay) ])), qr/^0 9/, 'it can use a new certificate');

done_testing;
