#!/usr/bin/perl
# Shows that rules do not evict each other on a full store, that a rule which has become too short is
# reported, and that `history stop` asks on a terminal.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(must fails json_of counter drive iso_date);

sub health { return ($_[0]->cairn('health'))[1] }

# Replaces a value until the node has trimmed for space once more.
sub fill {
    my ($cluster, $key) = @_;
    my $trims = counter($cluster, 1, 'history_trims_for_space');
    my $count = 0;
    wait_until('trimming for space', sub {
        fails($cluster, 'put', $key, { input => chr(65 + $count++ % 26) x 900_000 }) for 1 .. 4;
        return counter($cluster, 1, 'history_trims_for_space') > $trims;
    });
}

for my $busy (qw(tmp/x tmp/link)) {
    subtest "$busy fills the store" => sub {
        my $cluster = Cairn::Cluster->new(standalone => 1,
            args => [qw(--partitions 16 --map-bytes 32MiB --flush-bytes 2MiB --log-bytes 8MiB --flush-idle-ms 100)]);
        must($cluster, 'history', 'keep', 'config/', '--for', '30d');
        must($cluster, 'history', 'keep', 'tmp/', '--for', '1h');
        must($cluster, 'put', 'config/a', 'v1');
        my $point = iso_date(time);
        must($cluster, 'put', 'config/a', 'v2');
        must($cluster, 'put', 'tmp/file', 'x');
        drive($cluster, 'link', 'tmp/file', 'tmp/link');
        must($cluster, 'log', 'config/', '--since', $point) if $busy eq 'tmp/x';    # spares only its own rule
        fill($cluster, $busy);
        wait_until('bytes to go', sub { counter($cluster, 1, 'history_trimmed_bytes') > 1 << 20 });
        ok(wait_until('room', sub { !fails($cluster, 'put', 'other', 'x' x 100_000) }), 'trimming makes room');
        is(must($cluster, 'get', '--at', $point, 'config/a'), 'v1', 'the other rule keeps its history');
        my $consumer = $busy eq 'tmp/x' ? 'tmp/' : '.cairn-';
        like($cluster->log_text(1), qr/event=history_trimmed_for_space prefix="\Q$consumer\E"/, 'the log names the keys');
        unlike($cluster->log_text(1), qr/event=history_\w+ prefix="config/, 'and not the other rule');
    };
}

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);

subtest 'a short rule' => sub {
    must($cluster, 'history', 'keep', 'aged/', '--for', '1ms');
    must($cluster, 'put', 'aged/k', $_) for 1, 2;
    wait_until('trimming by age', sub { counter($cluster, 1, 'history_bytes') == 0 });
    must($cluster, 'history', 'keep', 'aged/', '--for', '30d');
    must($cluster, 'history', 'keep', 'shared/', '--for', '30d', '--bytes', '200KiB');
    must($cluster, 'put', 'shared/busy', $_ x 100_000) for 'a' .. 'f';
    ok(wait_until('health', sub { health($cluster) =~ /^degraded.*^1 history rule reaches less far back than promised/ms }),
        'a rule that its size has cut is a trouble, and one that was made longer is not');
    like($cluster->log_text(1), qr/event=history_rule_short prefix="shared\/"/, 'the log names it');
    wait_until('the limit', sub { json_of($cluster, 'history', 'list')->[1]{bytes} <= 200 << 10 });
    $cluster->stop(1);
    $cluster->start(1);
    $cluster->wait_ready;
    ok(wait_until('the metric', sub { counter($cluster, 1, 'history_rules_short') == 1 }), 'a restart does not forget it');
    must($cluster, 'history', 'keep', 'shared/', '--for', '30d', '--bytes', '1GiB');
    ok(wait_until('health', sub { health($cluster) =~ /^ok/ }), 'a change of its limits ends the trouble');
};

subtest 'history stop' => sub {
    my $stop = sub {
        my ($answer, $words) = @_;
        my $command = join ' ', bin('cairn'), '--endpoints', $cluster->endpoints, 'history stop', $words;
        return run_command([ 'script', '-qec', $command, '/dev/null' ], input => "$answer\n");
    };
    my $rules = sub { join ' ', map { $_->{prefix} } @{ json_of($cluster, 'history', 'list') } };
    my ($exit, $screen) = $stop->('n', 'shared/');
    like($screen, qr/discards the history of shared\/ \(.*iB, since .*\[y\/N\]/s, 'asks on a terminal');
    isnt($exit, 0, 'fails after no');
    is($rules->(), 'aged/ shared/', 'and keeps the rule');
    $stop->('y', 'shared/');
    is($rules->(), 'aged/', 'removes it after yes');
    $stop->('n', '--yes aged/');
    is($rules->(), '', 'and does not ask with --yes');
};
done_testing;
