#!/usr/bin/perl
# Shows that a first node which loses its data and keeps --standalone does not answer for its
# cluster. It stops when a member calls it, and a client that reaches both clusters refuses them.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Path     qw(remove_tree);
use Cairn::Cluster qw(run_command wait_until bin);

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '30s', args => [qw(--partitions 16)]);
my $other   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
$cluster->cairn(qw(put kept yes));

sub get_from {
    return run_command([ bin('cairn'), '--endpoints', join(',', @_), qw(--timeout 30s get kept) ]);
}

# A client waits only briefly for its other endpoints, and a stalled node counts as absent.
my @both = ($other->address(1), $cluster->address(1));
for my $endpoints ([@both], [ reverse @both ]) {
    my $refusal = qr/endpoints \Q$endpoints->[0]\E and \Q$endpoints->[1]\E are in different clusters/;
    my $is_refused = sub { my @result = get_from(@$endpoints); $result[0] eq '1' && $result[2] =~ $refusal };
    ok(eval { wait_until('a refusal', $is_refused, 10) }, 'a client refuses the endpoints of two clusters');
}
is((get_from($both[1], $both[1] =~ s/127\.0\.0\.1/localhost/r))[1], 'yes', 'but not two names of one node');
$other->stop(1);
is((get_from(reverse @both))[1], 'yes', 'nor a dead endpoint');

$cluster->join_node($_) for 2, 3;
wait_until('three replicas', sub { ($cluster->cairn('health'))[1] =~ /^ok: 3 nodes/ }, 60);
my $noted = sub { join ' ', ($cluster->cairn('health'))[1] =~ /^note: (n\d): still standalone/mg };
is(wait_until('a note', $noted), 'n1', "health notes the first node's configuration");

sub wipe_first {
    remove_tree($cluster->folder(1));
    $cluster->start(1);
    return;
}

$cluster->kill9(1);
wipe_first();
is(eval { $cluster->reap(1) }, 1, 'the wiped node stops');
like($cluster->log_text(1), qr/event=displaced by="n[23]".*another cluster has a member.*--join/s, 'and says why');
is(($cluster->cairn(qw(get kept)))[1], 'yes', 'clients get the value from the others');

$cluster->pause($_) for 2, 3;
$cluster->start(1);
is(eval { $cluster->reap(1) }, 1, 'it does not start again, even if nobody calls');

wipe_first();
wait_until('the empty cluster', sub { (get_from($cluster->address(1)))[0] eq '3' });
my @first = (bin('cairn'), '--endpoints', $cluster->address(1), qw(--timeout 30s));
is((run_command([ @first, qw(put astray yes) ]))[0], 0, 'a client that knows no other node writes there');
$cluster->stop(1);
$cluster->start(1);
$cluster->resume($_) for 2, 3;
is(eval { $cluster->reap(1) }, 1, 'it also stops if the members return only after its second start');

like($cluster->log_text(1), qr/lacks any writes made here: to get them, delete DATA.displaced .* new directory/, 'it reports such writes');
unlink $cluster->folder(1) . '/displaced' or die "displaced: $!";
remove_tree($other->folder(1));
rename $cluster->folder(1), $other->folder(1) or die "rename: $!";
$other->start(1);
$other->wait_ready;
is(($other->cairn(qw(get astray)))[1], 'yes', 'and has them at another address');
done_testing;
