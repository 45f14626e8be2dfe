#!/usr/bin/perl
# Shows that a crash does not bring back a grant or a user, even while the control group has no
# majority and the node's store has an older list of users. Neither does a recovery.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster      qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(counter must);

my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16 --flush-idle-ms 100)]);
my $folder  = $cluster->folder;
must($cluster, qw(put secret/plan yes));
must($cluster, qw(user add root --admin --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
must($cluster, qw(user add), $_, qw(--read secret/ --save), "$folder/$_") for qw(alice bob carol);
must($cluster, qw(user remove anonymous));

# This list reaches n1's store, and the later ones do not.
$cluster->wait_caught_up(1);
wait_until('a flush', sub { counter($cluster, 1, 'store_overlay_bytes') == 0 });
$cluster->stop(1);
$cluster->start(1, qw(--flush-idle-ms 1h));
$cluster->wait_back;

must($cluster, qw(user revoke alice --read secret/));
must($cluster, qw(user remove bob));
$cluster->wait_caught_up(1);
$cluster->kill9($_) for $cluster->nodes;
$cluster->start(1);

sub read_as {
    my ($exit, $out, $err) = $cluster->cairn('--token-file', "$folder/$_[0]",
        '--timeout', $_[1] // '10s', qw(get --consistency stale secret/plan));
    return $exit ? $out . $err : $out;
}
wait_until('a stale read', sub { read_as('carol') eq 'yes' }, 60);
like(read_as('alice'), qr/ERR_DENIED/,          'the revoked grant stays revoked');
like(read_as('bob'),   qr/ERR_UNAUTHENTICATED/, 'the removed user stays removed');

# The recovered n1 cannot apply its log without n2.
$cluster->kill9(1);
my @recover = (bin('cairnd'), qw(recover --accept-loss), map { $cluster->folder($_) } 1, 2);
is((run_command(\@recover))[0], 0, 'two nodes are recovered');
$cluster->start(1);
$cluster->wait_log(1, qr/event=recovery_applied/);
isnt(read_as('bob', '2s'), 'yes', 'the removed user stays removed after a recovery');
$cluster->start(2);
wait_until('a user to be admitted', sub { read_as('carol') eq 'yes' }, 60);
done_testing;
