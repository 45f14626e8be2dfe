#!/usr/bin/perl
# Shows that a certificate belongs to the user for whom it was issued, and not to a later user of
# that name: whoever issued it, over the native protocol, HTTP and gRPC, on open connections, and
# after a restart, a restore or a failover. The later user's certificate works at once.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Invited;
use Cairn::Pki qw(files);

my $pki     = Cairn::Pki::directory();
my $scratch = tempdir(CLEANUP => 1);
my $site    = Cairn::Invited->new(http => 1);
my $refusal = qr/another user of this name.*cairn invite --client/s;

sub offline {
    my ($name, $user) = @_;
    Cairn::Invited::issue('client', $user);
    rename "$pki/$user.$_", "$pki/$name.$_" or die $! for qw(crt key);
}

sub by_openssl {
    my ($name, $user) = @_;
    my ($exit, undef, $err) = run_command([ qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes),
        '-subj', "/CN=$user", '-addext', 'basicConstraints=CA:FALSE', '-CA', "$pki/ca.crt", '-CAkey', "$pki/ca.key",
        '-keyout', "$pki/$name.key", '-out', "$pki/$name.crt" ]);
    die $err if $exit ne '0';
}

sub http { return (run_command([ $site->curl($_[0], '-w', ' %{http_code}', $site->url('v1/kv/hr/pay')) ]))[1] }

# Returns the status of a Get of hr/pay.
sub grpc {
    Cairn::Invited::save('get.grpc', pack 'C N/a*', 0, "\x0a\x06hr/pay");
    my (undef, $head) = run_command([ $site->curl($_[0], qw(--http2 -D - -o /dev/null -H), 'content-type: application/grpc',
        '--data-binary', "\@$pki/get.grpc", $site->url('cairn.v1.KV/Get')) ]);
    return $head =~ /^grpc-status: (\d+)/m ? $1 : $head;
}

sub replace_carol { $_[0]->must(qw(user remove carol)); $_[0]->must(qw(user add carol --read hr/ --no-token)) }
sub reads      { my ($at, $name, $test) = @_; like($at->as($name, qw(get hr/pay)), qr/^0 9/, $test) }
sub is_refused { my ($at, $name, $test) = @_; like($at->as($name, qw(get hr/pay)), qr/^1 .*$refusal/s, $test) }

offline('offline1', 'carol');    # before the user exists
by_openssl('foreign1', 'carol');
by_openssl('dave',     'dave');
$site->must(qw(user add), $_, qw(--read hr/ --no-token)) for qw(carol dave erin);
$site->invite('invited1', qw(--client carol));
$site->invite('erin',     qw(--client erin));
$site->must(qw(put hr/pay 9));
my @former = qw(invited1 offline1 foreign1);
reads($site, $_, "$_ works for the first carol") for @former;
is(http('invited1'), '9 200', 'also over HTTP');
$site->must('backup', "$scratch/before");

# The two watchers are stopped while the user is replaced, so they never see that she is missing.
my @watchers = map {
    my $pid = open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', @$_ or die $!;
    { pid => $pid, out => $out };
} [ $site->command(qw(invited1 watch hr/ --initial)) ], [ $site->curl('invited1', '-N', $site->url('v1/watch?prefix=hr/&initial=true')) ];
END { kill 'KILL', map { $_->{pid} } @watchers }
for my $out (map { $_->{out} } @watchers) {
    while (<$out>) { last if m{hr/pay} }
    defined or die 'a watch has ended';
}
kill 'STOP', map { $_->{pid} } @watchers;

replace_carol($site);
my $replaced = time;
$site->invite('invited2', qw(--client carol));
offline('offline2', 'carol');
for my $name (qw(invited2 offline2)) {
    reads($site, $name, "$name works for the second carol at once");
    is(http($name), '9 200', 'over HTTP');
    is(grpc($name), 0,       'and gRPC');
}
for my $name (@former) {
    is_refused($site, $name, "$name is refused, with the reason and the remedy");
    like(http($name), qr/user may have been removed.*cairn invite --client.* 401$/s, 'over HTTP');
    is(grpc($name), 16, 'and gRPC');
}
reads($site, $_, "$_ is not affected") for qw(dave erin);
like($site->as(qw(admin --user carol get hr/pay)), qr/^0 9/, 'an administrator can act as the second carol');

