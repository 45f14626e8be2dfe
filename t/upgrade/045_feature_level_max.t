#!/usr/bin/perl
# Shows what --feature-level-max does: one node with it holds the cluster's level, whether it
# founded the cluster, joined it or was recovered. The level rises when the last cap is removed.
# After that, a capped node and a released one refuse to run. 046_going_back.t checks the data.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin known_level run_command wait_until);
use Cairn::HistoryAdmin qw(json_of must);
use Cairn::Mount qw(write_bytes);
use Cairn::Upgrade qw(level_of released_build released_level start_refused wait_level);

my $released = released_build() . '/bin/cairnd';
my $level    = released_level();
my @cap      = ('--feature-level-max', $level);
my $known    = known_level();
my @small    = qw(--partitions 16 --reserve-bytes 1MiB);
my $scratch  = tempdir(CLEANUP => 1);

my $too_low = qr/uses feature level $known, but --feature-level-max is $level: .* remove the option/;
my $too_old = qr/uses feature level $known, but this version of Cairn supports only up to $level/;

sub restart {
    my ($cluster, $n, $program, @options) = @_;
    is($cluster->stop($n), 0, "n$n stops") if $cluster->pid($n);
    $cluster->program($n, $program);
    $cluster->start($n, @options);
    $cluster->wait_back;
    $cluster->wait_ready;
}

# Returns the line of `cairn status` about caps, or ''. Only a node that answers reports its cap.
sub remark {
    my ($cluster) = @_;
    my $status = wait_until('all nodes to answer', sub {
        my $text = must($cluster, 'status');
        return $text !~ /^n\d+ +\S+ +unreachable/m && $text;
    });
    return $status =~ /^(.*feature.level.*)$/m ? $1 : '';
}

sub members {
    my $topology = json_of($_[0], qw(topology show));
    return map { $_->{name} => $_ } @{ $topology->{members} };
}

subtest 'values' => sub {
    my @options = (qw(--check-config --standalone --data), "$scratch/none");
    my $check = sub { run_command([ bin('cairnd'), @options, @_ ]) };
    for my $value (0, $level - 1, $known + 1, 140, -1, 14.5, '0.3.0', 'none', '') {
        my ($exit, undef, $err) = $check->("--feature-level-max=$value");
        like("$exit $err",
            qr/^2 .*feature-level-max: '\Q$value\E' is not a number from $level to $known/,
            "'$value' is refused");
    }
    like(($check->("--feature-level-max=$_"))[1], qr/^feature-level-max = $_ /m, "$_ is accepted")
        for $level, $known;
    unlike(($check->())[1], qr/feature-level-max/, 'there is no cap by default');
};

subtest 'a standalone node' => sub {
    my $node = Cairn::Cluster->new(standalone => 1, args => \@small, start => 0);
    write_bytes("$scratch/capped.conf", "feature-level-max = $level\n");
    restart($node, 1, undef, '--config', "$scratch/capped.conf");
    is(level_of($node), $level, 'it is founded at the level of its configuration file');
    like($node->log_text(1),
        qr/event=feature_level_capped level=$level max=$level supported=$known/,
        'which it logs');
    must($node, qw(put key value));
    restart($node, 1, $released);
    is(must($node, qw(get key)), 'value', 'the release reads its data');

    restart($node, 1, undef, '--feature-level-max', $known);
    wait_level($node, $known);
    is(remark($node), '', 'a cap at the level of the build holds nothing');
    $node->stop(1);
    start_refused($node, 1, $too_low, @cap);
    $node->program(1, $released);
    start_refused($node, 1, $too_old);
    restart($node, 1, undef);
    is(must($node, qw(get key)), 'value', 'without the option it starts again');
    $node->destroy;
};

subtest 'a cluster' => sub {
    my $cluster = Cairn::Cluster->new(args => \@small, start => 0);
    $cluster->start($_, $_ == 3 ? @cap : ()) for $cluster->nodes;    # n1 is the founder
    $cluster->wait_back;
    is(level_of($cluster), $level, 'it is founded at the level of its only capped node');
    $cluster->join_node(4, @cap);
    $cluster->wait_back;
    wait_until('n4 to be listed', sub { +{ members($cluster) }->{n4} });
    is(remark($cluster),
        "the feature level is $level, and --feature-level-max limits it: "
            . "to $level on n3, to $level on n4",
        'a capped node joins, and the status names both');

    # The topology that has the new weight would also have had the new level.
    restart($cluster, 3, undef, qw(--weight 2));
    wait_until('the new weight', sub { +{ members($cluster) }->{n3}{weight} == 2 });
    is(level_of($cluster), $level, 'the last cap still holds the level');
    like(remark($cluster), qr/limits it: to $level on n4$/, 'as the status says');

    is($cluster->stop(4), 0, 'n4 stops');
    system('cp', '-a', $cluster->folder(4), $cluster->folder . '/copy') == 0 or die 'cp failed';
    $cluster->join_node(4);
    wait_level($cluster, $known);
    is(remark($cluster), '', 'without a cap the level rises, and the remark is gone');

    for my $case ([ undef, $too_low, @cap ], [ $released, $too_old ]) {
        my ($program, $reason, @options) = @$case;
        $cluster->program(5, $program);
        $cluster->join_node(5, @options);
        is($cluster->reap(5, 60), 1, "a node of level $level cannot join");
        like($cluster->log_text(5), $reason, 'and says why');
    }
    is(join(' ', sort keys %{ { members($cluster) } }), 'n1 n2 n3 n4', 'it is no member');

    is($cluster->stop(4), 0, 'n4 stops');
    rename $cluster->folder(4), $cluster->folder . '/newer' or die "rename: $!";
    rename $cluster->folder . '/copy', $cluster->folder(4) or die "rename: $!";
    $cluster->join_node(4, @cap);
    is($cluster->reap(4, 60), 1, 'a capped node stops when its peers report a higher level');
    like($cluster->log_text(4), $too_low, 'and says why');
    $cluster->destroy;
};

subtest 'cairnd recover' => sub {
    my $cluster = Cairn::Cluster->new(args => \@small, start => 0);
    $cluster->start($_, @cap) for $cluster->nodes;
    $cluster->wait_back;
    must($cluster, qw(put key value));
    $cluster->wait_caught_up(1);
    $cluster->stop($_) for $cluster->nodes;
    my ($exit, undef, $err) =
        run_command([ bin('cairnd'), 'recover', $cluster->folder(1), '--accept-loss' ]);
    is($exit, 0, 'it needs no option') or diag $err;
    restart($cluster, 1, undef, @cap);
    is(level_of($cluster), $level, 'and keeps the level');
    restart($cluster, 1, $released);
    is(must($cluster, qw(get key)), 'value', 'so that the release reads the recovered data');
    restart($cluster, 1, undef);
    wait_level($cluster, $known);
    is(must($cluster, qw(get key)), 'value', 'without the cap, the recovered level rises');
    $cluster->destroy;
};

done_testing;
