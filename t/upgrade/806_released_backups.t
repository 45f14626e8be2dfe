#!/usr/bin/perl
# Shows that the latest release's command line restores this build's backups exactly, and that this
# build restores that release's past damage. Holes take no space, also in patches and merged layers,
# and stay holes. 911_released_files.t restores recorded backups.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use File::Temp qw(tempdir);
use List::Util qw(sum);
use Cairn::Cluster qw(run_command);
use Cairn::Damage qw(flip losses);
use Cairn::Follow qw(one_cycle);
use Cairn::Mount qw(can_mount);
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(released_build);

plan skip_all => 'no /dev/fuse here' unless can_mount();
my $released = released_build() . '/bin/cairn';
my $top      = tempdir(CLEANUP => 1);
use constant MIB => 1 << 20;

sub new_cluster { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) }
sub size_of     { return sum map {-s} glob "$_[0]/*" }

# Returns a new cluster, into which the latest release has restored the backup.
sub restored_by_release {
    my ($directory, $what) = @_;
    my $target = new_cluster();
    is((run_command([ $released, '--endpoints', $target->endpoints, qw(--timeout 60s restore), $directory ]))[0], 0,
        "the release restores $what");
    return $target;
}

# --- Tiny values, whose blocks this build pads
my $cluster = new_cluster();
must($cluster, 'mput', { input => join '', map { "k/$_\t" . $_ % 7 . "\n" } 10_000 .. 18_499 });
must($cluster, 'backup', "$top/padded");
my $keys = must($cluster, qw(scan k/));
my $target = restored_by_release("$top/padded", 'a new backup');
ok(must($target, qw(scan k/)) eq $keys, 'exactly');
$target->destroy;

is((run_command([ $released, '--endpoints', $cluster->endpoints, qw(--timeout 60s backup), "$top/released" ]))[0], 0,
    'it takes a backup');
flip("$top/released/000001.keys", $_) for 30, 300_000;
$target = new_cluster();
{
    # A backup that has lost its first block may have had users, so the target must be closed.
    local $ENV{CAIRN_TOKEN} = must($target, qw(user add root --admin)) =~ s/\n//r;
    my (undef, $covers) = losses(($target->cairn(qw(--timeout 60s restore --skip-damaged), "$top/released"))[2]);
    my %found = map { $_ => 1 } split /\n/, must($target, qw(scan k/));
    my @lost = map {s/\t.*//r} grep { !$found{$_} } split /\n/, $keys;
    ok(@lost > 0 && @lost < 2 * 830, 'two damaged blocks of it cost only their keys');
    is(join(' ', grep { !$covers->($_) } @lost), '', 'which are named');
}
$target->destroy;

# --- A layer that --keep has merged
must($cluster, qw(put k/10000 new));
must($cluster, qw(backup --keep 1), "$top/padded");
$target = restored_by_release("$top/padded", 'a merged layer');
ok(must($target, qw(scan k/)) eq must($cluster, qw(scan k/)), 'exactly');
$target->destroy;

# --- Holes
$cluster = new_cluster();
my $mount = Cairn::Mount->new(source => $cluster->endpoints);

sub write_at {
    my ($name, $size, @offsets) = @_;
    open my $file, -e $mount->path($name) ? '+<' : '>', $mount->path($name) or die "$name: $!";
    truncate $file, $size or die "truncate: $!";
    sysseek $file, $_, 0 and syswrite $file, "at $_" or die "write: $!" for @offsets;
    close $file or die "close: $!";
    return;
}

sub digests { my ($at) = @_; return join ' ', map { md5_hex(must($at, 'get', $_)) } qw(large small) }

# A backup of the restored cluster shows whether it has the holes.
sub check_holes {
    my ($directory) = @_;
    my $target = new_cluster();
    must($target, 'restore', $directory);
    is(digests($target), digests($cluster), 'the restored files have the right bytes');
    my $again = tempdir(DIR => $top);
    must($target, 'backup', $again);
    cmp_ok(size_of($again), '<', 4 * MIB, 'and their holes');
    $target->destroy;
}

write_at('large', 24 * MIB + 5, 3 * MIB + 7, 24 * MIB - 10);
write_at('small', 9 * MIB, MIB + 1);
write_at('small', MIB + 50);    # it keeps its hole, but a restore stores it inline
must($cluster, 'backup', "$top/holes");
cmp_ok(size_of("$top/holes"), '<', 4 * MIB, 'holes take no space');
check_holes("$top/holes");

$target = restored_by_release("$top/holes", 'holes');
is(digests($target), digests($cluster), 'with the right bytes');
$target->destroy;

one_cycle($cluster, "$top/follow");
write_at('large', 8 * MIB);
write_at('large', 30 * MIB, 20 * MIB);
cmp_ok(one_cycle($cluster, "$top/follow")->{bytes_written}, '<', 2 * MIB, 'nor do they in a patch');
check_holes("$top/follow");

must($cluster, qw(backup --keep 1), "$top/holes");
must($cluster, qw(backup --keep 1), "$top/holes");
cmp_ok(size_of("$top/holes"), '<', 4 * MIB, 'or in a merged layer');
check_holes("$top/holes");

$mount->unmount;
done_testing;
