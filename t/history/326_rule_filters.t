#!/usr/bin/perl
# Shows a rule's exclusions and its limit on versions: what reads of the past and undo make of them,
# also beside other rules and named snapshots, and after changes of the rule.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::HistoryAdmin qw(must fails json_of iso_date);
use Cairn::Mount;

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $folder = tempdir(CLEANUP => 1);
my $notice = qr/the history of p\/ is kept without \*\.o build\/; such keys are skipped/;

sub cairn { return must($cluster, @_) }
sub put { my ($value, @keys) = @_; cairn('mput', { input => join '', map { "$_\t$value\n" } @keys }); return iso_date(time) }
sub rule { my ($prefix) = @_; return (grep { $_->{prefix} eq $prefix } @{ json_of($cluster, qw(history list)) })[0] }
sub keys_of { return join ' ', sort map { $_->{key} } @{ json_of($cluster, @_) } }
sub said { my ($exit, undef, $err) = $cluster->cairn(@_); return "$exit $err" }
sub is_purged { return fails($cluster, 'get', '--at', @_) =~ /ERR_PURGED/ }

subtest 'bad input' => sub {
    like(fails($cluster, qw(history keep p/ --for 1h --exclude), $_), qr/cannot exclude.*ERR_USAGE/s, "pattern '$_'")
        for '', '[a', '!a', './a';
    like(fails($cluster, qw(history keep p/ --for 1h --versions), $_), qr/from 1 to 100/, "$_ versions") for 0, 101;
    is(rule('p/'), undef, 'creates no rule');
};

subtest 'exclusions' => sub {
    my @keys = qw(p/a.c p/a.o p/build/x p/gone.o);
    cairn(qw(history keep p/ --for 1h --exclude *.o --exclude build/));
    is_deeply(rule('p/')->{exclude}, [qw(*.o build/)], 'are listed');
    my $point = put('one', @keys);
    cairn(qw(snapshot create s p/));
    put('two', @keys, 'p/new.o');
    cairn(qw(del p/gone.o));
    like(fails($cluster, 'get', '--at', $point, 'p/a.o'), qr/ERR_NO_HISTORY/, 'have no past');
    like(fails($cluster, 'log', 'p/a.o'), qr/excludes this key/, 'and no log');
    is(keys_of('scan', '--at', $point, 'p/'), 'p/a.c', 'scan skips them');
    is(keys_of('diff', 'p/', $point), 'p/a.c', 'and so does diff');
    is(keys_of('log', 'p/', '--since', $point), 'p/a.c', 'and log');
    like(said(@$_), qr/^0 .*$notice/s, "$_->[0] says so")
        for [ 'scan', '--at', $point, 'p/' ], [ 'diff', 'p/', $point ], [ 'log', 'p/' ], [ 'export', '-', 'p/', '--at', $point ];
    is(keys_of(qw(scan --at s p/)), "@keys", 'a snapshot has them');
    is(said(qw(scan --at s p/)), '0 ', 'and needs no notice');
    is(keys_of(qw(diff p/ s)), "@keys p/new.o", 'its diff to the present too');
    is(keys_of(qw(diff p/ s), iso_date(time)), 'p/a.c', 'but not that to a date');
    like(said('undo', 'p/', '--to', $point), qr/^0 .*$notice/s, 'undo says so');
    is(cairn(qw(scan p/)), "p/a.c\tone\np/a.o\ttwo\np/build/x\ttwo\np/new.o\ttwo\n", 'and leaves them alone');
    cairn(qw(undo p/ --to s));
    is(cairn(qw(scan p/)), join('', map { "$_\tone\n" } @keys), 'an undo to the snapshot restores them');
    cairn(qw(snapshot remove s));

    cairn(qw(history keep p/build/ --for 1h));
    $point = put('three', @keys);
    my $bytes = rule('p/')->{bytes};
    put('x' x 10_000, 'p/build/x', 'p/a.o') for 1, 2;
    is(rule('p/')->{bytes}, $bytes, 'they cost the rule nothing');
    is(keys_of('scan', '--at', $point, 'p/'), 'p/a.c p/build/x', 'another rule can keep them');
};

