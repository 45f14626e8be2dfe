#!/usr/bin/perl
# Shows that removing a node ends all certificates that were issued for it, and not only the one that
# it used last. They are no administrator's and no node's, also after another node has taken the name
# and in a restored cluster. An invitation from during the removal is the successor's.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Invited;
use Cairn::Pki qw(files);

my $pki     = Cairn::Pki::directory();
my $scratch = tempdir(CLEANUP => 1);
my $site    = Cairn::Invited->new(args => [qw(--replicas 1)]);
my $cluster = $site->cluster;
my @address = ('--address', '127.0.0.1:' . (free_ports(1))[0]);

sub is_admin   { my ($at, $name, $test) = @_; like($at->as($name, qw(user list)), qr/^0 admin/, $test) }
sub is_revoked { my ($at, $name, $test) = @_; like($at->as($name, qw(--timeout 1s user list)), qr/^[1-9].*revoked/s, $test) }
sub is_member  { return $site->must(qw(cert list)) =~ /^member .* $_[0]$/m }

sub start_n2 {
    $cluster->stop(2) if $cluster->pid(2);
    remove_tree($cluster->folder(2));
    $cluster->join_node(2, files($_[0]), qw(--weight 0));
}

sub join_n2 { start_n2(@_); $cluster->wait_back(2); wait_until('n2 to join', sub { is_member('n2') }) }

$site->invite($_, 'n2', @address) for qw(used spare);
$site->invite('n3', 'n3', @address);
Cairn::Invited::issue(qw(node n2 127.0.0.1));
$site->must(qw(user add n2 --read hr/ --no-token));
$site->invite('client', qw(--client n2));
join_n2('used');
is_admin($site, $_, "$_ is an administrator's credential") for qw(used spare n2);

$site->must(qw(node remove n2));
is_revoked($site, $_, "$_ ends with the node") for qw(used spare n2);
is_admin($site, 'n3', "another name's invitation does not");
like($site->as(qw(client user show)), qr/^0 n2/, 'nor the certificate of a user of that name');
like(join(' ', run_command([ bin('cairn'), 'join', '--dir', "$scratch/n2", "$pki/spare.invitation", qw(--timeout 1s) ])),
    qr/^[1-9].*its node was removed/s, '`join` says why');
start_n2('spare');
ok($cluster->wait_log(1, qr/the certificate of n2 is revoked/), 'a node cannot join with it');

$site->invite($_, 'n2', @address) for qw(second second_spare);
join_n2('second');
is_admin($site, $_, "$_ works for the successor") for qw(second second_spare);
is_revoked($site, $_, "$_ stays revoked") for qw(used spare n2);

$site->must('backup', "$scratch/backup");
my $restored = Cairn::Invited->new;
$restored->must('restore', "$scratch/backup");
is_revoked($restored, 'spare', 'also in a restored cluster');
is_admin($restored, 'second', 'which accepts the later one');

$cluster->kill9(2);
$site->must(qw(node remove n2 --no-wait));
$site->invite('third', 'n2', @address);
join_n2('third');
wait_until('the lost node to leave', sub { $site->must(qw(cert list)) =~ /(^removed .*\n){2}/m });
is_revoked($site, $_, "$_ ends with a lost node") for qw(second second_spare);
is_admin($site, 'third', 'an invitation from right after the request does not');

my $stays = qr/certificates from before that removal stay invalid/;
like($site->must(qw(cert revoke --undo), "$pki/used.crt"), qr/no longer revoked.*$stays/, 'an undo names a later removal');
is_revoked($site, 'used', 'which still covers the certificate');
like(join(' ', $cluster->cairn(files('third'), qw(cert revoke --undo), "$pki/spare.crt")), qr/^2 .*$stays/s,
    'so does the refusal for a certificate that has no entry');

done_testing;
