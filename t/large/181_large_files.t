#!/usr/bin/perl
# Shows that files of any size work on a mount. They are copied, read, appended to, changed in the
# middle, truncated, extended and renamed, alone and with their directory. Two hosts that append to
# one file lose nothing, and the mount's memory stays small.
#
# Tier: short
use strict;
use warnings;
use Fcntl qw(:DEFAULT SEEK_SET);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Bytes qw(file_digest);
use Cairn::Cluster;
use Cairn::Mount qw(write_bytes);

my $cluster = Cairn::Cluster->new(standalone => 1, args => ['--partitions', '16', '--keep-replaced', '1s', '--flush-bytes', '16MiB']);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my $other = Cairn::Mount->new(source => $cluster->endpoints);
my $folder = tempdir(CLEANUP => 1);
my $own = "$folder/own";
my $file = $mount->path('file');

# Applies the same operation to the local file and to the file on the mount.
sub both {
    my ($code, @paths) = @_;
    for my $path ($own, @paths) {
        sysopen my $handle, $path, O_RDWR or return "open $path: $!";
        binmode $handle;
        $code->($handle) or return "$path: $!";
        close $handle or return "close $path: $!";
    }
    return 'ok';
}

open my $out, '>:raw', $own or die $!;
print $out pack('N', $_) . chr($_ & 255) x 99_996 for 1 .. 400;
close $out or die $!;
is(system('cp', $own, $file), 0, 'a file of 40 MB is copied');
is(-s $file, -s $own, 'and has its size');
is(file_digest($file), file_digest($own), 'and its bytes');
is(file_digest($other->path('file')), file_digest($own), 'on another host, too');
is(both(sub { sysseek $_[0], 12_345_678, SEEK_SET and syswrite $_[0], 'in the middle' }, $file), 'ok', 'changed in the middle');
is(both(sub { sysseek $_[0], -s $_[0], SEEK_SET and syswrite $_[0], 'x' x 100_000 }, $file), 'ok', 'written behind the end');
is(file_digest($other->path('file')), file_digest($own), 'as on a disk');
is(both(sub { truncate $_[0], 30_000_001 }, $file), 'ok', 'cut off');
is(both(sub { truncate $_[0], 50_000_000 }, $file), 'ok', 'and lengthened');
is(file_digest($file), file_digest($own), 'as on a disk');

# Two hosts append at the same time, and neither has seen the other's line when it writes.
open my $one, '>>', $file or die $!;
open my $two, '>>', $other->path('file') or die $!;
syswrite $one, "one\n";
syswrite $two, "two\n";
ok(close($one) && close($two), 'two hosts append');
my (undef, $end) = $cluster->cairn('get', 'file', '--range', '50000000-');
is(join(' ', sort split /\n/, $end), 'one two', 'both lines are there');

mkdir $mount->path('folder') or die $!;
ok(rename($file, $mount->path('folder', 'renamed')), 'renamed') or diag $!;
ok(rename($mount->path('folder'), $mount->path('moved')), 'with its folder') or diag $!;
truncate $mount->path('moved', 'renamed'), 50_000_000;
is(file_digest($mount->path('moved', 'renamed')), file_digest($own), 'the bytes went along');
my (undef, $status) = do { local $/; open my $in, '<', '/proc/' . $mount->pid . '/status' or die $!; (1, scalar <$in>) };
my ($anonymous) = $status =~ /RssAnon:\s*(\d+)/;
cmp_ok($anonymous, '<', 80_000, 'the mount has less than 80 MB in memory');
ok(unlink($mount->path('moved', 'renamed')), 'removed');
is($_->unmount, 0, 'unmounted') for $mount, $other;
is($cluster->stop(1), 0, 'stopped');
done_testing;
