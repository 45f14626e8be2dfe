#!/usr/bin/perl
# Shows that a standby which has lost partitions compares all keys after `cairnd recover`. Each of
# its two nodes is recovered alone, so one has the standby's mark and the other has lost it.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Standby qw(must state_of);

my $directory = tempdir(CLEANUP => 1) . '/backup';
my $source    = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $standby   = Cairn::Cluster->new(nodes => 2, args => [qw(--partitions 16 --replicas 1)]);

must($source, 'mput', { input => join '', map {"k/$_\t$_\n"} 1 .. 200 });
my $link = '{"key":"link/%d%s","value":"x","link":"%016d","xattrs":{"user.a":"b"}}' . "\n";
must($source, qw(import -), { input => join '', map { sprintf $link x 2, $_, 'a', $_, $_, 'b', $_ } 1 .. 20 });
must($source, 'put', "large/$_", { input => $_ x (9 << 20) }) for 1 .. 2;
must($source, 'backup', $directory);
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied(1);
$follower->stop('TERM');
$standby->kill9($_) for $standby->nodes;
must($source, qw(put new x));
must($source, 'backup', $directory);
my $wanted = state_of($source);

for my $n ($standby->nodes) {
    my ($exit, undef, $err) = run_command([ bin('cairnd'), 'recover', $standby->folder($n), '--accept-loss' ]);
    $exit eq '0' or die $err;
    $standby->start($n);
    $standby->wait_back($n);
    like(join(' ', $standby->cairn('restore', "$directory.lost", qw(--promote --skip-damaged))),
        qr/^1 .*only part of a backup/s, "n$n is not promoted with holes");
    $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
    $follower->wait_applied(2);
    is_deeply(state_of($standby), $wanted, 'the follower brings back all keys and chunks');
    like(must($standby, 'restore', $directory, '--promote'), qr/^promoted: .* backup 2 of/, 'then it is promoted');
    utime undef, undef, $directory;    # wakes the follower
    is($follower->stop, 0, 'the follower ends');
    is(scalar(() = $follower->output =~ /^applied/mg), 1, 'after a single comparison');
    $standby->kill9($n);
}

done_testing;
