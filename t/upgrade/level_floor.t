#!/usr/bin/perl
# Shows that nodes and clients below the floor of the feature level are refused with the remedy, and
# that a mistaken rolling upgrade harms nothing. The previous release, held one level below its own,
# stands for an older one: it announces that level and stores it. 120_bad_input.t has an old client.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin known_level run_command);
use Cairn::Json qw(decode_json);
use Cairn::Upgrade qw(latest_release level_of released_build released_level store_format wait_level);

my $released = released_build();
my $floor    = released_level();
my $release  = latest_release();
my @below    = ('--feature-level-max', $floor - 1);
my $cluster  = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16 --reserve-bytes 1MiB)]);

sub start_old {
    my ($n) = @_;
    $cluster->program($n, "$released/bin/cairnd");
    $cluster->start($n, @below);
}

sub start_new {
    my ($n) = @_;
    $cluster->program($n, bin('cairnd'));
    $cluster->start($n);
}

# Runs a command against one node. Returns its exit code, output and errors as one text.
sub ask {
    my ($program, $n, @args) = @_;
    return join ' ', run_command([ $program, '--endpoints', $cluster->address($n), @args ]);
}

sub ask_old { my ($n, @args) = @_; return ask("$released/bin/cairn", $n, qw(--timeout 30s), @args) }

sub old_members {
    my ($json) = ask_old(2, qw(topology show -o json)) =~ /^0 (.*)/s;
    return join ' ', map { $_->{name} } @{ decode_json($json)->{members} };
}

start_old($_) for $cluster->nodes;
$cluster->wait_back;
like(ask_old(2, qw(put before 1)), qr/^0 /, 'the old cluster stores a key');

subtest 'a new client and a new node beside an old cluster' => sub {
    like(ask(bin('cairn'), 2, qw(put refused 1)),
        qr/^[1-9].*the cluster is older than Cairn $release.*stop all its nodes at once/s,
        'the client refuses the cluster');
    like(ask_old(2, qw(get refused)), qr/ERR_NOT_FOUND/, 'and has stored nothing');

    $cluster->program(4, bin('cairnd'));
    $cluster->join_node(4);
    is($cluster->reap(4, 60), 1, 'a new node does not join');
    like($cluster->log_text(4), qr/n\d is older than Cairn $release.*: stop all such nodes/,
        'and says why');
    like(ask_old(2, qw(put after_join 1)), qr/^0 /, 'the cluster still serves');
    is(old_members(), 'n1 n2 n3', 'and has the same members');
    $cluster->{count} = 3;
};

subtest 'one node is upgraded by mistake, and goes back' => sub {
    is($cluster->stop(1), 0, 'n1 stops');
    my $format = store_format($cluster->folder(1));
    start_new(1);
    ok($cluster->wait_log(1, qr/peer=$_ refused: $_ is older than Cairn $release.*: stop all/),
        "it refuses $_, and names the remedy") for qw(n2 n3);
    like(ask($_, 1, qw(--timeout 1s get before)),
        qr/^[1-9].*the data is from a release before $release, and opens when a majority/s,
        'it serves no client, and says why') for bin('cairn'), "$released/bin/cairn";
    like(ask_old(2, qw(put during 2)), qr/^0 /, 'the others continue');
    ok($cluster->is_running($_), "n$_ still runs") for 2, 3;

    is($cluster->stop(1), 0, 'n1 stops again');
    is(store_format($cluster->folder(1)), $format, 'its store has the same format');
    like(join(' ', run_command([ bin('cairnd'), 'recover', $cluster->folder(1) ])),
        qr/^0 .*Nothing was changed/s, 'a dry run of a recovery reads its data');
    start_old(1);
    $cluster->wait_back(1);
    $cluster->kill9(2);
    is(ask_old(1, qw(get during)), '0 2 ', 'with its old program, it is part of the majority');
    start_old(2);
    $cluster->wait_back(2);
};

subtest 'the previous release, which a missing member holds below the floor' => sub {
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start(2);
    start_new(1);
    ok($cluster->wait_log(1, qr/n2 runs another release, and the cluster is still at feature level/),
        'a new node refuses it');
    is($cluster->stop(1), 0, 'n1 stops');
    $cluster->kill9(2);
    start_old($_) for $cluster->nodes;
    $cluster->wait_back;
    is(ask_old(1, qw(get during)), '0 2 ', 'and can still go back');
};

subtest 'a majority is upgraded while an old node runs' => sub {
    for my $n (1, 2) {
        $cluster->kill9($n);
        start_new($n);
    }
    is($cluster->reap(3, 60), 1, 'the old node exits once the floor is stored');
    like($cluster->log_text(3), qr/the cluster uses feature level $floor/, 'and says why');
    $cluster->wait_ready;
    is(level_of($cluster), $floor, 'two of three nodes have stored the floor');
    is(join(' ', map { ($cluster->cairn('get', $_))[1] } qw(before during)), '1 2', 'no key is lost');
    like(ask_old(1, qw(put after 3)), qr/^0 /, 'a client of the previous release is served');

    $cluster->program(4, "$released/bin/cairnd");
    system('rm', '-r', $cluster->folder(4)) == 0 or die 'cannot remove the directory of n4';
    $cluster->join_node(4, @below);
    is($cluster->reap(4, 60), 1, 'an old node cannot join');
    $cluster->{count} = 3;

    start_new(3);
    wait_level($cluster, known_level());
    $cluster->kill9(1);
    $cluster->wait_ready;
    is(($cluster->cairn(qw(get after)))[1], '3', 'the last node returns, and is part of the majority');
};

done_testing;
