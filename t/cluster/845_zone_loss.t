#!/usr/bin/perl
# Shows what the loss of two nodes of four does, if it leaves each partition a majority. Without
# zones it costs the control group: health, /readyz and the metrics then say what works and what
# does not. If the two are a zone, the control group survives it. Also shows how paused moves are
# reported.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(wait_until free_ports);

my @zones   = (undef, qw(a b c c));
my @weights = (undef, 100, 100, 1, 1);    # n1 and n2 get a replica of every partition
my ($port)  = free_ports(1);
my $cluster = Cairn::Cluster->new(nodes => 4, start => 0, timeout => '20s', args => [qw(--partitions 16)]);
my $http    = HTTP::Tiny->new(timeout => 20, proxy => undef, http_proxy => undef);

sub start {
    my ($n, @more) = @_;
    return $cluster->start($n, '--weight', $weights[$n], $n == 1 ? ('--http', "127.0.0.1:$port") : (), @more);
}
sub page   { return $http->get("http://127.0.0.1:$port/$_[0]") }
sub metric { return page('metrics')->{content} =~ /^cairn_$_[0] (\S+)$/m ? $1 : 'none' }
sub health { return join ' ', ($cluster->cairn('health'))[0, 1] }
sub backup { return ($cluster->cairn('backup', $cluster->folder . '/saved'))[0] }

# Passes once the code's result matches.
sub becomes {
    my ($code, $pattern, $name) = @_;
    my $last;
    eval { wait_until($name, sub { ($last = $code->()) =~ $pattern }, 60) };
    return like($last, $pattern, $name);
}

sub wait_moved {
    return wait_until('the moves to end', sub {
        my ($exit, $out) = $cluster->cairn(qw(partition list));
        return $exit eq '0' && $out !~ /coming|going/ && 16 <= grep { /n1/ && /n2/ } split /\n/, $out;
    }, 60);
}

start($_) for $cluster->nodes;
$cluster->wait_ready;
wait_moved();
becomes(\&health, qr/\A0 ok.*^note: the cluster can lose any 1 node$/ms, 'health promises the loss of one node');
is(backup(), 0, 'a backup works');

$cluster->kill9($_) for 3, 4;
becomes(sub { metric('control_group_without_majority') }, qr/^1$/, 'a metric shows the lost control group');
becomes(\&health, qr/\A1 degraded.*\nthe control group has no majority: no backups.*bring back n3, n4.*\nn3: .*\nn4: .*\n\z/,
    'health names it, and claims nothing else');
becomes(sub { ($cluster->cairn('status'))[1] }, qr/^n1 .*control group lost/m, 'and so does status');
is(($cluster->cairn(qw(put key value)))[0], 0, 'keys are served');
like(join(' ', ($cluster->cairn(qw(--timeout 2s backup), $cluster->folder . '/saved'))[0, 2]),
    qr/\A5 .*no majority for the control group: no answer from n3, n4/s, 'a backup gives up, and says why');
like(($cluster->cairn(qw(partition list)))[1], qr/^ +0 .*members are unknown/m, 'a plan is not shown as the members');
becomes(sub { page('readyz')->{content} }, qr/\Aok\n.*^warning: the control group/ms, 'so the node is ready');
is(metric($_), 'none', "$_ is omitted") for qw(backup_age_seconds backups_silent snapshot_schedules_late);

$cluster->stop(2);
start(2);
ok(eval { $cluster->wait_back(2); 1 }, 'a restarted node tells its service manager that it is ready');

$cluster->kill9($_) for 1, 2;
start($_, '--zone', $zones[$_]) for $cluster->nodes;
becomes(\&health, qr/\A0 ok.*^note: the cluster can lose any 1 node, or any zone$/ms, 'zones correct the placement');
is_deeply(
    wait_until('a claim', sub { decode_json(($cluster->cairn(qw(health -o json)))[1])->{survives} }),
    { nodes => 1, zone => JSON::PP::true, host => JSON::PP::false, vital_zones => [], vital_hosts => ['127.0.0.1'],
        text => 'the cluster can lose any 1 node, or any zone' },
    'also as JSON');

is(($cluster->cairn(qw(topology pause)))[0], 0, 'moves are paused');
becomes(\&health, qr/\A0 .*^note: moves are paused/ms, 'which is a note while nothing waits');
becomes(sub { metric('moves_paused') }, qr/^1$/, 'and a metric');

$cluster->kill9($_) for 3, 4;
becomes(\&health, qr/\A1 degraded.*\nn3: .*^note: the cluster cannot lose another node$/ms, 'zone c is lost');
is(backup(), 0, 'and backups go on');
becomes(sub { metric('control_group_without_majority') . ' ' . metric('backup_age_seconds') }, qr/^0 \d/, 'with their metrics');

$cluster->join_node(5, qw(--zone c));
becomes(\&health, qr/^moves are paused, and replicas wait to move/m, 'a node joins, and waiting moves are a trouble');
done_testing;
