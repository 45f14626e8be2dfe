#!/usr/bin/perl
# Shows that bob's requests all succeed while alice loads three nodes in each of four ways, that her
# work goes on too, and that `cairn top` or `cairn clients` names her.
#
# With CAIRN_TIMING=1 the loads have their full size, and bob's medians must stay within three times
# the idle ones. That takes about a minute. SHARES=writes=16 tries another value of --shares.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Tenants;
use Cairn::Timing qw(timing_ok);

my $is_full = $ENV{CAIRN_TIMING};
my $site    = Cairn::Tenants->new(nodes => 3, args => [ '--partitions', $is_full ? 128 : 16, $ENV{SHARES} ? ('--shares', $ENV{SHARES}) : () ]);
my $samples = $is_full ? 400 : 15;
$site->cluster->wait_settled if $is_full;

# Administration makes nobody active, also if a node forwards it to the control group's primary.
$site->must(qw(root user list --endpoints), $_) for split /,/, $site->cluster->endpoints;
is($site->run('alice', 'fill', $is_full ? 20000 : 3000)->{failed}, 0, 'alice writes her records');
is($site->counted('alice', 'waits'), 0, 'none of which waits, while she is alone');

my $scan_us = $site->counted('alice', 'scan_us');
is($site->json(qw(alice du -d 0))->[0]{keys}, $is_full ? 20000 : 3000, 'she measures them');
cmp_ok($site->counted('alice', 'scan_us'), '>', $scan_us, 'which counts as her scan time');

my $idle = $site->run('bob', 'probe', $samples);
note "idle: put $idle->{put_us} us, get $idle->{get_us} us";

sub probe_beside {
    my ($load) = @_;
    my $bob = $site->run('bob', 'probe', $samples);
    is($bob->{failed}, 0, "bob's requests all succeed");
    diag "beside $load: put $bob->{put_us} us (idle $idle->{put_us}), get $bob->{get_us} us (idle $idle->{get_us})" if $is_full;
    timing_ok($bob->{$_}, '<=', 3 * $idle->{$_}, "his median $_ is within three times the idle one") for qw(put_us get_us);
}

# Whether `cairn top` has alice first, with a figure in this column.
sub top_names_alice {
    my ($column) = @_;
    my ($head, $first) = $site->must('root', 'top') =~ /^(USER .*)\n(.*)/m or return 0;
    my %line;
    @line{ split ' ', $head =~ s/SCAN ms/SCAN/r } = split ' ', $first;
    return $line{USER} eq 'alice' && $line{$column} > 0;
}

sub wait_for_waits {
    my ($before) = @_;
    wait_until('alice to wait for her turn', sub { $site->run('bob', 'probe', 2); $site->counted('alice', 'waits') > $before });
    pass('her excess waits');
}

subtest 'a pipelined loader' => sub {
    my $alice = $site->begin('alice', 'load', 1000);
    probe_beside('a loader');
    wait_for_waits(0);
    ok(wait_until('cairn top', sub { top_names_alice('WRITES/s') }), '`cairn top` names her');
    my $end = $site->end($alice);
    is($end->{failed}, 0, "her $end->{done} writes all succeed");
};

subtest '16 filtered scans' => sub {
    my $waits = $site->counted('alice', 'waits');
    my $alice = $site->begin('alice', 'scans', 16);
    probe_beside('16 scans');
    wait_for_waits($waits);
    ok(wait_until('cairn top', sub { top_names_alice('SCAN') }), '`cairn top` names her');
    is($site->end($alice)->{failed}, 0, 'none of her scans fails');
};

subtest '5,000 idle key watches' => sub {
    my $alice = $site->begin('alice', 'watches', 5000);
    is($alice->{held}, 5000, 'all start');
    probe_beside('5,000 key watches');
    ok(wait_until('cairn clients', sub { ($site->held('watches')->{alice} // 0) > 4096 }), '`cairn clients` names her');
    is($site->end($alice)->{failed}, 0, 'none of her watches fails');
};

subtest 'prefix watches over HTTP' => sub {
    my $count = $is_full ? 10000 : 300;
    my $alice = $site->begin('alice', 'http-watches', $count);
    is($alice->{held}, $count, "$count start");
    probe_beside("$count HTTP watches");
    like($site->http('bob', '/v1/kv/bob/http', qw(-X PUT -d x)), qr/ 20[014]$/, 'bob writes over HTTP');
    like($site->http(undef, '/healthz'), qr/ 200$/, 'the probe is answered');
    is_deeply($site->held('watches', 'http'), { alice => $count }, '`cairn clients` names her');
    is($site->end($alice)->{failed}, 0, 'none of her watches ends');
};

done_testing;
