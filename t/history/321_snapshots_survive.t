#!/usr/bin/perl
# Shows that named snapshots are created correctly while the coordinator is killed, and that they
# survive restarts, moves, a repair by replica snapshots and the loss of a minority. After `cairnd
# recover`, a snapshot that the survivor has stays readable, and times that it may have missed fail.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(must fails json_of counter coordinator iso_date);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16', '--election-timeout-ms', '300',
    '--heartbeat-ms', '50', '--flush-idle-ms', '50' ]);

sub fill { my ($value) = @_; must($cluster, 'mput', { input => join '', map { "d/$_\t$value\n" } 1 .. 200 }) }
sub count_at { my ($point, $value) = @_; return scalar(() = must($cluster, 'scan', 'd/', '--at', $point) =~ /\b$value$/mg) }
sub snapshots { return @{ json_of($cluster, 'snapshot', 'list') } }

fill('old');
must($cluster, 'snapshot', 'create', 'first', 'd/');
fill('new');

subtest 'the coordinator dies during creations' => sub {
    my $pid = open my $driver, '-|', bin('../t/named_snapshots'), $cluster->endpoints, 'strict', 'chain', 0 or die $!;
    for (1 .. 2) {
        my $count = snapshots();
        wait_until('more snapshots', sub { snapshots() > $count + 2 });
        my $n = coordinator($cluster);
        $cluster->kill9($n);
        $count = snapshots();
        wait_until('snapshots without it', sub { snapshots() > $count + 2 });
        is(count_at('first', 'old'), 200, "the first is whole without n$n");
        $cluster->start($n);
        $cluster->wait_back($n);
    }
    kill 'TERM', $pid;
    my %result = join('', <$driver>) =~ /(\w+)=(\d+)/g;
    ok(close $driver, 'no creation failed, or met its own snapshot');
    is($result{wrong}, 0, "all $result{snapshots} are strictly ordered with writes");
    is(scalar(snapshots()), $result{snapshots} + 1, 'each is listed once');
    ok(wait_until('the holds', sub { counter($cluster, 1, 'named_snapshots') == $result{snapshots} + 1 }), 'no unfinished one is left');
};

subtest 'a move, a repair and a restart' => sub {
    $cluster->join_node(4);
    $cluster->wait_log(4, qr/event=joined/);
    must($cluster, 'node', 'remove', 'n1');
    $cluster->kill9(1) if $cluster->is_running(1);
    $cluster->{pids}[1] = undef;
    is(count_at('first', 'old'), 200, 'the snapshot has moved');
    $cluster->stop($_) for 2 .. 4;
    remove_tree($cluster->folder(2) . '/store');
    $cluster->start($_) for 2, 3;
    $cluster->join_node(4);
    $cluster->wait_back($_) for 2 .. 4;
    wait_until('n2 to be repaired', sub { counter($cluster, 2, 'history_bytes') == counter($cluster, 3, 'history_bytes') });
    cmp_ok(counter($cluster, 2, 'images_received'), '>', 0, 'n2 was repaired from replica snapshots');
    is(count_at('first', 'old'), 200, 'the snapshot is whole after the restart');
};

