#!/usr/bin/perl
# Shows what -o writeback covers, what waits for its stores, and what follows a lost file.
#
# A call that returns while the only node is paused has not waited for the cluster. A file is lost
# when another host takes its name between its open and its close.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use IO::Handle;
use POSIX ();
use Time::HiRes qw(sleep);
use Cairn::Cluster ();
use Cairn::Mount qw(error_of names read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'writeback,timeout=30s');
my $there = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=30s');
my $root = $mount->root;

sub stored { return read_bytes($there->path(@_)) }
sub sync { sysopen my $handle, $_[0], O_RDONLY or die "$_[0]: $!"; return error_of(sub { $handle->sync }) }
sub make_directories { mkdir "$root/$_" or die "mkdir $_: $!" for @_ }

sub create {
    my ($name, $flags, $text) = @_;
    sysopen my $file, "$root/$name", O_WRONLY | O_CREAT | O_EXCL | ($flags // 0) or die "$name: $!";
    syswrite $file, $text // "text of $name" or die "$name: $!";
    return $file;
}

# Returns a function that runs code, and resumes the node a moment after that code has begun. It
# returns whether the code ended only then. Call this before files are opened, because it forks.
sub resumer {
    pipe my $orders, my $order or die "pipe: $!";
    my $resumed = $cluster->folder . '/resumed';
    unlink $resumed;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        close $order;
        <$orders>;
        sleep 0.3;
        write_bytes($resumed, '');
        $cluster->resume(1);
        POSIX::_exit(0);
    }
    return sub {
        close $order;
        $_[0]->();
        my $has_waited = -e $resumed;
        waitpid $pid, 0;
        return $has_waited;
    };
}

sub lose {
    my ($name) = @_;
    my $file = create($name);
    write_bytes($there->path($name), 'theirs') eq '1' or die "$name: $!";
    close $file or die "close: $!";
}

# --- Which files are covered
mkdir $there->path('old') or die "mkdir: $!";
make_directories('new');
{
    my @files = (create('new/a'), create('old/a'), create('new/log', O_APPEND));
    my $is_taken = sub { my $path = $_[0]; error_of(sub { sysopen my $file, $path, O_WRONLY | O_CREAT | O_EXCL }) };
    is($is_taken->("$root/new/a"), 'EEXIST', 'O_EXCL has one winner on a host');
    is($is_taken->($there->path('old/a')), 'EEXIST', 'and on all hosts in an older directory');
    is($is_taken->($there->path('new/log')), 'EEXIST', 'and for a log');
    close $_ or die "close: $!" for @files;
    is(stored($_), "text of $_", "$_ is stored when its close returns") for 'old/a', 'new/log';
}

# --- What waits
{
    my $waits = resumer();
    my $file = create('new/b');
    sysopen my $handle, "$root/new", O_RDONLY or die "open: $!";
    $cluster->pause(1);
    ok(close($file), 'close returns while the cluster does not answer');
    ok($waits->(sub { $handle->sync or die "fsync: $!" }), 'fsync of the directory waits');
    is(stored('new/b'), 'text of new/b', 'and then the file is stored');
}
{
    my $waits = resumer();
    my @files = map { create("new/big$_", 0, $_ x (6 << 20)) } 1 .. 3;
    $cluster->pause(1);
    close $_ or die "close: $!" for @files[0, 1];
    ok($waits->(sub { close $files[2] or die "close: $!" }), 'a close beyond 16 MiB waits');
    is(sync("$root/new"), 'none', 'the directory is synced');
    ok(stored("new/big$_") eq $_ x (6 << 20), "big$_ is stored") for 1 .. 3;
}
for my $name (map {"new/timed$_"} 1 .. 20) {
    close create($name) or die "close: $!";
    chmod 0604, "$root/$name" and utime 1000, 1000, "$root/$name" or die "$name: $!";
}
sync("$root/new");
is_deeply([ map { join ' ', (stat $there->path("new/timed$_"))[2, 9] } 1 .. 20 ], [ (0100604 . ' 1000') x 20 ],
    'attributes that are set right after the close are stored too');

# --- A lost file
make_directories('tree', 'tree/sub', 'other', 'empty');
lose('tree/sub/f');
is(error_of(sub { rename "$root/tree", "$root/final" }), 'EIO', 'the tree of a lost file cannot be renamed');
like($mount->log_text, qr{a closed file was not stored path=tree/sub/f uid=\d+ error="File exists"}, 'the log names the file');
is(stored('tree/sub/f'), 'theirs', 'the other host\'s file is not overwritten');
is(error_of(sub { rename "$root/old/a", "$root/old/b" }), 'EIO', 'this user\'s other renames fail too');
is(error_of(sub { link "$root/old/a", "$root/old/b" }), 'EIO', 'so does link');
is(error_of(sub { symlink 'a', "$root/old/b" }), 'EIO', 'symlink');
is(error_of(sub { unlink "$root/old/a" }), 'EIO', 'unlink');
is(error_of(sub { rmdir "$root/empty" }), 'EIO', 'rmdir');
is(sync("$root/old/a"), 'EIO', 'and fsync');
is(names($there->path('old')), 'a', 'none of them has acted');
is(sync("$root/other"), 'none', 'an unrelated directory can be synced');
is(error_of(sub { unlink "$root/old/a" }), 'EIO', 'which does not count as a report');
is(sync($root), 'EIO', 'fsync of a directory above the file reports the loss');
is(error_of(sub { rename "$root/old/a", "$root/old/b" }), 'none', 'then other renames work again');
is(error_of(sub { rename "$root/tree", "$root/final" }), 'EIO', 'but not that of the tree');
is(sync("$root/tree"), 'EIO', 'nor its fsync');
unlink "$root/tree/sub/f" and close create('tree/sub/f') or die "writing again: $!";
is(error_of(sub { rename "$root/tree", "$root/final" }), 'none', 'until the file is written again');
is(stored('final/sub/f'), 'text of tree/sub/f', 'the renamed tree is complete');

