#!/usr/bin/perl
# Shows for each resource that a user who takes all she can gets an error with her name and the
# limit, that another user and the administrator still get theirs, and that one command names her.
# Also shows that a non-administrator learns nothing about the others. The shares are
# made small with --shares.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use IO::Socket::INET;
use lib 't/lib';
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Mount;
use Cairn::Tenants;

my $shares = 'connections=12,http_connections=6,http_requests=4,watches=20,read_snapshots=3,named_snapshots=5,'
    . 'lease_holders=1,row_locks=7';
my $site    = Cairn::Tenants->new(standalone => 1, shims => 1, args => [ qw(--partitions 16 --shares), $shares ]);
my $cluster = $site->cluster;

# Sends a GET on a connection that stays open. Returns the socket and the status.
sub http_connect {
    my ($user, $path, $agent) = @_;
    my $socket = IO::Socket::INET->new("127.0.0.1:$site->{http}[0]") or die "connect: $!";
    print $socket join "\r\n", "GET $path HTTP/1.1", 'Host: 127.0.0.1', 'User-Agent: ' . ($agent // 'perl'),
        'Authorization: Bearer ' . $site->token($user), '', '';
    return $socket, (split ' ', readline $socket)[1];
}

sub wait_until_free {
    my ($name) = @_;
    wait_until("alice's $name to end", sub { $site->counted('alice', $name) == 0 });
}

subtest '--shares' => sub {
    for ([ 'watches', 'is not NAME=NUMBER' ], [ 'watches=0', 'from 1 to' ], [ 'read_snapshots=993', 'from 1 to 992' ],
        [ 'cats=3', 'the names are: connections .* scan_ms' ]) {
        my ($exit, undef, $err) = run_command([ bin('cairnd'), qw(--standalone --data), $cluster->folder . '/no', '--shares', $_->[0] ]);
        like("$exit $err", qr/^2 .*--shares: .*$_->[1]/, "$_->[0] is refused");
    }
};

subtest 'a slow request' => sub {
    my $line = qr/event=slow_requests .* verb=PUT part=\d+ user="bob" from=127\.0\.0\.1:\d+ program="cairn" key="bob\/slow\\x20\\x22\\x0a"/;
    $cluster->disk_delay(1, 1.1);
    # A line names only the slowest request since the last one.
    wait_until('the line', sub {
        $site->must('bob', 'put', "bob/slow \"\n", 'x');
        eval { wait_until('it', sub { $cluster->log_text(1) =~ $line }, 1) };
    }, 60);
    pass('its log line names user, client and key');
    $cluster->disk_delay(1, 0);
};

subtest 'connections' => sub {
    my $alice = $site->begin('alice', 'handles', 13);
    is($site->counted('alice', 'connections'), 12, 'alice gets her share');
    wait_until('the log', sub { $cluster->log_text(1) =~ /refused: user alice is at the limit of 12 connections per user/ });
    is(($site->as('bob', qw(put bob/x 1)))[0], 0, 'bob connects');

    my ($id) = map { $_->{id} } grep { $_->{program} eq 'tenant' } @{ $site->json(qw(root clients --of alice)) };
    like(($site->as('bob', qw(clients --close), $id))[2], qr/only an administrator.*ERR_DENIED/, 'he may not close hers');
    ok(wait_until('the denial', sub { $cluster->log_text(1) =~ /event=denied .*client_close/ }), 'which is logged');
    is_deeply($site->json(qw(root clients --close), $id), { closed => $id }, 'root may');
    wait_until('it to be gone', sub { !grep { $_->{id} eq $id } @{ $site->json('root', 'clients') } });
    like($cluster->log_text(1), qr/event=audit action=client_close user=root .*result=ok client=$id owner="alice" address=127/, 'which is audited');
    is(($site->as(qw(root clients --close), $id))[0], 3, 'a closed one is not found');
    is(($site->as(qw(root clients --close 17)))[0], 2, 'an id needs its node');
    $site->end($alice);
};

subtest 'watches' => sub {
    my $alice = $site->begin('alice', 'watches', 200);
    wait_until('the refusals', sub { $site->counted('alice', 'refusals') >= 200 - 20 - 32 });
    pass('of 200 watches that start at once, at most 32 exceed the share');
    $site->end($alice);
    wait_until_free('watches');

    $alice = $site->begin('alice', 'watches', 20);
    my $more;
    wait_until('a watch between two polls of the others', sub {
        $more = $site->begin('alice', 'watches', 1);
        $site->end($more);
        $more->{refused};
    });
    like($more->{refusal}, qr/^ERR_SHARE: .*user alice is at the limit of 20 watches per user/, 'one more is refused');
    my $bob = $site->begin('bob', 'watches', 2);
    is($bob->{held}, 2, 'bob gets his');
    wait_until('the listing', sub { my $held = $site->held('watches'); ($held->{alice} // 0) == 20 && ($held->{bob} // 0) == 2 });
    like($site->must('root', 'clients'), qr/\AID .*\nn1:\d+ +alice +127\.0\.0\.1:\d+ +cairn +\d+ +\d+ +0 +0 +0  tenant\n/,
        '`cairn clients` has her connection first');
    is($site->end($_)->{failed}, 0, 'no running watch fails') for $alice, $bob;
};

subtest 'read snapshots' => sub {
    my $alice = $site->begin('alice', 'snapshots', 3);
    is($alice->{held}, 3, 'alice gets her share');
    is_deeply($site->held('read_snapshots', 'cairn'), { alice => 3 }, '`cairn clients` shows them');
    $site->end($alice);
    wait_until('her connection to end', sub { $site->must('root', 'clients') =~ /^n1:\d+ +alice +\(closed\) +- +0 +0 +0 +3 /m });
    pass('also after her program has ended');
    is(($site->as('bob', qw(scan --snapshot bob/)))[0], 0, 'bob gets one');

    # An idle snapshot is replaced after ten seconds, so a slow machine needs another round.
    my $refusal;
    for my $try (
        [ sub { ($site->as('alice', qw(scan --snapshot alice/)))[2] }, 'ERR_SHARE', 'one more is refused' ],
        [ sub { $site->http('alice', '/v1/snapshot/open', qw(--json {})) }, 'ERR_SHARE.* 429', 'also over HTTP' ],
    ) {
        wait_until('a refusal', sub {
            ($refusal = $try->[0]->()) =~ /user alice/ or $site->end($site->begin('alice', 'snapshots', 3)) && 0;
        }, 120);
        like($refusal, qr/^(?=.*user alice is at the limit of 3 read snapshots per user).*$try->[1]/s, $try->[2]);
    }
    my $root = $site->begin('root', 'snapshots', 5);
    is($root->{held}, 5, 'an administrator has no share');
    $site->end($root);
};

subtest 'row locks' => sub {
    my $alice = $site->begin('alice', 'locks', 8);
    is($alice->{held}, 7, 'alice gets her share');
    like($alice->{refusal}, qr/^ERR_SHARE: .*user alice is at the limit of 7 row locks per user/, 'and no more');
    my $bob = $site->begin('bob', 'locks', 2);
    is_deeply($site->held('row_locks'), { alice => 7, bob => 2 }, 'bob gets his, and `cairn clients` shows both');
    $site->end($alice);
    wait_until('her connection to end', sub { !$site->held('row_locks')->{alice} });
    $alice = $site->begin('alice', 'locks', 7);
    is($alice->{held}, 7, 'the locks of a closed connection make room for her new ones');
    $site->end($_) for $alice, $bob;
};

subtest 'HTTP' => sub {
    # The gateway learns her name from the first request that needs it.
    like($site->http('alice', '/v1/status'), qr/ 200$/, 'alice reads the status');
    my $callers = sub { grep { $_->{protocol} eq 'http' && $_->{user} eq 'alice' } @{ $site->json('root', 'clients') } };
    wait_until('her connections to end', sub { !$callers->() });
    my $alice = $site->begin('alice', 'http-watches', 4);
    is($alice->{held}, 4, 'she gets her share of requests');
    like($site->http('alice', '/v1/kv/alice/0'), qr/user alice is at the limit of 4 HTTP requests in progress per user.* 429$/s, 'and no more');
    like($site->http('bob', '/v1/kv/bob/x'), qr/^1 200$/, 'bob is served');
    like($site->http(undef, '/healthz'), qr/ 200$/, 'and so is a probe');
    my @lines = $callers->();
    is_deeply([ map {"$_->{watches} $_->{program}"} @lines ], [ ('1 tenant') x 4 ], '`cairn clients` has each with its watch');
    is(scalar keys %{ { map { $_->{address} => 1 } @lines } }, 4, 'and its own address');
    $site->must(qw(root clients --close), $lines[0]{id});
    wait_until('one to be gone', sub { $callers->() == 3 });
    pass('root closes one');
    $site->end($alice);

    wait_until('her connections to end', sub { !$callers->() });
    my @idle = map { [ http_connect('alice', '/v1/kv/alice/0') ] } 1 .. 7;
    is(join(' ', map { $_->[1] } @idle), '200 200 200 200 200 200 429', 'she gets her share of connections, and no more');
    like(do { local $/; readline $idle[-1][0] }, qr/user alice is at the limit of 6 HTTP connections per user/, 'the last is closed');
    like($site->http('bob', '/v1/kv/bob/x'), qr/^1 200$/, 'bob is still served');
};

subtest 'cache leases' => sub {
    plan skip_all => 'no /dev/fuse here' if !-e '/dev/fuse';
    $site->must('root', 'put', "$_/d/f", 'x') for qw(alice bob);
    my $mount = sub {
        my ($user) = @_;
        return Cairn::Mount->new(source => $cluster->endpoints . "/$user", options => 'credentials=' . $site->token_file($user));
    };
    my @mounts = $mount->('alice');
    wait_until("alice's leases", sub { Cairn::Mount::names($mounts[0]->path('d')); $site->held('leases')->{alice} });
    my $refusals = $site->counted('alice', 'refusals');
    push @mounts, $mount->('alice'), $mount->('bob');
    wait_until("bob's leases, and a refusal", sub {
        Cairn::Mount::names($_->path('d')) for @mounts;
        $site->held('leases')->{bob} && $site->counted('alice', 'refusals') > $refusals;
    });
    is($site->counted('alice', 'lease_holders'), 1, 'only one mount of alice caches, and that of bob too');
    is(Cairn::Mount::read_bytes($_->path('d/f')), 'x', 'each mount works') for @mounts;
    $_->destroy for @mounts;
};

subtest 'what a user sees' => sub {
    my $alice = $site->begin('alice', 'watches', 1);
    wait_until('the metrics', sub { $site->http('root', '/metrics') =~ /^cairn_user_held\{user="alice",resource="watches"\} 1$/m });
    like($site->http('root', '/metrics'), qr/^cairn_user_writes_total\{user="bob"\} [1-9]/m, 'root sees all users in the metrics');
    like($site->http('root', '/v1/status'), qr/^(?=.*"name":"alice").*"name":"bob"/, 'and on the web page');
    for my $seen ($site->http('bob', '/v1/status'), $site->http('bob', '/metrics'),
        map { $site->must('bob', @$_) } [qw(clients)], [qw(status -o json)], [qw(top)]) {
        ok($seen =~ /\bbob\b/ && $seen !~ /\balice\b|\broot\b/, 'bob sees only himself') or diag $seen;
    }
    is_deeply($site->json(qw(bob clients --of alice)), [], 'even if he asks for her');
    $site->end($alice);
};

subtest "a program's name stays text" => sub {
    my ($socket, $status) = http_connect('bob', '/v1/kv/bob/x', "a\tb\xff");
    is($status, 200, 'it is served');
    like($site->must('root', 'clients'), qr/ http .*  a\\tb\\xff$/m, 'the table escapes it');
    is(scalar(grep { $_->{program_b64} } @{ $site->json('root', 'clients') }), 1, 'and JSON encodes it');
};

subtest 'named snapshots' => sub {
    $site->must('alice', qw(snapshot create), "a$_", 'alice/') for 1 .. 5;
    like(($site->as(qw(alice snapshot create a6 alice/)))[2], qr/user alice is at the limit of 5 named snapshots per user.*ERR_SHARE/, 'alice gets her share');
    is(($site->as($_, qw(snapshot create), $_, "$_/"))[0], 0, "$_ creates one") for qw(bob root);
    is(scalar(() = $site->must(qw(root snapshot list)) =~ /^a\d .* alice /mg), 5, '`cairn snapshot list` names her');
    is_deeply($site->json(qw(bob snapshot remove --of alice)), { removed_count => 0 }, 'bob cannot remove hers');
    $site->must(qw(root user remove alice));
    is($site->must(qw(root snapshot remove --of alice)), "removed 5 snapshots of alice\n", 'root removes them together');
    is_deeply([ sort map { $_->{name} } @{ $site->json(qw(root snapshot list)) } ], [qw(bob root)], 'and no others');
    is(($site->as(qw(root snapshot remove), @$_))[0], 2, 'it needs a name or a user') for [], [qw(bob --of bob)];
};

done_testing;
