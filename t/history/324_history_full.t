#!/usr/bin/perl
# Shows that a full store or a full disk trims history first and never a named snapshot, and that
# deletes and the administration of snapshots go on. The disk is a tmpfs.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must fails json_of counter total);

sub rule { my ($cluster, $prefix) = @_; return (grep { $_->{prefix} eq $prefix } @{ json_of($cluster, 'history', 'list') })[0] }
sub lines { my ($prefix, $count, $value) = @_; return { input => join '', map { "$prefix$_\t$value\n" } 1 .. $count } }

subtest 'a full store' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16', '--map-bytes', '32MiB',
        '--flush-bytes', '2MiB', '--overlay-bytes', '8MiB', '--log-bytes', '16MiB', '--flush-idle-ms', '100' ]);
    my $put = sub { my $input = lines(@_); wait_until('room', sub { !fails($cluster, 'mput', $input) }) };
    must($cluster, 'history', 'keep', 'f/', '--for', '1h');
    $put->('f/', 30, 'a' x 100_000);
    must($cluster, 'snapshot', 'create', 'kept', 'f/');
    $put->('f/', 30, $_ x 100_000) for 'b' .. 'p';
    cmp_ok(total($cluster, 'history_trims_for_space'), '>', 0, 'writing more than fits trims history');
    like(join('', map { $cluster->log_text($_) } $cluster->nodes), qr/event=history_trimmed_for_space/, 'the log says so');
    ok(wait_until('health', sub { ($cluster->cairn('health'))[1] =~ /trimmed history for space/ }), 'and so does cairn health');
    cmp_ok(rule($cluster, 'f/')->{bytes}, '>', 3 << 20, 'but not all of it');
    is(must($cluster, 'get', '--at', 'kept', 'f/1'), 'a' x 100_000, 'and no snapshot');

    must($cluster, 'history', 'stop', 'f/');
    my $count = 0;
    wait_until('the store to be full', sub { fails($cluster, 'mput', lines('g/' . $count++ . '/', 30, 'x' x 100_000)) =~ /ERR_STORE_FULL/
        && counter($cluster, 1, 'history_bytes') < 4 << 20 });
    is(fails($cluster, 'snapshot', 'create', 'full', 'g/'), '', 'a full store can take a snapshot');
    is(fails($cluster, 'del', '--prefix', 'g/'), '', 'and deletes');
    is(fails($cluster, 'snapshot', 'remove', 'full'), '', 'and the removal of the snapshot');
    ok($put->('f/', 30, 'z' x 100_000), 'which makes room');
};

subtest 'an undo that does not fit' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16 --map-bytes 48MiB --flush-idle-ms 100)]);
    must($cluster, 'history', 'keep', 'f/', '--for', '1h');
    # A flush needs room for its pages beside those that it replaces. If all 24 MB became history in one
    # flush, this small store would be full, and would trim them before the undo.
    my $flushed = sub { must($cluster, @_); wait_until('a flush', sub { !counter($cluster, 1, 'store_overlay_bytes') }) };
    $flushed->('mput', lines("f/$_/", 30, 'a' x 100_000)) for 1 .. 8;
    my $point = json_of($cluster, 'log', 'f/', '--limit', 1)->[0]{transaction};
    $flushed->('del', '--prefix', "f/$_/") for 1 .. 8;
    is(counter($cluster, 1, 'history_trims_for_space'), 0, 'the history of the deleted keys fits');
    like(fails($cluster, 'undo', 'f/', '--to', $point), qr/export --at.*ERR_STORE_FULL/s, 'fails');
    ok(wait_until('room', sub { !fails($cluster, 'put', 'other', 'x' x 100_000) }, 30),
        'its staged writes do not keep the store full for their minute');
    wait_until('the older history to be trimmed', sub { counter($cluster, 1, 'history_trimmed_bytes') > 0 });
    wait_until('its report', sub { counter($cluster, 1, 'history_trimmed_early') });
    $cluster->kill9(1);
    $cluster->start(1, '--map-bytes', '256MiB');
    $cluster->wait_ready;
    like(must($cluster, 'undo', 'f/', '--to', $point), qr/changed 240 keys/, 'and succeeds once there is room');
};

SKIP: {
    my $disk = tempdir('cairn-disk-XXXXXX', DIR => '/tmp');
    my $is_mounted = system("mount -t tmpfs -o size=220m tmpfs $disk 2>/dev/null") == 0;
    my $cluster = $is_mounted && Cairn::Cluster->new(standalone => 1, folder => $disk, start => 0,
        args => [ '--partitions', '16', '--flush-idle-ms', '100', '--flush-bytes', '16MiB', '--reserve-bytes', '16MiB' ]);
    eval {
        $cluster->start(1);
        $cluster->wait_ready;
        must($cluster, 'history', 'keep', 'f/', '--for', '1h');
        for my $value ('a' .. 'z') {
            my $input = lines('f/', 3, $value x 1_000_000);
            wait_until('room', sub { !fails($cluster, 'mput', $input) }, 60);
            must($cluster, 'snapshot', 'create', 'kept') if $value eq 'a';
        }
        cmp_ok(counter($cluster, 1, 'history_trims_for_space'), '>', 0, 'a disk takes more versions than fit');
        ok(must($cluster, 'get', '--at', 'kept', 'f/1') eq 'a' x 1_000_000, 'and keeps the snapshot');
        1;
    } or fail($@) if $is_mounted;
    $cluster->destroy, system('umount', '-l', $disk) if $is_mounted;
    rmdir $disk;
    skip 'cannot mount a tmpfs', 2 if !$is_mounted;
}
done_testing;
