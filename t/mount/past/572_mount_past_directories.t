#!/usr/bin/perl
# Deleted directories in `.cairn-history`, who may remove a snapshot, what `mkdir .cairn-snap/NAME`
# stores first, and `-o nohistory`.
#
# Tier: short
use strict;
use warnings;
use Fcntl qw(:DEFAULT :flock);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Past qw(start_cluster cairn);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my ($ANN, $BOB) = (1001, 1002);
my $cluster = start_cluster(nodes => 1);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'allow_other,timeout=30s');
chmod 0755, $mount->{folder};
my $root = $mount->root;
cairn(qw(history keep), $_, qw(--for 1h)) for qw(top/ whole/);

# Runs a script in the mount as a user. Returns what it prints, or "denied".
sub as {
    my ($uid, $script) = @_;
    my (undef, $out, $err) = run_command(['setpriv', "--reuid=$uid", "--regid=$uid", '--clear-groups',
        'env', 'LC_ALL=C', 'sh', '-ec', "cd $root; $script"]);
    return $err =~ /Permission denied/ ? 'denied' : $out . $err;
}

# The files of each version of a directory, oldest first.
sub versions {
    return as(0, "cd $_[0]; for v in *; do (cd \$v; echo \$(find . -type f | sort | cut -c3-)); done");
}

subtest 'a deleted directory' => sub {
    is(as(0, 'mkdir -m 777 top; cd top; mkdir -p src/lib kept; echo 1 >src/a; ln src/a src/h; echo 2 >src/lib/b; '
        . 'echo 3 >kept/c; mv kept/c kept/d; rm -r src'), '', 'rm -r');
    is(names("$root/top/.cairn-history"), 'src', 'is listed, and one without deletions is not');
    like(names("$root/top/.cairn-history/src"), qr/^\d{4}-\S+Z_before_[0-9a-f]{16}-\d+$/, 'it has one version');
    is(as(0, 'cd top; cp -a .cairn-history/src/* src; cat src/a src/h src/lib/b'), "1\n1\n2\n", 'which is whole');
    is(as(0, 'cd top; rm src/h; echo 4 >src/new; mv src moved'), '', 'a deletion, a write and a rename');
    is(versions('top/.cairn-history/src'), "a h lib/b\na h lib/b\na lib/b new\n", 'each series of deletions has a version');
    is(as(0, 'cd top; echo file >src; cat .cairn-history/src/$(ls .cairn-history/src | tail -1)'), "file\n",
        'a file with that name has its versions beside them');
    like(as(0, 'touch top/.cairn-history/src/*before*/x'), qr/No such file|Read-only/, 'nothing can be written');

    cairn('put', 'top/implicit/k', 'v');
    cairn('del', 'top/implicit/k');
    is(versions('top/.cairn-history/implicit'), "k\n", 'a directory that only keys made');
    cairn('put', "top/keys/$_", 'v') for qw(a/1 a/2 b/1);
    is(as(0, 'rm -r top/keys') . versions('top/.cairn-history/keys'), "a/1 a/2 b/1\n", 'has one version after rm -r too');
};

subtest 'a directory that alone has history' => sub {
    is(error_of(sub { opendir my $d, "$root/.cairn-history/whole" }), 'ENODATA', 'is absent before a deletion');
    is(as(0, 'mkdir whole snapped; touch whole/w snapped/s; mkdir snapped/.cairn-snap/own; rm -r whole snapped'), '', 'rm -r');
    is(names("$root/.cairn-history"), 'snapped top whole', 'the parent lists it, for a rule or for a snapshot');
    is(versions('.cairn-history/whole'), "w\n", 'the version from the rule');
    like(names("$root/.cairn-history/snapped"), qr/^\S+Z_snapshot_own$/, 'the snapshot');
    is(versions('.cairn-history/snapped'), "s\n", 'with its files');
    like(as(0, 'mkdir none; ls none/.cairn-history'), qr/No data available/, 'without any history, the listing fails');
};

