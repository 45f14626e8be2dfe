#!/usr/bin/perl
# Shows that small writes into a file add little history, and that the interfaces read every old
# version exactly: through a hard link, a rename, a snapshot, a backup, a restart and an undo.
# test_store_history_patches.c tests the store itself.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Fcntl qw(O_RDWR SEEK_SET);
use IO::Handle;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(counter fails json_of must);
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
must($cluster, qw(history keep --for 1h), '');

my $bytes = join '', map { sprintf "%-63s\n", "line $_" } 1 .. 16_384;    # 1 MiB
my @versions;                                                             # name, point and digest

sub edit {
    my ($name, $count) = @_;
    sysopen my $file, $mount->path($name), O_RDWR or die "$name: $!";
    for (1 .. $count) {
        my ($at, $page) = (@versions * 99_991 % 1_000_000, sprintf('%-8d', scalar @versions) x 512);
        substr $bytes, $at, length $page, $page;
        sysseek $file, $at, SEEK_SET and syswrite $file, $page and $file->sync or die "$name: $!";
        my ($change) = @{ json_of($cluster, qw(log --limit 1), '') };
        push @versions, [ $name, $change->{transaction}, md5_hex($bytes) ];
    }
    close $file or die "$name: $!";
}

sub wrong_versions {
    my ($read) = @_;
    return join ' ', map { "@$_" } grep { md5_hex($read->(@$_)) ne $_->[2] } @versions;
}

sub get_at { return must($cluster, qw(get -o raw), $_[0], '--at', $_[1]) }
sub used   { return counter($cluster, 1, 'history_bytes') }

write_bytes($mount->path('db'), $bytes);
edit('db', 12);
cmp_ok(used(), '<', 12 * 8192, 'writes of 4 KiB keep little more than that');

must($cluster, qw(snapshot create held));
my $held = $versions[-1][2];
edit('db', 3);
cmp_ok(used(), '>', 1 << 20, 'a snapshot keeps the whole file');
is(md5_hex(get_at(qw(db held))), $held, 'and has its bytes');
must($cluster, qw(snapshot remove held));
ok(wait_until('the sweep', sub { used() < 15 * 8192 }, 60), 'without it, only the change stays');

rename $mount->path('db'), $mount->path('renamed') or die "rename: $!";
edit('renamed', 3);
link $mount->path('renamed'), $mount->path('link') or die "link: $!";
my $before = used();
edit('link', 4);
cmp_ok(used() - $before, '<', 4 * 8192, 'writes through a hard link keep as little');

is(wrong_versions(\&get_at), '', 'get returns every version');
is(wrong_versions(sub { read_bytes($mount->path('.cairn-snap', $_[1], $_[0])) }),
    '', 'so does the mount');
like(must($cluster, qw(diff -u db), $versions[1][1], $versions[2][1]), qr/^-line 3126 /m,
    'diff shows the overwritten lines');

my $directory = $cluster->folder . '/backup';
must($cluster, qw(backup --at), $versions[4][1], $directory);
must($cluster, 'restore', $directory, qw(--into restored/));
is(md5_hex(must($cluster, qw(get -o raw restored/db))), $versions[4][2], 'a backup of the past');

$mount->unmount;
$cluster->stop(1);
$cluster->start(1);
$cluster->wait_ready;
is(wrong_versions(\&get_at), '', 'every version survives a restart');

must($cluster, qw(undo link --to), $versions[-3][1]);
is(md5_hex(must($cluster, qw(get -o raw link))), $versions[-3][2], 'an undo restores one');
must($cluster, qw(history purge db));
like(fails($cluster, qw(get db --at), $versions[7][1]), qr/purged/, 'a purge erases them');
done_testing;