subtest 'changing exclusions' => sub {
    cairn(qw(history keep c/ --for 1h));
    my $before = put('x' x 100_000, 'c/k', 'c/log');
    put('two', 'c/k', 'c/log');
    like(fails($cluster, qw(history keep c/ --for 1h --exclude log)), qr/to "1h, without log".*--force/, 'adding one needs --force');
    cairn(qw(history keep c/ --for 1h --exclude log --force));
    ok(wait_until('the space', sub { rule('c/')->{bytes} < 110_000 }), 'and frees the old values');
    my $during = put('three', 'c/k', 'c/log');
    put('four', 'c/log');
    cairn(qw(history keep c/ --for 1h --unexclude log));
    my $after = put('five', 'c/k', 'c/log');
    put('six', 'c/k', 'c/log');
    like(fails($cluster, 'get', '--at', $_, 'c/log'), qr/ERR_NO_HISTORY/, 'removing it brings no past back') for $before, $during;
    is(cairn('get', '--at', $after, 'c/log'), 'five', 'but history begins again');
    like(said('undo', 'c/', '--to', $during), qr/^0 .*until .* the rule for c\/ excluded other keys/s, 'an undo to before then says so');
    is(cairn(qw(scan c/)), "c/k\tthree\nc/log\tsix\n", 'and skips the key');
};

subtest 'a limit on versions' => sub {
    cairn(qw(history keep v/ --for 1h --versions 2));
    put('quiet', 'v/quiet');
    my @points = put('a' x 50_000, 'v/busy');
    cairn(qw(snapshot create first v/));
    push @points, map { put($_ x 50_000, 'v/busy') } 'b' .. 'f';
    put('changed', 'v/quiet');
    ok(wait_until('thinning', sub { is_purged($points[2], 'v/busy') }), 'purges older values');
    ok(is_purged($points[1], 'v/busy'), 'all of them');
    is(cairn('get', '--at', $points[3], 'v/busy'), 'd' x 50_000, 'keeps the newest');
    is(cairn('get', '--at', $points[0], 'v/quiet'), 'quiet', 'of each key');
    is(cairn(qw(get --at first v/busy)), 'a' x 50_000, 'and those of snapshots');
    is(scalar @{ json_of($cluster, qw(log v/busy)) }, 6, 'the log has every change');
    cairn(qw(snapshot remove first));
    ok(wait_until('the space', sub { rule('v/')->{bytes} < 110_000 }), 'the value of a removed snapshot goes too');

    cairn(qw(history keep v/o/ --for 1h));
    @points = map { put($_ x 50_000, 'v/o/k', 'v/probe') } 'a' .. 'e';
    wait_until('thinning', sub { is_purged($points[1], 'v/probe') });
    is(cairn('get', '--at', $points[0], 'v/o/k'), 'a' x 50_000, 'another rule keeps more');
    cairn(qw(history keep v/o/ --for 1ms --force));
    ok(wait_until('thinning', sub { is_purged($points[1], 'v/o/k') }), 'until it is trimmed');
    is(cairn('get', '--at', $points[2], 'v/o/k'), 'c' x 50_000, 'which leaves the newest');
};

subtest 'renames' => sub {
    plan skip_all => 'no /dev/fuse here' if !-e '/dev/fuse';
    cairn(qw(history keep moves/ --for 2h --exclude *.tmp));
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
    my $shell = sub {
        my ($exit, undef, $err) = run_command([ qw(bash -ec), 'cd "$1"; ' . $_[0], 'bash', $mount->root ]);
        $exit eq '0' or die "@_: $err";
    };
    $shell->('mkdir moves; cd moves; printf a >a; printf b >b; printf x >x.tmp');
    my $point = iso_date(time);
    $shell->('cd moves; printf edited >a; mv a a.tmp; printf work >c; mv c c.tmp;
        printf saved >b.tmp; mv b.tmp b; printf y >x.tmp; mkdir d; printf z >d/z.tmp');
    cairn(qw(undo moves/ --to), $point);
    is(cairn(qw(scan moves/)) =~ s/^\S*\/\t\n//mgr =~ s/moves\///gr,
        "a\ta\na.tmp\tedited\nb\tb\nb.tmp\tsaved\nc.tmp\twork\nd/z.tmp\tz\nx.tmp\ty\n",
        'the kept names return, and no excluded key changes');
};

subtest 'a backup, and a restart' => sub {
    cairn('history', 'keep', '', qw(--for 1h --exclude *.o --force));
    my $point = put('seven', 'q.c', 'q.o');
    $cluster->stop($_) for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    put('eight', 'q.c', 'q.o');
    like(said('backup', "$folder/b", '--at', $point), qr/^0 .*\(all keys\) is kept without \*\.o/s, 'the backup says what it lacks');
    cairn('restore', '--merge', "$folder/b", 'q');
    is(cairn(qw(scan q)), "q.c\tseven\nq.o\teight\n", 'and its restore leaves those keys');
};
done_testing;