$site->must(qw(put hr/later 1));
kill 'CONT', map { $_->{pid} } @watchers;
alarm 60;
unlike(join('', readline $_->{out}), qr{hr/later}, 'an open watch ends, and shows no later change') for @watchers;
alarm 0;
close $_->{out} for splice @watchers;

like(join(' ', run_command([ bin('cairn'), 'join', '--dir', "$scratch/laptop", "$pki/invited1.invitation" ])),
    qr/^1 .*removed.*cairn invite/s, 'her old invitation cannot be used');

# Such a certificate has only a date, in whole seconds.
wait_until('the next second', sub { time > $replaced + 1 });
by_openssl('foreign2', 'carol');
reads($site, 'foreign2', "another tool's later certificate works");

$site->must(qw(user remove erin));
$site->must('backup', "$scratch/after");

subtest 'a restart' => sub {
    $site->cluster->kill9(1);
    $site->cluster->start(1, files('n1'));
    wait_until('the node', sub { $site->as(qw(dave get hr/pay)) =~ /^0/ });
    is_refused($site, 'invited1', 'the first carol');
    reads($site, 'invited2', 'the second');
};

sub has_record {
    my ($at) = @_;
    is_refused($at, $_, "$_ is refused") for @former;
    reads($at, $_, "$_ works") for qw(invited2 offline2 foreign2);
    $at->must(qw(user add erin --read hr/ --no-token));
    is_refused($at, 'erin', 'a name that was free in the backup does not revive its certificate');
}

subtest 'a restore with the users' => sub {
    my $restored = Cairn::Invited->new;
    $restored->must('restore', "$scratch/after", '--users');
    has_record($restored);
};

subtest 'a restore without them' => sub {
    my $restored = Cairn::Invited->new;
    $restored->must('restore', "$scratch/after");
    $restored->must(qw(user add carol --read hr/ --no-token));
    has_record($restored);
};

subtest 'a promoted standby' => sub {
    my $standby = Cairn::Invited->new;
    my $pid = open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', $standby->command('admin', 'restore', "$scratch/after", '--follow') or die $!;
    push @watchers, { pid => $pid };
    wait_until('the standby', sub { $standby->as(qw(admin get hr/pay)) =~ /^0/ });
    kill 'TERM', $pid;
    close $out;
    @watchers = ();
    $standby->must('restore', "$scratch/after", '--promote');
    has_record($standby);
};

subtest "a standby that copies the source's users" => sub {
    local $ENV{XDG_STATE_HOME} = $scratch;
    my $standby = Cairn::Invited->new;
    $standby->must(qw(user remove admin --yes));
    my $back_up = sub { $site->must('backup', "$scratch/live") };
    $site->must(qw(user add fay --read hr/ --no-token));
    $site->invite('fay1', qw(--client fay));
    $back_up->();
    my $pid = open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', $standby->command('n1', 'restore', "$scratch/live", '--follow') or die $!;
    push @watchers, { pid => $pid };
    wait_until('the standby', sub { $standby->as(qw(fay1 get hr/pay)) =~ /^0/ });
    is_refused($standby, 'invited1', 'refuses the first carol');

    $site->must(qw(user remove fay));
    $back_up->();
    wait_until('the removal', sub { $standby->as(qw(n1 user list)) =~ /\A0 (?!.*^fay)/ms });
    $site->must(qw(user add fay --read hr/ --no-token));
    $site->invite('fay2', qw(--client fay));
    $back_up->();
    ok(eval { wait_until('the second fay', sub { $standby->as(qw(fay2 get hr/pay)) =~ /^0/ }) }, 'accepts a successor');
    is_refused($standby, 'fay1', 'but not her predecessor');
    kill 'TERM', $pid;
    close $out;
    @watchers = ();
    $site->must(qw(user remove fay));
};

subtest 'a restore of an older backup' => sub {
    $site->must('restore', "$scratch/before", qw(--merge --users));
    is_refused($site, 'erin', 'brings a removed user back, but not her certificate');
};

subtest 'further users of the name' => sub {
    replace_carol($site);
    is_refused($site, $_, "$_ is refused") for qw(invited1 invited2 offline2 foreign2);
    $site->must(qw(user remove admin carol dave erin --yes));
    $site->must(qw(user add root --admin --no-token));
    like($site->as(qw(n1 user add dave --read hr/ --no-token)), qr/^0/, 'the cluster is closed again');
    is_refused($site, 'dave', 'the record outlasts a list without users');
};

done_testing;
