#!/usr/bin/perl
# Shows that a purge reaches watches on every node, that only a snapshot with a name of a hard-linked
# file keeps its value, and that commands name the purged key on which they fail.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must fails json_of drive iso_date);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $folder = tempdir(CLEANUP => 1);

sub cairn { return must($cluster, @_) }

# Returns the output of a watch of w/ up to the first line that matches.
sub watch_until {
    my ($n, $pattern, @words) = @_;
    my $pid = open my $watch, '-|', bin('cairn'), '--endpoints', $cluster->address($n), qw(watch w/ -o jsonl), @words
        or die "cairn watch: $!";
    my $text = '';
    while (my $line = <$watch>) { $text .= $line; last if $line =~ $pattern }
    kill 'TERM', $pid;
    close $watch;
    return $text;
}

subtest 'watches' => sub {
    my ($token) = watch_until(1, qr/"since"/) =~ /"since":"([^"]*)"/;
    cairn(qw(put w/password), $_) for 'hunter2', 'hunter2' x 5000, 'rotated';
    like(watch_until(1, qr/rotated/, '--since', $token), qr/hunter2/, 'a watch replays old values');
    cairn(qw(history purge w/password));
    for my $n ($cluster->nodes) {    # a follower applies the purge a moment later
        ok(wait_until('the purge', sub { watch_until($n, qr/rotated/, '--since', $token) !~ /hunter2/ }), "but not after a purge, on n$n");
    }
    is(scalar(() = watch_until(1, qr/rotated/, '--since', $token) =~ /"w\/password"/g), 3, 'it still reports the changes');
};

subtest 'snapshots' => sub {
    cairn(qw(history keep ann/ --for 1d));
    cairn(qw(put ann/f secret));
    drive($cluster, qw(link ann/f ann/g));
    drive($cluster, qw(link ann/f eve/f));
    cairn(qw(snapshot create), "$_-snap", "$_/") for qw(bob eve);
    my $point = iso_date(time);
    cairn(qw(put ann/f clean));
    is_deeply(json_of($cluster, qw(history purge ann/f))->{snapshots}, ['eve-snap'], 'only one with a name of the file keeps it');
    is(cairn(qw(get --at eve-snap eve/f)), 'secret', 'and stays whole');
    cairn(qw(snapshot remove eve-snap));
    is_deeply([ @{ json_of($cluster, qw(history purge ann/f)) }{qw(purged snapshots)} ], [ 1, [] ], 'one of another prefix does not');
    like(fails($cluster, 'get', '--at', $point, 'ann/f'), qr/ERR_PURGED/, 'so the value is gone');
    like(fails($cluster, @$_, '--at', $point), qr/ann\/f.*ERR_PURGED/, "$_->[0] names the hard link") for [qw(scan ann/)], [qw(export - ann/)];
};

subtest 'a purge finishes when the last snapshot goes' => sub {
    my %secrets = (small => 'hunter2', large => 'hunter2' x 1_300_000);
    my $point;
    my $old = sub { join '', ($cluster->cairn('get', '--at', $point, "late/$_[0]"))[ 1, 2 ] };
    cairn(qw(history keep late/ --for 1d));
    cairn('put', "late/$_", { input => $secrets{$_} }) for keys %secrets;
    cairn(qw(put late/other kept));
    cairn(qw(snapshot create), $_, 'late/') for qw(first second);
    $point = iso_date(time);
    cairn('put', "late/$_", 'rotated') for keys %secrets, 'other';
    is(json_of($cluster, qw(history purge), "late/$_")->{purged}, 0, "the snapshots keep the $_ value") for keys %secrets;
    cairn(qw(snapshot remove first));
    $cluster->stop($_) for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    $cluster->wait_back;
    ok(cairn(qw(get --at second), "late/$_") eq $secrets{$_}, "the $_ one stays whole for the other") for keys %secrets;
    cairn(qw(snapshot remove second));
    for my $name (keys %secrets) {
        ok(eval { wait_until('the sweep', sub { $old->($name) =~ /ERR_PURGED/ }) }, "then the $name one is erased") or last;
    }
    is($old->('other'), 'kept', 'and no other key');
};

subtest 'the key is named' => sub {
    cairn('history', 'keep', '', qw(--for 1d));
    cairn('backup', "$folder/later");
    cairn(qw(put s/password hunter2));
    my $point = iso_date(time);
    cairn(qw(put s/password rotated));
    cairn(qw(history purge s/password));
    like(fails($cluster, '--endpoints', $cluster->address($_), qw(scan s/ --at), $point), qr/purged: s\/password/, "by scan through n$_")
        for $cluster->nodes;
    like(fails($cluster, qw(export - s/ --at), $point), qr/purged: s\/password/, 'by export');
    like(fails($cluster, 'backup', "$folder/$_", '--at', $point), qr/purged: s\/password/, "by a $_ backup") for qw(first later);
};
done_testing;
