#!/usr/bin/perl
# Shows that files which stay open lose no writes. A large file that its writer has stored can get
# another name without a false conflict. SQLite connections on two hosts can take turns by lock
# directories instead of file locks.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT);
use IO::Handle;
use POSIX qw(_exit);
use Time::HiRes qw(sleep);
use Cairn::Cluster;
use Cairn::Mount qw(can_mount error_of read_bytes write_bytes);
use Cairn::Sqlite qw(sql_once);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s') } 1, 2;
my ($H, $T) = map { $_->root } $here, $there;

mkdir "$H/a" or die "mkdir: $!";
my $bytes = 'x' x 9_000_000;
sysopen my $file, "$H/a/f", O_RDWR | O_CREAT or die "open: $!";
syswrite($file, $bytes) == length $bytes and $file->sync or die "write: $!";
for (
    ['its rename',                  sub { rename "$H/a/f", "$H/a/g" }],
    ['the rename of its directory', sub { rename "$H/a",   "$H/b" }],
    ['a rename by another host',    sub { rename("$T/b/g", "$T/b/h") && stat "$H/b/h" }],
    ['its first hard link',         sub { link "$H/b/h", "$H/link" }],
    )
{
    my ($title, $change) = @$_;
    $change->() or die "$title: $!";
    ok(syswrite($file, 'y') && $file->sync, "a large file is written after $title") or diag $!;
    $bytes .= 'y';
}
ok(read_bytes("$T/link") eq $bytes, 'and has all bytes');

# Chunks are uploaded for a key, so these must be uploaded again.
write_bytes("$T/b/edited", 'x' x 9_000_000);
sysopen my $edited, "$H/b/edited", O_WRONLY or die "open: $!";
syswrite $edited, 'y' x 3_000_000 or die "write: $!";
rename "$H/b", "$H/c" or die "rename: $!";
ok(close $edited, 'an edit whose upload has begun follows its directory') or diag $!;
ok(read_bytes("$T/c/edited") eq 'y' x 3_000_000 . 'x' x 6_000_000, 'and is stored');

# The fsync is in a child, so that another host can make new versions during that upload.
sysopen $edited, "$H/c/edited", O_WRONLY or die "open: $!";
syswrite $edited, 'z' x 3_000_000 or die "write: $!";
rename "$H/c", "$H/d" or die "rename: $!";
my $child = fork // die "fork: $!";
_exit($edited->sync ? 0 : 1) unless $child;
for my $i (1 .. 5) {
    sleep 0.004 * $i;
    chmod 0600 + $i, "$T/d/edited" or die "chmod: $!";
}
waitpid $child, 0;
ok($? == 0 && close $edited, "another host's chmod during that upload is no conflict");
ok(read_bytes("$T/d/edited") eq 'z' x 3_000_000 . 'x' x 6_000_000, 'and the edit is stored');

write_bytes("$T/link", 'z', O_WRONLY);
syswrite $file, 'y';
is(error_of(sub { close $file }), 'ESTALE', "another host's edit is still a conflict");

# Both connections create the file.
my @connections = map { Cairn::Sqlite->new("$_/db", query => 'vfs=unix-dotfile', timeout => 30) } $H, $T;
$connections[0]->run('create table t (x)');
is_deeply([map { $_->run('insert into t values (1)') } (@connections) x 3], [('ok') x 6], 'two hosts commit in turn');
is($_->run('select count(*) from t'), 6, 'a host sees all rows') for @connections;
$_->finish for @connections;
is(sql_once("$H/db", 'select count(*) from t'), 6, 'and they are stored');

done_testing;
