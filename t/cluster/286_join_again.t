#!/usr/bin/perl
# Shows that a node that died while joining becomes a member when it restarts at a different
# address. The other nodes still look for it at its old address, and it was given the address of
# only one of them.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(free_ports wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
$cluster->wait_settled;

sub join_by_first {
    my ($n) = @_;
    $cluster->{ports}[$n - 1] = (free_ports(1))[0];
    $cluster->{count} = $n;
    local $cluster->{how} = [ '--join', $cluster->address(1) ];
    $cluster->start($n);
}

# Kill the node after the cluster has added it, but before it learns that. The window is about 0.1
# s.
my ($n, $is_caught) = (3, 0);
while (!$is_caught && $n < 8) {
    join_by_first(++$n);
    my $end = time + 30;
    sleep 0.001 while time < $end && $cluster->log_text(1) !~ /event=node_added name=n$n /;
    $cluster->kill9($n);
    $is_caught = $cluster->log_text($n) !~ /event=joined/;
}
ok($is_caught, 'a node dies while it joins');

join_by_first($n);
my %up;
ok(eval {
    wait_until('it to meet all others', sub {
        my ($text) = $cluster->log_text($n) =~ /.*event=joining(.*)/s;
        $up{$_} = 1 for $text =~ /peer=(n[1-3]) up/g;
        return keys %up == 3;
    }, 30);
}, 'it joins at another address, and meets all others') or diag substr $cluster->log_text($n), -3000;
ok(eval {
    wait_until('the new address', sub {
        my ($exit, $out) = $cluster->cairn('node', 'list');
        return $exit eq '0' && index($out, $cluster->address($n)) >= 0;
    }, 30);
}, 'the cluster knows where it is');
is(($cluster->cairn('put', 'a', 'b'))[0], 0, 'and serves');
done_testing;
