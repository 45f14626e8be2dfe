#!/usr/bin/perl
# Shows snapshot schedules and expiring snapshots on the command line: names, thinning, refused
# changes, downtime, rights, a mount, and a full catalog or store. t/sim/391_calendar.t has the faults.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must fails json_of drive);
use Cairn::Mount qw(read_bytes error_of);

sub standalone { return Cairn::Cluster->new(standalone => 1, shims => 1, args => [ qw(--partitions 16), @_ ]) }
my $cluster = standalone();

sub names { my ($pattern) = @_; return grep {/$pattern/} map { $_->{name} } @{ json_of($cluster, qw(snapshot list)) } }
sub schedules { return join ' ', map {"$_->{name}:$_->{every_ms}:$_->{keep}"} @{ json_of($cluster, qw(snapshot schedules)) } }
sub wait_count { my ($pattern, $count) = @_; wait_until("$count of $pattern", sub { names($pattern) == $count }, 60); return names($pattern) }

# Waits until the schedule has taken another snapshot.
sub wait_next {
    my ($pattern) = @_;
    my $last = (names($pattern))[-1] // '';
    wait_until("another of $pattern", sub { ((names($pattern))[-1] // '') gt $last }, 60);
}

sub refused {
    my ($words, $exit, $pattern) = @_;
    my @result = $cluster->cairn(@$words);
    like("$result[0] $result[2]", qr/^$exit .*$pattern/s, "refused: @$words");
}

# Long enough that no slot ends during the test.
my @rare = qw(--every 1500w);

subtest 'bad input' => sub {
    refused([qw(snapshot schedule)], 2, 'say how many');
    refused([qw(snapshot schedule --hourly 0)], 2, 'must be 1 to 1000');
    refused([qw(snapshot schedule --hourly 24 --daily 1001)], 2, 'must be 1 to 1000');
    refused([qw(snapshot schedule --every 1h --keep 2)], 2, 'needs --keep and --name');
    refused([qw(snapshot schedule --name a --keep 2 --every), $_], 2, '') for qw(15 0s 1500ms 6000w);
    refused([qw(snapshot schedule --daily 2 --name), $_], 2, 'cannot name a schedule') for '1a', 'a/b', 'a' x 42;
    refused([qw(snapshot create a --for), $_], 2, '--for') for qw(7 0s soon);
    like(fails($cluster, qw(snapshot unschedule a)), qr/no schedule named a/, 'an unknown schedule');
    is(schedules() . join('', names('')), '', 'nothing was created');
};

subtest 'thinning' => sub {
    must($cluster, qw(put d/f old));
    must($cluster, qw(snapshot schedule --hourly 24 --daily 7 --weekly 4));
    is(schedules(), 'hourly:3600000:24 daily:86400000:7 weekly:604800000:4', 'three schedules');
    wait_until('their first snapshots', sub { 3 == grep { names("^$_-\\d{8}T\\d{4}Z\$") } qw(hourly daily weekly) });
    my ($weekly) = names('^weekly');
    must($cluster, qw(put d/f new));
    is(must($cluster, qw(get d/f --at), $weekly), 'old', 'each takes a snapshot at once');

    refused([qw(snapshot schedule --hourly 2)], '\d+', 'would discard.*--force');
    refused([qw(snapshot schedule d/ --hourly 24)], '\d+', 'exists for the prefix');
    refused([qw(snapshot create hourly-20990101T0000Z)], 2, 'reserved for the schedule hourly');
    must($cluster, qw(snapshot schedule --hourly 48 --daily 7));
    is(schedules(), 'hourly:3600000:48 daily:86400000:7 weekly:604800000:4', 'keeping more needs no force');
    must($cluster, qw(snapshot unschedule hourly daily weekly));
    ok(names("^$weekly"), 'the snapshots outlive their schedule');
    must($cluster, qw(snapshot unschedule hourly daily weekly --snapshots));
    is(names(''), 0, 'and can still be removed together');

    must($cluster, qw(snapshot create brief --for 1s));
    must($cluster, qw(snapshot create long --for 1d));
    must($cluster, qw(snapshot schedule d/ --name s --every 1s --keep 2));
    my ($oldest) = wait_count(qr/^s-\d{8}T\d{6}Z$/, 2);
    wait_next('^s-');
    is(names('^s-'), 2, 'a schedule keeps its number');
    is(names("^$oldest"), 0, 'and removes the oldest');
    wait_count('^brief', 0);
    like(must($cluster, qw(snapshot list)), qr/^long .*\(expires \d{4}-/m, 'only the snapshot whose time is up has expired');
    must($cluster, qw(snapshot schedule d/ --name s --every 1s --keep 1 --force));
    is(names('^s-'), 1, 'a forced change thins at once');
    must($cluster, qw(snapshot unschedule s --snapshots));
};

subtest 'downtime of a single node' => sub {
    must($cluster, qw(snapshot schedule --name w --every 10w --keep 5));
    wait_count('^w-', 1);
    $cluster->stop(1);
    $cluster->clock_offset(1, 35 * 7 * 86400);
    $cluster->start(1);
    $cluster->wait_ready;
    wait_count('^w-', 2);
    must($cluster, qw(snapshot create probe --for 1ms));
    wait_count('^probe', 0);
    is(names('^w-'), 2, 'three missed intervals give one snapshot, at once');
    must($cluster, qw(snapshot unschedule w --snapshots));
};

$cluster = standalone();

SKIP: {
    skip 'needs /dev/fuse and root', 3 unless -e '/dev/fuse' && $> == 0;
    must($cluster, qw(put d/f old));
    must($cluster, qw(snapshot schedule --name m --every 1s --keep 100));
    wait_next('^m-') for 1, 2;
    must($cluster, qw(snapshot unschedule m));
    must($cluster, qw(put d/f new));
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    my ($snap, @taken) = ($mount->root . '/d/.cairn-snap', names('^m-'));
    is(Cairn::Mount::names($snap), "@taken", '.cairn-snap lists the snapshots by date');
    is(read_bytes("$snap/$taken[0]/f"), 'old', 'and shows their files');
    ok(!rmdir("$snap/$taken[0]") && names("^$taken[0]"), 'a subdirectory cannot remove one');
    must($cluster, qw(snapshot unschedule m --snapshots));
}

subtest 'a full catalog' => sub {
    must($cluster, qw(snapshot schedule --keep 1000 --name), "big$_", @rare) for 1 .. 4;
    refused([ qw(snapshot schedule --keep 1000 --name big5), @rare ], '\d+', 'would need 5005 named snapshots');
    must($cluster, qw(snapshot schedule --name s --every 1s --keep 1));
    is_deeply(drive($cluster, qw(many user 100 100)), { created => 4096 - 4 * 1001 - 2, exists => 0, limit => 10 },
        'users get the room that the schedules do not need');
    refused([qw(snapshot create more)], '\d+', 'reserved for its schedules');
    wait_next('^s-') for 1, 2;
    pass('the schedules continue');
    must($cluster, qw(snapshot unschedule big1 big2 big3 big4 s --snapshots));
    is(fails($cluster, qw(snapshot create more)), '', 'their removal frees the room');
};

subtest 'users' => sub {
    my $folder = tempdir(CLEANUP => 1);
    must($cluster, qw(put bob/file linked));
    drive($cluster, qw(link bob/file bob/link));
    must($cluster, qw(user add root --admin --save), "$folder/root");
    local $ENV{CAIRN_TOKEN_FILE} = "$folder/root";
    must($cluster, qw(user remove anonymous));
    must($cluster, qw(user add ann --read ann/ --write ann/ --save), "$folder/ann");
    must($cluster, qw(user add saver --backup --save), "$folder/saver");
    must($cluster, qw(put bob/secret 1));
    must($cluster, qw(snapshot schedule --keep 1 --name), $_, "$_/", @rare) for qw(ann bob);
    my ($scheduled) = wait_count('^ann-', 1);
    my @forbidden = ([qw(snapshot schedule ann/ --daily 9)], [qw(snapshot unschedule ann)], [qw(backups forget x)],
        [ qw(snapshot remove), $scheduled ], [qw(user add eve)], [qw(user grant saver --admin)]);

    $ENV{CAIRN_TOKEN_FILE} = "$folder/ann";
    wait_until('the new user', sub { !fails($cluster, qw(put ann/a 1)) });
    like(schedules(), qr/^ann:\d+:1$/, "a user sees only the schedules of her keys");
    refused($_, 1, 'ERR_DENIED') for @forbidden, [qw(snapshot create hers bob/ --for 1h)];
    is(fails($cluster, qw(snapshot create hers ann/ --for 1h)), '', 'she can create a snapshot that expires');

    $ENV{CAIRN_TOKEN_FILE} = "$folder/saver";
    wait_until('the new user', sub { !fails($cluster, qw(get bob/secret)) });
    refused($_, 1, 'ERR_DENIED') for @forbidden, [qw(put bob/secret 2)], [qw(del bob/secret)], [qw(snapshot create kept)],
        [qw(snapshot remove hers)], [qw(history keep a --for 1h)];
    is(fails($cluster, @$_), '', "a backup user may: @$_[0, 1]")
        for [qw(snapshot create mine --for 1h)], [qw(snapshot remove mine)], [ 'backup', "$folder/backup" ];
    is(join(' ', map { $_->{user} } @{ json_of($cluster, qw(backups list)) }), 'saver', 'and sees its report');
    is_deeply(json_of($cluster, '--token-file', "$folder/ann", qw(backups list)), [], 'which other users do not');

    $ENV{CAIRN_TOKEN_FILE} = "$folder/root";
    is(fails($cluster, 'health'), '', 'such a user is no trouble');
    is(fails($cluster, qw(snapshot remove), $scheduled), '', 'an administrator can remove a scheduled snapshot');
    must($cluster, qw(user revoke saver --backup));
    ok(wait_until('the revocation', sub { fails($cluster, '--token-file', "$folder/saver", qw(get bob/secret)) }),
        'the right can be revoked');

    my $restored = standalone();
    delete $ENV{CAIRN_TOKEN_FILE};
    must($restored, 'restore', "$folder/backup");
    is(must($restored, '--token-file', "$folder/saver", qw(get bob/link)), 'linked', 'the backup has hard links, and the users');
};

subtest 'a full store' => sub {
    $cluster = standalone(qw(--map-bytes 32MiB --flush-bytes 2MiB --overlay-bytes 8MiB --flush-idle-ms 100));
    must($cluster, qw(snapshot schedule --name s --every 1s --keep 2));
    my $count = 0;
    wait_until('the store to be full', sub {
        $count++;
        fails($cluster, 'mput', { input => join '', map { "g/$count/$_\t" . 'x' x 100_000 . "\n" } 1 .. 30 }) =~ /ERR_STORE_FULL/;
    }, 120);
    wait_next('^s-');
    must($cluster, qw(del --prefix g/));
    ok(wait_until('room', sub { !fails($cluster, 'mput', { input => join '', map { "h/$_\t" . 'x' x 100_000 . "\n" } 1 .. 30 }) }, 120),
        'the schedule continues, and so frees what was deleted');
};
done_testing;