subtest 'permissions' => sub {
    is(as($ANN, 'cd top; mkdir -p open private closed/sub; for d in open private closed/sub; do echo x >$d/f; done; '
        . 'chmod 700 private closed; rm -r open private closed'), '', 'Ann removes directories');
    is(as($BOB, 'cat top/.cairn-history/open/*/f'), "x\n", 'Bob reads one that he could read');
    my $version = names("$root/top/.cairn-history/private");
    for my $script ("cat top/.cairn-history/private/$version/f", "ls top/.cairn-history/private/$version") {
        is(as($ANN, $script), as(0, $script), 'Ann sees her private one');
        is(as($BOB, $script), 'denied', 'Bob does not');
    }
    as($BOB, 'mkdir top/closed');
    is(as($BOB, 'ls top/closed/.cairn-history'), '', 'a new directory does not list the subdirectories of an old one');
    $version = names("$root/top/closed/.cairn-history/sub");
    is(as($BOB, "cat top/closed/.cairn-history/sub/$version/f"), 'denied', 'nor does it open them');
    as($ANN, 'mkdir -m 700 top/open');
    $version = names("$root/top/.cairn-history/open");
    is(as($BOB, "cat top/.cairn-history/open/$version/f"), 'denied', 'the present mode counts too');
};

subtest 'removing snapshots' => sub {
    my $refused = qr/Operation not permitted/;
    as($ANN, 'mkdir -m 777 top/team');
    cairn(qw(snapshot create nightly top/team/));
    like(as($ANN, 'rmdir top/team/.cairn-snap/nightly'), $refused, "the directory's owner cannot remove an administrator's");
    is(as($BOB, 'cd top/team/.cairn-snap; mkdir bob1 bob2'), '', 'Bob creates two');
    like(as($ANN, 'rmdir top/team/.cairn-snap/bob1'), $refused, 'nor can she remove his');
    is(names("$root/top/team/.cairn-snap"), 'bob1 bob2 nightly', 'all are there');
    $mount->unmount;
    $mount->mount;
    is(as($BOB, 'rmdir top/team/.cairn-snap/bob1'), '', 'he can, also after the mount has restarted');
    is(as(0, 'cd top/team/.cairn-snap; rmdir bob2 nightly'), '', 'root can remove any');
};

subtest 'mkdir stores open files first' => sub {
    my $d = "$root/open";
    mkdir $d;
    write_bytes("$d/$_", 'old') for qw(log edited rewritten locked);
    my %flags = (log => O_APPEND, edited => 0, rewritten => O_TRUNC, locked => 0, new => O_CREAT);
    my %files;
    for my $name (sort keys %flags) {
        sysopen $files{$name}, "$d/$name", O_WRONLY | $flags{$name} or die "$name: $!";
    }
    flock $files{locked}, LOCK_EX or die "flock: $!";
    syswrite $_, 'NEW' for values %files;
    ok(mkdir("$d/.cairn-snap/s"), 'a snapshot');
    is(join(' ', map { read_bytes("$d/.cairn-snap/s/$_") } qw(log edited new)), 'oldNEW NEW NEW', 'has appends, edits and new files');
    is(join(' ', map { read_bytes("$d/.cairn-snap/s/$_") } qw(rewritten locked)), 'old old', 'but no unfinished rewrite, and no edit under a lock');
    is(scalar(grep { close $_ } values %files), 5, 'the writers notice nothing');
    is(join(' ', map { read_bytes("$d/$_") } qw(log rewritten locked)), 'oldNEW NEW NEW', 'and lose nothing');
};

subtest '-o nohistory' => sub {
    my $hidden = Cairn::Mount->new(source => $cluster->endpoints, options => 'nohistory,timeout=30s');
    is(error_of(sub { stat $hidden->path("open/$_") }), 'ENOENT', "hides $_") for qw(.cairn-snap .cairn-snap/s/log .cairn-history);
    is(error_of(sub { mkdir $hidden->path('open/.cairn-snap') }), 'EROFS', 'the names stay reserved');
    is(read_bytes($hidden->path('open/log')), 'oldNEW', 'the present is there');
    is($hidden->unmount, 0, 'it ends');
};

is($mount->unmount, 0, 'the mount ends');
done_testing;
