#!/usr/bin/perl
# Shows that schedules, expiring snapshots and backup users are refused while a node runs 0.2.0, and
# that the command line of 0.2.0 reads and keeps them after the upgrade.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::HistoryAdmin qw(must fails json_of);
use Cairn::Upgrade qw(released_build);

my $released = released_build('0.2.0') . '/bin';

my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16)], start => 0);
$cluster->program(3, "$released/cairnd");
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
must($cluster, qw(user add root --admin --keep-open --save), "$folder/root");
local $ENV{CAIRN_TOKEN_FILE} = "$folder/root";
wait_until("n$_ to know the user", sub { !fails($cluster, '--endpoints', $cluster->address($_), qw(snapshot list)) }) for 1 .. 3;

my @new = ([qw(snapshot schedule --weekly 4)], [qw(snapshot create brief --for 1h)], [qw(user add saver --backup --no-token)]);
for my $n (1, 3) {
    like(fails($cluster, '--endpoints', $cluster->address($n), @$_), qr/need Cairn 0\.3\.0 on all nodes/, "n$n refuses @$_")
        for @new, [qw(backups forget x)];
}
is(scalar(map { @{ json_of($cluster, @$_) } } [qw(snapshot list)], [qw(snapshot schedules)], [qw(backups list)]), 0,
    'the lists work, and are empty');
must($cluster, qw(put a old));

$cluster->stop(3);
$cluster->program(3, undef);
$cluster->start(3);
$cluster->wait_ready;
for my $words (@new) {
    ok(wait_until('the upgrade', sub { !fails($cluster, @$words) }, 60), "after the upgrade: @$words");
}

sub old_cairn {
    my ($exit, $out, $err) = run_command([ "$released/cairn", '--endpoints', $cluster->endpoints, qw(--timeout 30s), @_ ]);
    return $exit eq '0' ? $out : die "cairn @_: $err";
}
my $weekly = wait_until('the snapshot', sub { (old_cairn(qw(snapshot list)) =~ /^(weekly-\S+)/m)[0] });
old_cairn(qw(put a new));
is(old_cairn(qw(get a --at), $weekly), 'old', '0.2.0 reads a scheduled snapshot');
old_cairn(qw(user grant saver --write own/));
like(must($cluster, qw(user show saver)), qr/^  backup\n  write own\/$/m, 'and keeps the backup right when it edits the users');
done_testing;
