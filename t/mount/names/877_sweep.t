#!/usr/bin/perl
# Shows that a node frees unreachable extended attributes by itself, and none that a file, a lock,
# a snapshot or a running program needs. The node's monotonic clock jumps, so that days pass at once.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Fcntl qw(:flock O_RDWR);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must fails);
use Cairn::Mount qw(write_bytes xattr);
use Cairn::Seed;
use Cairn::Sweep qw(skip_hours passes sweep lists set_attribute);

use constant { O_TMPFILE => 0x410000, AT_FDCWD => -100, AT_SYMLINK_FOLLOW => 0x400 };

my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1,
    args => [qw(--partitions 16 --flush-idle-ms 10)]);
my $shim = $cluster->folder . '/mount.shim';
my $hours = 0;
local $SIG{PIPE} = 'IGNORE';

# Lets two hours pass for the mount.
sub move_mount_clock {
    sysopen my $file, $shim, O_RDWR | Fcntl::O_CREAT or die "$shim: $!";
    syswrite($file, pack 'q6', map { $_ * $hours * 3600 * 1_000_000 } 1, 0, 0, 0, 0, 1) or die;
    $hours += 2;
    return;
}

move_mount_clock();
my $library = abs_path($ENV{BUILD} // 'build') . '/t/shim.so';
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s',
    launcher => [ 'env', "LD_PRELOAD=$library", "CAIRN_SHIM=$shim" ]);

sub make_file {
    my ($name) = @_;
    write_bytes($mount->path($name), $name);
    set_attribute($mount->path($name), $name);
    return $mount->path($name);
}

sub expire {
    my ($key) = @_;
    must($cluster, qw(ttl --set 1ms), $key);
    return wait_until('the expiry', sub { fails($cluster, 'get', $key) });
}

sub make_tmpfile {
    my ($where, $word) = @_;
    sysopen my $file, $where->root, O_TMPFILE | O_RDWR, 0644 or die "O_TMPFILE: $!";
    set_attribute($file, $word);
    return $file;
}

sub link_tmpfile {
    my ($file, $path) = @_;
    my $from = '/proc/self/fd/' . fileno $file;
    syscall(265, AT_FDCWD, $from, AT_FDCWD, $path, AT_SYMLINK_FOLLOW) == 0 or die "linkat: $!";
    return close $file;
}

sub list_versions { return must($cluster, qw(-o json scan .cairn-xattrs/)) }

subtest 'expired files' => sub {
    must($cluster, qw(history keep expired --for 30d));
    make_file($_) for qw(expired kept linked locked);
    link($mount->path('linked'), $mount->path('other')) or die "link: $!";
    mkdir $mount->path('directory') or die "mkdir: $!";
    set_attribute($mount->path('directory'), 'directory');
    open my $locked, '<', $mount->path('locked') or die "open: $!";
    flock $locked, LOCK_EX or die "flock: $!";
    must($cluster, qw(snapshot create before));
    expire($_) for qw(expired locked);

    is(sweep($cluster, 2), 'freed=0 waiting=2 held=no', 'two passes free nothing');
    is(sweep($cluster, 1), 'freed=1 waiting=1 held=no', 'the third does');
    is(lists($cluster), 'directory kept linked locked', 'a locked file keeps its list');
    close $locked;
    wait_until('the list of the unlocked file', sub { sweep($cluster, 1) =~ /waiting=0/ });
    is(lists($cluster), 'directory kept linked', 'until it is unlocked');

    my $idle = sub { my $before = passes($cluster); skip_hours($cluster, 24); sleep 0.5; passes($cluster) == $before };
    ok(wait_until('a day without a pass', $idle), 'an idle cluster is left alone');

    is(xattr($mount->path('.cairn-snap/before/expired'), 'user.a'), '<expired>', 'a snapshot has the list');
    must($cluster, qw(undo expired --to before));
    is(xattr($mount->path('expired'), 'user.a'), '<expired>', 'and an undo restores it');
    unlink map { $mount->path($_) } qw(expired linked other) or die "unlink: $!";
    rmdir $mount->path('directory') or die "rmdir: $!";
    wait_until('the deletions', sub { eval { lists($cluster) eq 'kept' } });
};

subtest 'open files without a record' => sub {
    my $unnamed = make_tmpfile($mount, 'unnamed');
    open my $removed, '<', make_file('removed') or die "open: $!";
    unlink $mount->path('removed') or die "unlink: $!";
    for (1 .. 2) {
        is(sweep($cluster, 2), 'freed=0 waiting=2 held=no', 'the sweep finds their lists');
        my %old = map { $_ => 1 } list_versions() =~ /"version": ?(\d+)/g;
        wait_until('the mount to rewrite them', sub {
            move_mount_clock();
            -e $mount->path('absent');
            return 1 == grep { $old{$_} } list_versions() =~ /"version": ?(\d+)/g;
        });
    }
    is(lists($cluster), 'kept removed unnamed', 'but the mount keeps them');
    close $removed;
    wait_until('the deletion', sub { eval { lists($cluster) eq 'kept unnamed' } });

    sweep($cluster, 3);
    is(lists($cluster), 'kept', 'the list of a mount that stands still is freed');
    is(xattr('/proc/self/fd/' . fileno $unnamed, 'user.a'), '<unnamed>', 'the mount has a copy');
    kill 'STOP', $mount->pid;
    sysopen my $file, $shim, O_RDWR or die "$shim: $!";    # as after a suspend: only the date moves
    syswrite($file, pack 'q', ($hours + 48) * 3600 * 1_000_000) or die;
    kill 'CONT', $mount->pid;
    link_tmpfile($unnamed, $mount->path('named'));
    eval { wait_until('the list', sub { lists($cluster) eq 'kept unnamed' }) };
    is(lists($cluster), 'kept unnamed', 'and stores it with the file');
    is(xattr($mount->path('named'), 'user.a'), '<unnamed>', 'which has its attribute');
};

sub end_hold {
    wait_until('the client to be gone', sub {
        fails($cluster, qw(del .cairn-locks/sweep-hold/));
        must($cluster, qw(put change), rand);
        sleep 0.1;
        return sweep($cluster, 1) =~ /held=no/;
    });
    return;
}

subtest 'an import that waits for its input' => sub {
    my $pid = open my $import, '|-', bin('cairn'), '--endpoints', $cluster->endpoints,
        qw(--timeout 60s import --format jsonl -) or die "import: $!";
    $import->autoflush(1);
    print {$import} qq({"key":"slow","value":"","xattrs":{"user.a":"<slow>"}}\n), "\n" x 200_000;
    wait_until('its list', sub { lists($cluster) =~ /slow/ });
    is(sweep($cluster, 4), 'freed=0 waiting=0 held=yes', 'holds the sweep back');
    ok(close $import, 'it ends');
    is(xattr($mount->path('slow'), 'user.a'), '<slow>', 'and its file has the attribute');
};

done_testing();
