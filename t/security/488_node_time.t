#!/usr/bin/perl
# Shows that bob's requests all succeed while alice loads three nodes in each of four ways, that her
# work goes on too, and that `cairn top` or `cairn clients` names her. A single node then shows that
# she gets no more than her shares of time (docs/guides/tenants.md).
#
# With CAIRN_TIMING=1 the loads have their full size, and the test prints bob's median latencies.
# Shares limit what alice gets, not how long bob waits, so these have no bound. That takes about a
# minute. SHARES=writes=16 tries another value of --shares.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Tenants;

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
    ok(wait_until('alice to wait for her turn', sub { $site->run('bob', 'probe', 2); $site->counted('alice', 'waits') > $before }),
        'her excess waits');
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
    is_deeply(wait_until('n1 to list its clients', sub { my $held = $site->held('watches', 'http'); %$held && $held }), { alice => $count }, '`cairn clients` names her');
    is($site->end($alice)->{failed}, 0, 'none of her watches ends');
};

# The shares apply for a second after bob's request. Load and stalls only use up that second, so they
# cannot break the lower bounds below. Without shares, alice is done in a fraction of it.
my $small = Cairn::Tenants->new(standalone => 1, args => [ '--partitions', 16, '--shares', 'writes=2,scan_ms=1' ]);
is($small->run('alice', 'fill', 20000)->{failed}, 0, 'alice fills a single node');

sub log_batches { return $small->json(qw(root status))->{nodes}[0]{counters}{log_batches} }

# Runs the code after a write of bob. Returns the milliseconds since before that write.
sub after_bob {
    my ($code) = @_;
    my $began = time;
    $small->must(qw(bob put bob/active x));
    $code->();
    return int 1000 * (time - $began);
}

# Two writes may begin when the log has made earlier ones durable, and two more every 10 ms.
for (1 .. 3) {
    my $before  = log_batches();
    my $ms      = after_bob(sub { $small->must('alice', 'mput', { input => join '', map {"alice/few/$_\tx\n"} 1 .. 200 }) });
    my $batches = log_batches() - $before;
    cmp_ok($batches + int($ms / 10), '>=', 99, "her 200 writes take 100 turns ($batches log batches, $ms ms)");
}

# In that second she may scan for 4 ms, which is too little for her records.
my $ms = after_bob(sub { $small->must(qw(alice scan alice/ --where), 'n < 0') for 1 .. 3 });
cmp_ok($ms, '>=', 1000, "her scans end only when bob has become idle ($ms ms)");

done_testing;
