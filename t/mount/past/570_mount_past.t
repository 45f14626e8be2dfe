#!/usr/bin/perl
# The past through the mount: `.cairn-snap`, `.cairn-history` and `-o at`. A tree with every kind of
# file is copied to a local directory, snapshotted and wrecked. Ordinary tools must then find the
# snapshot equal to the copy.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of xattr);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(cairn transcript);
use Fcntl;
use File::Temp qw(tempdir);
use POSIX ();
use Test::More;
use Time::HiRes ();

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $cluster = Cairn::Cluster->new(nodes => 1, args => ['--partitions', 16]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $root    = $mount->root;
my $local   = tempdir(CLEANUP => 1);

# Returns what a script prints, and its exit code unless that is 0.
sub sh { return transcript(['sh', '-ec', $_[0]], timeout => 120) }

sub describe {
    return sh("cd '$_[0]'; find . ! -type d -printf '%p %y %m %U %G %n %s %T@ %l\\n' | sort; "
        . "find . -type d -printf '%p %m %U %G\\n' | sort; "
        . "find . -type f -o -type d | sort | xargs -d '\\n' getfattr -d");
}

my $git = 'git -c user.name=t -c user.email=t@example.org -c safe.directory=*';
is(sh(<<"END"), '', 'a tree is made, copied and snapshotted');
mkdir $root/tree; cd $root/tree
mkdir -p src/deep empty; echo one >src/a; echo two >src/deep/b; : >nothing
git init -q --template= .; $git add .; $git commit -qm first
head -c 9000000 /dev/urandom >large; ln src/a link1; ln src/a src/deep/link2; ln -s src/a symlink
mkfifo fifo; chown 12:34 nothing; chmod 2750 src/deep; touch -d 2001-02-03 nothing
setfattr -n user.color -v red src/a; setfattr -n user.kind -v sources src
echo odd >'%2Ecairn-snap'
cp -a . $local/tree
mkdir .cairn-snap/before
END
my ($then, $copy) = ("$root/tree/.cairn-snap/before", "$local/tree");
my $built_in = 'getfattr -n user.cairn.version large link1 src; getfattr -n user.cairn.size large link1';
my $records  = sh("cd $root/tree; $built_in");
is(cairn('get', 'tree/.cairn-snap'), "odd\n", 'a key with a reserved name is shown with an escape');
is(sh(<<"END"), '', 'and wrecked');
cd $root/tree; echo changed >>link1; setfattr -n user.color -v blue link1; rm link1 symlink
chmod 600 nothing; mv src moved; rm -r .git empty; echo new >added
dd if=/dev/zero of=large bs=1M seek=3 count=1 conv=notrunc status=none
END

subtest 'tools see the snapshot as the tree was' => sub {
    is(sh("diff -r --no-dereference -x fifo $then $copy"), '', 'diff -r');
    is(describe($then), describe($copy), 'types, modes, owners, link counts, times and attributes');
    is(sh("cd $then; $built_in"), $records, 'versions and sizes');
    is(error_of(sub { defined xattr("$then/large", 'user.cairn.expires') }), 'ENODATA', 'no expiry');
    is(sh("cp -a $then $local/cp; mkdir $local/tar; tar -C $then --xattrs -cf - . | "
        . "tar -C $local/tar --xattrs -xpf -"), '', 'cp -a and tar');
    is(describe("$local/$_"), describe($copy), "$_ keeps all that") for 'cp', 'tar';
    is(sh("cd $then; $git fsck --no-dangling; $git log --format=%s; $git diff --stat"), "first\n", 'git');
    is((stat "$then/link1")[1], (stat "$then/src/deep/link2")[1], 'hard links share their inode number');
    isnt((stat "$then/large")[1], (stat "$root/tree/large")[1], 'which differs from the present\'s');
    like(sh("diff -rq $then $root/tree"), qr/large differ/, 'so diff compares them');
    is(names("$root/tree/moved/.cairn-snap"), 'before', 'a subdirectory lists the snapshots that cover it');
    is(names("$root/tree/moved/.cairn-snap/before"), '', 'and is empty in those from before its time');
    is(names("$root/.cairn-snap"), '', 'the directory above does not list it');
    unlike(names("$root/tree"), qr/(^| )\.cairn-/, 'the reserved names are not listed');
};

subtest 'the past is read-only, and its names are reserved' => sub {
    my %attempts = (
        write    => sub { sysopen my $file, "$then/nothing", O_WRONLY },
        create   => sub { sysopen my $file, "$then/new", O_WRONLY | O_CREAT },
        truncate => sub { truncate "$then/large", 0 },
        chmod    => sub { chmod 0777, "$then/src" },
        unlink   => sub { unlink "$then/nothing" },
        mkdir    => sub { mkdir "$then/new" },
        rmdir    => sub { rmdir "$then/empty" },
        'rename out of it'   => sub { rename "$then/nothing", "$root/tree/out" },
        'rename into it'     => sub { rename "$root/tree/added", "$then/added" },
        'rename a snapshot'  => sub { rename $then, "$root/tree/.cairn-snap/other" },
        'remove .cairn-snap' => sub { rmdir "$root/tree/.cairn-snap" },
        'replace it'         => sub { rename "$root/tree/moved", "$root/tree/.cairn-history" },
    );
    is(error_of($attempts{$_}), 'EROFS', $_) for sort keys %attempts;
    is(error_of(sub { link "$then/nothing", "$root/tree/out" }), 'EXDEV', 'link');
    is(error_of(sub { mkdir "$root/tree/.cairn-snap" }), 'EEXIST', 'a reserved name cannot be created');
};

subtest 'mkdir and rmdir' => sub {
    mkdir "$root/d";
    for my $text ('first', 'second, and longer') {
        write_bytes("$root/d/f", $text);
        ok(mkdir("$root/d/.cairn-snap/same"), 'a snapshot is created');
        write_bytes("$root/d/f", 'later');
        is(read_bytes("$root/d/.cairn-snap/same/f"), $text, 'it has its own data, also if its name was used before');
        ok(rmdir("$root/d/.cairn-snap/same"), 'and removed');
        is(error_of(sub { stat "$root/d/.cairn-snap/same/f" }), 'ENOENT', 'then it is gone');
    }
    is(error_of(sub { mkdir "$root/d/.cairn-snap/before" }), 'EEXIST', 'names belong to the whole cluster');
    is(error_of(sub { mkdir "$root/d/.cairn-snap/a b" }), 'EINVAL', 'an invalid name');
    for my $point (qw(now NOW 10m 2026-01-31)) {
        like(sh("mkdir $_ $root/d/.cairn-snap/$point 2>&1 || echo failed"), qr/No such file.*failed/s,
            "mkdir $_ of the point $point fails") for '', '-p';
        like($mount->log_text, qr/cannot create a snapshot name="$point" reason="the name is reserved/, 'the log says why');
    }
    is(error_of(sub { rmdir "$root/tree/moved/.cairn-snap/before" }), 'EPERM', 'a subdirectory cannot remove a snapshot');
    is(error_of(sub { stat "$root/d/.cairn-snap/0s" }), 'ENODATA', 'a time without history is an error');
};

subtest 'directories at the top of a snapshot' => sub {
    write_bytes("$root/d/was-file", 'file');
    is(sh("cd $root/d; mkdir sub; touch sub/1 sub/2; touch -d \@0 f; mkdir .cairn-snap/top; "
        . "stat -c %y . sub >$local/times; cd .cairn-snap/top; stat -c %y . sub | diff - $local/times"),
        '', 'a snapshot has the times that directories got just before it');
    is(sh("stat -c %.9Y $root/d/f $root/d/.cairn-snap/top/f"), "0.000000000\n" x 2, 'the epoch is exact');
    is(sh("cd $root/d; rm was-file; mkdir was-file; ls -A was-file/.cairn-snap/top"), '',
        'a directory that was a file is empty');
};

subtest 'another host renames the directory above the working directory' => sub {
    my $other = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
    my ($old, $new) = map { $other->path('d', $_) } 'old', 'new';
    is(sh("cd $root/d; mkdir -p old/x; mkdir old/.cairn-snap/inside; cd old/.cairn-snap/inside/x; "
        . "mv $old $new; ls ..; ls ../..; ls ../../inside; ls ../../.."), "x\ninside\ntop\nx\nx\n",
        'the directories above stay readable');
    is(error_of(sub { stat "$root/d/old/.cairn-snap" }), 'ENOENT', 'but the old path is gone');
    is($other->unmount, 0, 'unmounted');
};

subtest 'a large directory, and odd keys' => sub {
    my $lines = join '', map { qq({"key":"big/$_","value":"$_"}\n) } 1 .. 6000;
    my @odd   = ('odd/a', 'odd/a/b', 'odd//x', 'odd/..', 'odd/' . 'n' x 300);
    cairn('import', '-', { input => $lines });
    cairn('put', $_, "of $_") for @odd;
    is(sh("cp -r $root/odd $local/odd; mkdir $root/.cairn-snap/all; rm -r $root/odd $root/big/77"), '', 'a snapshot of everything');
    is(sh("diff -r $root/.cairn-snap/all/odd $local/odd"), '', 'odd keys have the names that they had');
    is(names("$root/.cairn-snap/all"), 'big d odd tree', 'internal keys are not listed');
    is(sh("find $root/big/.cairn-snap/all -type f -printf '%s\\n' | sort | uniq -c | tr -s ' '"),
        " 9 1\n 90 2\n 900 3\n 5001 4\n", 'every name is listed once, with its size');
};

subtest 'a listing pins its point' => sub {
    my $shared = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,allow_other,timeout=30s');
    my $requests = sub { (cairn('-o', 'json', 'status', 'n1') =~ /"requests":\s*(\d+)/)[0] };
    chmod 0755, $shared->{folder};
    cairn('import', '-', { input => join '', map { qq({"key":"pin/many/$_","value":"$_"}\n) } 1 .. 1000 });
    cairn(qw(history keep pin/ --for 1h));
    cairn(qw(snapshot create pinned pin/));
    for (['pinned', 0], ['pinned', 1001], ['now', 0]) {
        my ($point, $uid) = @$_;
        my ($before, $start) = ($requests->(), Time::HiRes::time());
        is(sh("setpriv --reuid=$uid ls -l " . $shared->path("pin/.cairn-snap/$point/many") . ' | wc -l'),
            "1001\n", "ls -l of $point, as uid $uid");
        # A listing pins `now` for only a second after each of its pages.
        my $judge = $point eq 'now' && Time::HiRes::time() - $start > 1 ? \&timing_ok : \&cmp_ok;
        $judge->($requests->() - $before, '<', 500, "ls -l of $point takes far fewer requests than there are files");
    }

    my $top = $shared->path('pin/.cairn-snap/pinned');
    my $round = 0;
    my $recreate = sub {
        cairn(qw(snapshot remove pinned));
        cairn('put', "pin/$_", 'x' x $round) for 'f', "new$round";
        cairn(qw(snapshot create pinned pin/));
    };
    my %notices = (
        open                => sub { read_bytes("$top/f") eq 'x' x $round },
        opendir             => sub { names($top) =~ /new$round/ },
        'stat of a new name' => sub { -e "$top/new$round" },
        'stat, in the end'  => sub { wait_until('the pin to end', sub { -s "$top/f" == $round }) },
        'stat, after a local rmdir' => sub { rmdir $top and !-e "$top/f" and mkdir $top },
    );
    cairn(qw(put pin/f), '');
    $recreate->();
    for my $call (sort keys %notices) {
        opendir my $listing, $top or die "opendir: $!";
        my @names = readdir $listing;
        stat "$top/f" or die "stat: $!" for 1, 2;
        $round++;
        $recreate->() if $call !~ /local/;
        ok($notices{$call}->(), "the listing thread notices a changed snapshot: $call");
    }
    is($shared->unmount, 0, 'unmounted');
    cairn(qw(snapshot remove pinned));
};

subtest 'times and versions' => sub {
    mkdir "$root/doc";
    write_bytes("$root/doc/$_", 'ancient') for 'f', 'still';
    cairn('history', 'keep', 'doc/', '--for', '1h');
    my %version_of;
    for my $text (qw(one two)) {
        write_bytes("$root/doc/f", $text);
        $version_of{$text} = xattr("$root/doc/f", 'user.cairn.version') // die "getxattr: $!";
        is(read_bytes("$root/doc/.cairn-snap/now/f"), $text, 'a relative point is resolved each time');
    }
    is(sh("cp -a $root/doc/.cairn-snap/now $local/now; cat $local/now/f"), 'two', 'cp -a accepts it');
    write_bytes("$root/doc/f.new", 'three', O_WRONLY | O_CREAT | O_EXCL);
    rename "$root/doc/f.new", "$root/doc/f";
    unlink "$root/doc/f";

    my $history  = "$root/doc/.cairn-history";
    my @versions = split / /, names("$history/f");
    is(join(' ', map { read_bytes("$history/f/$_") } @versions), 'ancient one two three', 'a deleted file has its versions, by date');
    like($versions[1], qr/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z_[0-9a-f]{16}-\d+$/, 'named by date and transaction');
    my ($date, $id) = split /_/, $versions[1];
    is(read_bytes("$root/doc/.cairn-snap/$id/f"), 'one', 'the transaction is a point');
    is(read_bytes("$root/doc/.cairn-snap/$id~/f"), 'ancient', 'and so is the instant before it');
    is(sh("cat $history/f.new/*; ls $history/f.new | wc -l"), "three1\n", 'the empty version of O_EXCL is left out');
    is(xattr("$history/f/$versions[1]", 'user.cairn.version'), $version_of{one}, 'a version has its number');
    is(sh("cat $history/still/*"), 'ancient', 'a file that has not changed has one version');
    is(names($history), 'f f.new', 'the files that have changed are listed');
    is(error_of(sub { stat "$history/never" }), 'ENOENT', 'a name that was never used');
    is(error_of(sub { stat "$history/f/other" }), 'ENOENT', 'a version that does not exist');
    is(error_of(sub { unlink "$history/f/$versions[0]" }), 'EROFS', 'versions are read-only');
    is(error_of(sub { stat "$root/doc/.cairn-snap/2001-01-01T00:00:00Z" }), 'ENODATA', 'a date before the rule');

    cairn('history', 'purge', 'doc/f');
    is(error_of(sub { sysopen my $file, "$history/f/$versions[1]", O_RDONLY }), 'ENODATA', 'a purged version is not served from a cache');
};

subtest '-o at' => sub {
    my $past = Cairn::Mount->new(source => $cluster->endpoints . '/tree', options => 'at=before,timeout=30s');
    is(describe($past->root), describe($copy), 'the whole mount shows the snapshot');
    is(error_of(sub { mkdir $past->path('new') }), 'EROFS', 'read-only');
    is(error_of(sub { POSIX::access($past->path('large'), POSIX::W_OK) }), 'EROFS', 'also for access(2)');
    is($past->unmount, 0, 'unmounted');
    for (['at=missing', 'ERR_NOT_FOUND'], ['at=before', 'ERR_NO_HISTORY'], ['at=', 'not a snapshot']) {
        my (undef, undef, $err) = run_command([bin('cairn-fuse'), '-f', '-o', $_->[0], $cluster->endpoints, $past->root], timeout => 20);
        like($err, qr/$_->[1]/, "$_->[0] is refused for all keys");
    }
};

is($mount->unmount, 0, 'the mount ends well');
done_testing;
