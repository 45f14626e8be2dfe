#!/usr/bin/perl
# Shows that a user who is not an administrator can move large values between partitions in a staged
# transaction, but cannot copy a reference, take one without the right, or exceed a quota that way.
# t/lib/staged_moves.c has the cases.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '60s', args => [qw(--partitions 16)]);
my ($root, $ann) = map { $cluster->folder . "/$_.token" } qw(root ann);
sub admin { return $cluster->cairn('--token-file', $root, @_) }

my $large = 'x' x (9 << 20);
$cluster->cairn('put', 'shared/large', { input => $large });
$cluster->cairn(qw(put full/small), 'x' x 5000);
$cluster->cairn(qw(quota set full/ --bytes 1KiB));
$cluster->cairn(qw(user add root --admin --keep-open --save), $root);
admin(qw(user add ann --read shared/ --read own/ --write own/ --write full/ --save), $ann);
my $puts = join '', map {"put full/$_ x\n"} 1 .. 50;
my $tries = 0;
wait_until('the quota to refuse writes', sub {
    (admin('txn', { input => $puts =~ s{full/}{'full/' . $tries++ . '-'}ger }))[2] =~ /ERR_QUOTA/;
});

my $program = ($ENV{BUILD} // 'build') . '/t/staged_moves';
my ($exit, $out, $err) = run_command([ $program, $cluster->endpoints, $ann ], timeout => 120);
is($exit, 0, 'only complete moves commit') or diag $out, $err;
ok((admin(qw(get shared/large)))[1] eq $large, 'the value that the user may only read is intact');

done_testing;