subtest 'recovery from one node' => sub {
    must($cluster, 'history', 'keep', 'd/', '--for', '1h');
    my $early = iso_date(time);
    must($cluster, 'snapshot', 'create', 'second', 'd/');
    must($cluster, 'mput', '--ack', 'all', { input => join '', map { "d/$_\tnewer\n" } 1 .. 200 });
    $cluster->wait_caught_up(2);
    $cluster->kill9(2);
    fill('lost');
    my $late = iso_date(time);
    must($cluster, 'snapshot', 'create', 'third', 'd/');
    $cluster->kill9($_) for 3, 4;
    my ($exit, $out, $err) = run_command([ bin('cairnd'), 'recover', $cluster->folder(2), '--accept-loss' ]);
    is($exit, 0, 'n2 is recovered') or diag $out, $err;
    $cluster->start(2);
    $cluster->wait_ready;
    is(count_at('first', 'old'), 200, 'the repaired node has the first snapshot');
    is(count_at('second', 'new'), 200, 'and the second');
    is(count_at($early, 'new'), 200, 'and the history before the loss');
    like(fails($cluster, 'scan', 'd/', '--at', $late), qr/ERR_NO_HISTORY/, 'a time that it has missed fails');
    like(fails($cluster, 'scan', 'd/', '--at', 'third'), qr/no snapshot/, 'a snapshot that it has missed is unknown');
    is(scalar(grep { $_->{incomplete} } snapshots()), 0, 'none of the others is incomplete');
    must($cluster, 'snapshot', 'create', 'fourth', 'd/');
    fill('last');
    is(count_at('fourth', 'newer'), 200, 'new snapshots work');

    is(scalar @{ json_of($cluster, qw(log d/ --limit 1000)) }, 200, 'a log stops at the gap');
    must($cluster, qw(del d/1));
    must($cluster, qw(undo --last d/));
    is(count_at('now', 'last'), 200, 'and so does the search for the last change');
    like(fails($cluster, split), qr/recovery.*ERR_NO_HISTORY/, "refused: $_")
        for "undo d/ --to $early", "undo d/ --to $late", 'undo d/ --to second --by ann', "diff d/ $early", "diff d/ second $late";
    like(fails($cluster, qw(log d/ --since second)), qr/ERR_NO_HISTORY/, 'a log across it is not complete');
    is(scalar @{ json_of($cluster, qw(diff d/ first)) }, 200, 'a diff to a complete snapshot crosses it');
    must($cluster, qw(undo d/ --to first));
    is(count_at('now', 'old'), 200, 'and so does an undo');
};

subtest 'recovery without the catalog and some partitions' => sub {
    $cluster->destroy;
    $cluster = Cairn::Cluster->new(nodes => 6, args => [ '--partitions', '16', '--replicas', '1' ]);
    fill('old');
    must($cluster, 'history', 'keep', 'd/', '--for', '1h');
    must($cluster, 'snapshot', 'create', 'named', 'd/');
    fill('new');
    my ($control) = grep { !$_->{group} } @{ json_of($cluster, 'partition', 'list') };
    my %has_catalog = map { $_->{node} => 1 } @{ $control->{replicas} };
    my ($n) = grep { !$has_catalog{"n$_"} } $cluster->nodes;
    my ($key) = grep { $cluster->primary_of($_) == $n } map {"d/$_"} 1 .. 40;
    ok(json_of($cluster, 'history', 'list')->[0]{since}, 'a rule says how far back it reaches');
    $cluster->stop($n);
    is(json_of($cluster, 'history', 'list')->[0]{since}, undef, 'but not while a partition is missing');
    like(($cluster->cairn($_, 'list'))[2], qr/sizes may be too low/, "$_ list warns of that") for qw(history snapshot);
    $cluster->stop($_) for grep { $_ != $n } $cluster->nodes;
    my ($exit, $out, $err) = run_command([ bin('cairnd'), 'recover', $cluster->folder($n), '--accept-loss' ]);
    is($exit, 0, "n$n is recovered") or diag $out, $err;
    $cluster->start($n);
    $cluster->wait_ready;
    my $snapshot = wait_until('the catalog', sub { (snapshots())[0] });
    like($snapshot->{name}, qr/^recovered-/, 'the snapshot has a new name');
    ok($snapshot->{incomplete}, 'and is marked as incomplete');
    is(must($cluster, 'get', '--at', $snapshot->{name}, $key), 'old', 'its surviving part can be read');
    like(fails($cluster, 'scan', 'd/', '--at', $snapshot->{name}), qr/ERR_NO_HISTORY/, 'but it never looks whole');
    like(fails($cluster, qw(undo d/ --to), $snapshot->{name}), qr/ERR_NO_HISTORY/, 'and an undo to it is refused');
    is(json_of($cluster, 'history', 'list')->[0]{prefix}, 'd/', 'the rule is back');
};
done_testing;
