#!/usr/bin/perl
# Shows undo after random file operations by two users. An undo to a snapshot restores the tree, and
# undoing that restores the later one. An undo of one user keeps link counts right. An undo of
# one directory loses no file outside it, and neither does the undo of that undo.
#
# SEED and ROUNDS choose the run. With an odd seed, all keys are kept and undone by an administrator.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Find qw(find);
use File::Temp qw(tempdir);
use Cairn::Mount qw(read_bytes write_bytes xattr);
use Cairn::Past;
use Cairn::Seed;
use Cairn::Short qw(pick);
use Fcntl qw(O_WRONLY O_APPEND);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = $ENV{SEED} // 2;
srand $seed;
note "SEED=$seed";
my $cluster = start_cluster();
my $folder = tempdir(CLEANUP => 1);
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add), $_, qw(--read p/ --write p/ --read q/ --write q/ --save), "$folder/$_") for qw(ann bob);
my ($prefix, @undoer) = $seed % 2 ? ('') : ('p/', qw(--user ann));
cairn(qw(history keep), $prefix, qw(--for 1h));

sub mount_both {
    my $source = $cluster->endpoints . "/$_[0]";
    return map { Cairn::Mount->new(source => $source, options => "timeout=30s,credentials=$folder/$_") } qw(ann bob);
}
my @mounts = mount_both('p');

sub directory { return pick('d', 'e', 'd/d', 'e/d'); }
sub file { return (rand() < 0.5 ? '' : directory() . '/') . pick(qw(a b c)); }

# Many operations fail, such as the removal of a file that does not exist.
my $count = 0;
sub operate {
    my $root = pick(@mounts)->root;
    my ($one, $two) = map { "$root/" . file() } 1, 2;
    my ($here, $there) = map { "$root/" . directory() } 1, 2;
    my ($name, $text) = ('user.a', 'text ' . ++$count);
    pick(
        (sub { -l $one or write_bytes($one, $text) }) x 3,
        sub { -l $one or write_bytes($one, $text, O_WRONLY | O_APPEND) },
        (sub { link $one, $two }) x 2,
        (sub { rename $one, $two }) x 2,
        sub { unlink $one },
        sub { symlink 'nowhere', $one },
        sub { chmod pick(0700, 0750, 0755), pick($one, $here) },
        (sub { syscall 188, my $path = pick($one, $one, $here), $name, $text, length $text, 0 }) x 2,    # setxattr
        sub { syscall 197, $one, $name },    # removexattr
        sub { mkdir $here },
        sub { rmdir $here },
        sub { rename $here, $there },
    )->();
}

# Returns the tree as text, and the paths whose link count is wrong.
sub describe {
    my $root = $mounts[1]->root;
    my (@paths, @lines, %names, %links);
    find({ no_chdir => 1, wanted => sub { push @paths, $_ if $_ ne $root } }, $root);
    for my $path (sort @paths) {
        my (undef, $inode, $mode, $links) = lstat $path or die "$path: $!";
        my ($is_directory, $is_symbolic) = (-d _, -l _);
        push @{ $names{$inode} }, $path;
        $links{$inode} = $links unless $is_directory;
        push @lines, sprintf '%s %o %s %s %s', $path, $mode, $names{$inode}[0], xattr($path, 'user.a') // '-',
            $is_directory ? '' : $is_symbolic ? readlink $path : read_bytes($path);
    }
    return (join("\n", @lines), join ' ', map { @{ $names{$_} } } grep { $links{$_} != @{ $names{$_} } } keys %links);
}

# Gives every file an attribute of its own, and returns the paths at which another one shows.
sub shared_lists {
    my ($name, %inodes) = ('user.own');
    find({ no_chdir => 1, wanted => sub { $inodes{$_} = (lstat)[1] if -f && !-l } }, $mounts[1]->root);
    syscall 188, my $path = $_, $name, "$inodes{$_}", length $inodes{$_}, 0 for grep { xattr($_, 'user.a') } sort keys %inodes;
    return join ' ', grep { (xattr($_, $name) // $inodes{$_}) ne $inodes{$_} && xattr($_, 'user.a') } sort keys %inodes;
}

sub undo { return @{ json(@undoer, 'undo', @_)->{transactions} }; }

for my $round (1 .. $ENV{ROUNDS} // 4) {
    operate() for 1 .. 30;
    my ($before) = describe();
    cairn(qw(snapshot create), "s$round", $prefix);
    operate() for 1 .. 50;
    my ($after) = describe();
    my @undone = undo($prefix, '--to', "s$round");
    is((describe())[0], $before, "round $round: the snapshot is restored");
    undo($_, '--overwrite-conflicts') for @undone;
    is((describe())[0], $after, 'and that is undone');

    cairn(qw(snapshot create), "t$round", $prefix);
    operate() for 1 .. 50;
    undo($prefix, '--to', "t$round", qw(--by bob), pick(qw(--skip-conflicts --overwrite-conflicts)));
    my ($tree, $miscounted) = describe();
    is($miscounted, '', "after undoing one user, link counts are right");
    is(shared_lists(), '', 'no files share their extended attributes');
    unlike($tree, qr/error: /, 'and all files are readable');
}
system('rm', '-rf', glob $mounts[0]->path('*'));
is($_->unmount, 0, 'unmounted') for @mounts;

# Returns the mode, attribute and contents of each file by its path, and whether it has hard links.
sub files {
    my ($root, %files, %is_linked) = $mounts[1]->root;
    find({ no_chdir => 1, wanted => sub {
        my ($mode, $links) = (lstat)[ 2, 3 ];
        return if -d _;
        my $path = substr $_, 1 + length $root;
        $files{$path} = join ' ', $mode, -l _ ? readlink : (xattr($_, 'user.a') // '-', read_bytes($_));
        $is_linked{$path} = $links > 1;
    } }, $root);
    return (\%files, \%is_linked);
}

sub inside { my ($files) = @_; return { map { $_ => $files->{$_} } grep { m{^d/} } keys %$files }; }

# With an even seed, only the undone directory has history.
@mounts = mount_both('q');
cairn(qw(history keep q/d/ --for 1h));
for my $round (1 .. 2 * ($ENV{ROUNDS} // 4)) {
    mkdir $mounts[0]->path($_) for qw(d e d/d);
    operate() for 1 .. 30;
    my ($before) = files();
    cairn(qw(snapshot create), "u$round", 'q/d/');
    operate() for 1 .. 50;
    my ($after, $is_linked) = files();
    my @undone = undo(qw(q/d/ --overwrite-conflicts --to), "u$round");
    my ($now) = files();
    is_deeply(inside($now), inside($before), "round $round: one directory is restored");

    # A hard link that was not renamed is the same file as its name in the directory.
    my %restored = map { $_ => 1 } values %{ inside($now) };
    my @lost = grep { !m{^d/} && !($now->{$_} && ($is_linked->{$_} || $now->{$_} eq $after->{$_})) && !$restored{ $after->{$_} } }
        sort keys %$after;
    is("@lost", '', 'each file outside it stays, or is restored inside');
    undo($_, '--overwrite-conflicts') for @undone;
    ($now) = files();
    is_deeply({ map { $_ => $now->{$_} } keys %$after }, $after, 'the undo of that brings back every file');
    cairn(qw(snapshot remove), "u$round");
}
system('rm', '-rf', glob $mounts[0]->path('*'));
is(cairn(qw(ls -R .cairn-links/)), '', 'no linked inode outlives its links');
is($_->unmount, 0, 'unmounted') for @mounts;
done_testing;
