#!/usr/bin/perl
# Shows that `cairnd recover` ends the certificates of the lost nodes, as a removal does. A lost node
# still learns of the recovery and exits, and a new invitation for its name works.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Invited;
use Cairn::Pki qw(files);

my $site    = Cairn::Invited->new(args => [qw(--replicas 1)]);
my $cluster = $site->cluster;
my @address = ('--address', '127.0.0.1:' . (free_ports(1))[0]);

sub is_admin   { like($site->as($_[0], qw(user list)), qr/^0 admin/, $_[1]) }
sub is_revoked { like($site->as($_[0], qw(--timeout 1s user list)), qr/^[1-9].*revoked/s, $_[1]) }

sub join_n2 {
    $cluster->join_node(2, files($_[0]), qw(--weight 0));
    $cluster->wait_back(2);
    wait_until('n2 to join', sub { $site->must(qw(cert list)) =~ /^member .* n2$/m });
}

$site->invite($_, 'n2', @address) for qw(used spare);
join_n2('used');
is_admin($_, "$_ is an administrator's credential") for qw(used spare);

$cluster->stop($_) for 1, 2;
is((run_command([ bin('cairnd'), 'recover', $cluster->folder(1), '--accept-loss' ]))[0], 0, 'n1 is recovered alone');
$cluster->start(1, files('n1'));
wait_until('n1', sub { $site->as('admin', 'ls') =~ /^0/ });
is_revoked($_, "$_ ends with the lost node") for qw(used spare);
is_admin('n1', "the survivor's certificate does not");

$cluster->join_node(2, files('used'), qw(--weight 0));
is(eval { $cluster->reap(2, 30) }, 1, 'the lost node exits');
like($cluster->log_text(2), qr/n1 was recovered without this node/, 'because it learns of the recovery');

remove_tree($cluster->folder(2));
$site->invite('next', 'n2', @address);
join_n2('next');
is_admin('next', 'a new invitation works for the successor');
is_revoked($_, "$_ stays revoked") for qw(used spare);

done_testing;