lose('other/f');
is(sync("$root/other"), 'EIO', 'another loss is reported');
unlink "$root/other/f" and rmdir "$root/other" or die "removing: $!";
is(sync($root), 'none', 'and ends with its directory');

# --- What ends a loss
my %repairs = (
    'a rewrite' => sub { write_bytes($_[0], 'again') eq '1' },
    'a rename'  => sub { write_bytes("$_[0].tmp", 'again') eq '1' and rename "$_[0].tmp", $_[0] },
    'a link'    => sub { write_bytes("$_[0].2", 'again') eq '1' and unlink $_[0] and link "$_[0].2", $_[0] },
);
for my $how (sort keys %repairs) {
    make_directories($how);
    lose("$how/f");
    is(sync("$root/$how"), 'EIO', 'a loss is reported');
    write_bytes("$root/$how/f", 'more', O_WRONLY | O_APPEND) eq '1' or die "append: $!";
    is(sync("$root/$how"), 'EIO', 'an append to the other host\'s file does not end it');
    $repairs{$how}->("$root/$how/f") or die "$how: $!";
    is(error_of(sub { rename "$root/$how", "$root/$how.done" }), 'none', "$how does");
}
{
    make_directories('retried');
    lose('retried/f');
    is(sync("$root/retried"), 'EIO', 'a loss is reported');
    unlink "$root/retried/f" or die "unlink: $!";
    my $file = create('retried/f', O_APPEND);    # not covered, so it is stored empty first
    close $file or die "close: $!";
    is(sync("$root/retried"), 'none', 'a file that is not covered ends it');
}
{
    make_directories('failed');
    lose('failed/f');
    is(sync("$root/failed"), 'EIO', 'a loss is reported');
    unlink "$root/failed/f" or die "unlink: $!";
    sysopen my $file, "$root/failed/f", O_WRONLY | O_CREAT or die "open: $!";
    unlink "$root/failed/f" and close $file or die "unlink: $!";
    is(sync("$root/failed"), 'EIO', 'a new file that is never stored does not end it');
    rmdir "$root/failed" or die "rmdir: $!";
}
{
    make_directories('cut', 'cut/sub');
    my $file = create('cut/sub/f');
    rmdir $there->path('cut/sub') or die "rmdir: $!";
    close $file or die "close: $!";
    is(sync("$root/cut"), 'EIO', "sync $_ of a tree that lost a file with its directory") for 1, 2;
    is(error_of(sub { rename "$root/cut", "$root/cut.done" }), 'EIO', 'which cannot be renamed');
    make_directories('cut/sub');
    is(sync("$root/cut"), 'EIO', 'a new directory is not enough');
    close create('cut/sub/f') or die "close: $!";
    is(sync("$root/cut"), 'none', 'the file is');
}
{
    make_directories('outer', 'outer/moved');
    lose('outer/moved/f');
    is(sync("$root/outer"), 'EIO', 'a loss is reported');
    rename $there->path('outer/moved'), $there->path('outer/there') or die "rename: $!";
    ok(!-e "$root/outer/moved", 'another host renames its directory');
    is(sync("$root/$_"), 'EIO', "the loss is still in $_") for 'outer', 'outer/there';
    unlink $there->path('outer/there/f') and rmdir $there->path('outer/there') or die "removing: $!";
    is(sync($root), 'none', 'until that host removes the directory');
}

# A mount in its own PID namespace cannot tell which close is the last. It stores a file that was
# truncated and is still empty only when the kernel releases it.
SKIP: {
    my @unshare = qw(unshare --pid --kill-child);
    skip 'cannot create a PID namespace', 5 if (Cairn::Cluster::run_command([ @unshare, 'true' ]))[0] ne '0';
    my $blind = Cairn::Mount->new(source => $cluster->endpoints, options => 'writeback,timeout=30s', launcher => \@unshare);
    my $tree = $blind->path('released');
    mkdir $tree or die "mkdir: $!";
    sysopen my $file, "$tree/f", O_WRONLY | O_CREAT | O_EXCL or die "open: $!";
    syswrite $file, 'x' and truncate $file, 0 or die "truncate: $!";
    write_bytes($there->path('released/f'), 'theirs') eq '1' or die "write: $!";
    close $file or die "close: $!";
    Cairn::Cluster::wait_until('the store to fail', sub { $blind->log_text =~ m{path=released/f} });
    like($blind->log_text, qr{a closed file was not stored path=released/f}, 'a store that begins after the close is lost');
    is(sync($tree), 'EIO', 'fsync of its directory fails');
    is(error_of(sub { rename $tree, "$tree.done" }), 'EIO', 'so does the rename');
    is(stored('released/f'), 'theirs', 'the other host\'s file stays');
    is($blind->unmount, 0, 'unmounted');
}

# --- The end of the mount
make_directories('last');
{
    my $waits = resumer();
    my $file = create('last/f');
    $cluster->pause(1);
    close $file or die "close: $!";
    my $exit;
    ok($waits->(sub { kill 'TERM', $mount->pid; $exit = $mount->reap }), 'the mount waits for its stores before it exits');
    is($exit, 0, 'successfully');
    is(stored('last/f'), 'text of last/f', 'the file is stored');
}
$mount->mount;
make_directories('unreported');
lose('unreported/f');
is($mount->unmount, 1, 'after a loss that was never reported, it exits with 1');
is($there->unmount, 0, 'unmounted');
done_testing;
