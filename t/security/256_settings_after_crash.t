#!/usr/bin/perl
# Shows that a revocation and a raised number of replicas survive a crash of all nodes and a
# recovery, although replicas were still being copied.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Pki     qw(cert files);

my $pki = Cairn::Pki::directory();
for my $words (['ca'], [qw(node node 127.0.0.1)], map { [ client => $_ ] } qw(root alice)) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}

# At these rates the copying takes long. Meanwhile no node can replace its file `topology`.
my $cluster = Cairn::Cluster->new(nodes => 5, start => 0, args => [ files('node'),
    qw(--partitions 16 --reserve-bytes 1MiB --move-bytes-per-second 64KiB --image-bytes-per-second 64KiB) ]);
$cluster->start($_) for $cluster->nodes;
$cluster->wait_back;

sub must {
    my ($exit, $out, $err) = $cluster->cairn(files('root'), qw(--timeout 30s), @_);
    $exit eq '0' or die "cairn @_: exit $exit: $err";
    return $out;
}

sub is_served {
    my ($n, $user) = @_;
    my @command = (bin('cairn'), files($user), '--endpoints', $cluster->address($n));
    return (run_command([ @command, qw(--timeout 2s topology show) ]))[0] eq '0';
}

must('put', "large/$_", '-', { input => 'x' x 500_000 }) for 1 .. 32;
wait_until('n1 to accept the certificate', sub { is_served(1, 'alice') });
must(qw(topology replicas 5 --no-wait --force));
must(qw(cert revoke), "$pki/alice.crt");
for my $n (1, 2) {
    wait_until("n$n to refuse it", sub { !is_served($n, 'alice') && is_served($n, 'root') });
}
$cluster->kill9($_) for $cluster->nodes;

$cluster->start(1);
wait_until('n1 to answer', sub { is_served(1, 'root') });
ok(!is_served(1, 'alice'), 'after a crash, the revoked certificate stays revoked');
$cluster->kill9(1);

my ($exit, $out, $err) =
    run_command([ bin('cairnd'), qw(recover --accept-loss), map { $cluster->folder($_) } 1, 2 ]);
is($exit, 0, 'two nodes are recovered') or diag $err;
like($out, qr/^replicas: 5 /m, 'the report has the new number of replicas');
like($out, qr/^the control group has lost its majority/m, 'and says which settings to check');

$cluster->start($_) for 1, 2;
$cluster->wait_back;
wait_until('n1 to answer', sub { is_served(1, 'root') });
ok(!is_served(1, 'alice'), 'the recovered cluster has the revocation');
like(must('status'), qr/ 5 replicas each$/m, 'and the number of replicas');

# Above, n1 may have stored the revocation in other files too. Here only `topology-heard` has it.
$cluster->kill9($_) for 1, 2;
$cluster = Cairn::Cluster->new(nodes => 1, start => 0, args => [ files('node'), qw(--partitions 8 --reserve-bytes 1MiB) ]);
my ($data, $earlier) = ($cluster->folder(1), $cluster->folder . '/earlier');
$cluster->start(1);
must(qw(put key value));
$cluster->stop(1);
system('cp', '-a', $data, $earlier) == 0 or die "cannot copy $data";
$cluster->start(1);
must(qw(cert revoke), "$pki/alice.crt");
$cluster->stop(1);
rename "$data/topology-heard", "$earlier/topology-heard" or die "rename: $!";
rename $data, "$data.later" and rename $earlier, $data or die "rename: $!";
$cluster->start(1);
wait_until('n1 to answer', sub { is_served(1, 'root') });
ok(!is_served(1, 'alice'), 'a start reads the revocation from topology-heard');
done_testing;
