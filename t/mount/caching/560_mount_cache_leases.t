#!/usr/bin/perl
# Shows that a mount that caches names and attributes never returns stale ones. The next stat sees a
# change by another client, whatever the kernel had cached. A repeated lookup costs no request to
# the cluster. If a mount is paused, a writer waits for it only once, and briefly.
#
# Tier: slow
use strict;
use warnings;
use List::Util qw(sum0);
use POSIX ();
use Test::More;
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(cairn);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s');
my ($m, $n) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=30s') } 1, 2;
my @readers;
END { kill 'KILL', @readers if @readers }

# Starts processes that stat a path in a loop, so that the kernel keeps caching it again.
sub look_at {
    my (@paths) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        while (1) { stat $_ for @paths; sleep 0.0005; }
    }
    push @readers, $pid;
}

sub look_no_more {
    kill 'KILL', @readers;
    waitpid $_, 0 for splice @readers;
}

sub total { my ($name) = @_; return sum0 map { $_->{counters}{$name} } $cluster->statuses }
sub requests { total('requests') }

# --- Cached entries cost no requests. After a stall, a mount gets no lease for ten seconds.
mkdir $m->path('d') or die;
write_bytes($m->path('d/f'), 'six by');
is(-s $n->path('d/f'), 6, 'both mounts see a file');
my $quick = 0;
wait_until('the kernel to answer by itself', sub {
    stat $n->path('d/f') for 1 .. 2000;
    my $before = requests();
    stat $n->path('d/f') for 1 .. 2000;
    $quick = requests() - $before;
    return $quick < 500;
}, 120);
cmp_ok($quick, '<', 500, "2000 looks are $quick requests for the nodes");

# --- File contents are cached too
{
    my $bytes = 'a' x 60_000 . 'end';
    write_bytes($m->path("d/page$_"), "$bytes$_") for 1 .. 20;
    my ($asked, $wrong) = (0, 0);
    wait_until('files to be kept', sub {
        my $before = requests();
        for my $n (map { $n->path("d/page$_") } 1 .. 20) { $wrong++ if read_bytes($n) !~ /^a{60000}end\d+$/ }
        return ($asked = requests() - $before) < 20;
    }, 120);
    cmp_ok($asked, '<', 20, "20 files are opened, read and closed, and the nodes hear $asked requests");
    for my $round (1 .. 40) {
        my $path = 'd/page' . (1 + $round % 20);
        my ($there, $here) = map { $_->path($path) } $m, $n;
        my $length = 66_000 + 500 * ($round % 9);    # varies the last page, or where it ends
        my $new = chr(98 + $round % 24) x $length;
        my $by = $round % 4;
        if ($by == 0) { write_bytes($there, $new) }
        elsif ($by == 1) { write_bytes("$there.new", $new); rename "$there.new", $there or die }
        elsif ($by == 2) { cairn('put', $path, $new) }
        else { $new = read_bytes($here) . 'more'; write_bytes($there, 'more', POSIX::O_WRONLY | POSIX::O_APPEND) }
        my $got = read_bytes($here);
        $wrong++ if $got ne $new || -s $here != length $new;
    }
    is($wrong, 0, 'whoever opens a file reads what others have just stored');
}

# The kernel's pages stay with the inode when another host changes a file and then renames it.
{
    write_bytes($m->path('d/before'), 'old');
    read_bytes($n->path('d/before')) for 1 .. 3;
    write_bytes($m->path('d/before'), 'new', POSIX::O_WRONLY);
    rename $m->path('d/before'), $m->path('d/after') or die "rename: $!";
    is(read_bytes($n->path('d/after')), 'new', 'a file that was changed and renamed is read anew');
}

# A file that is open on this host keeps its inode, and the kernel may still find that inode by the
# name.
{
    my ($old, $lost, $mixed) = (0) x 3;
    for my $round (1 .. 40) {
        my ($there, $here) = map { $_->path("d/held$round") } $m, $n;
        write_bytes($there, 'x' x 9000);
        stat $here for 1 .. 3;
        open my $file, '<', $here or die "$here: $!";
        read $file, my $begin, 5000;
        write_bytes("$there.new", 'y' x (10 + $round));
        $round % 2 ? rename "$there.new", $there : write_bytes($there, 'y' x (10 + $round));
        $old++ if (-s $here // 'nothing') ne 10 + $round;
        $lost++ if (-s $file // 'nothing') ne 9000;
        local $/;
        $mixed++ if $begin . <$file> ne 'x' x 9000;
    }
    is($old, 0, 'the name of an open file shows the one that took its place');
    is($lost, 0, 'the descriptor shows the one that was opened');
    is($mixed, 0, 'and reads that to its end');
}

# A process rewrites a file that others on its host are reading. They see that at once, as on a
# disk, although the kernel has the old pages.
{
    my $path = $m->path('d/page3');
    write_bytes($path, 'old' x 5000);
    read_bytes($path) for 1 .. 5;
    open my $file, '<', $path or die;
    sysread $file, my $begin, 100;
    my $writer = open(my $said, '-|') // die "fork: $!";
    if ($writer == 0) {
        # Its open files are closed when it exits.
        $SIG{TERM} = sub { POSIX::_exit(close(STDERR) ? 0 : 1) };
        open STDERR, '>', $path or POSIX::_exit(1);
        syswrite STDERR, 'n' x 40_000;
        syswrite STDOUT, "written\n";
        sleep 1 while 1;
    }
    is(scalar <$said>, "written\n", 'another program writes it');
    is(-s $file, 40_000, 'a reader sees the new size');
    sysread $file, my $rest, 50_000;
    is($rest, 'n' x 39_900, 'and the new bytes');
    kill 'TERM', $writer;
    waitpid $writer, 0;
    is(-s $path, 40_000, 'then it is there');
    is(read_bytes($path), 'n' x 40_000, 'whole');
    close $file;
}

# --- Entries that were just listed
my $stale = 0;
for my $i (1 .. 20) {
    cairn('put', 'd/listed', 'x');
    names($n->path('d'));
    cairn('put', 'd/listed', 'longer');
    $stale++ if -s $n->path('d/listed') != 6;
}
is($stale, 0, 'a listing is not taken for what is there behind it');
$stale = 0;
for my $i (1 .. 20) {
    write_bytes($m->path("d/linked$i"), 'five5');
    stat $n->path("d/linked$i") for 1 .. 3;
    link $m->path("d/linked$i"), $m->path("d/name$i") or die;
    my @seen = stat $n->path("d/linked$i");
    $stale++ if $seen[7] != 5;
}
is($stale, 0, 'nor a name for an empty file');

# --- Changes by other clients
look_at($n->path('d/f'), $n->path('d/gone'), $n->path('d'));
look_at($n->path('d/f'), $n->path('d/gone'));
my @old;
my ($late, $lost, $ghosts) = (0) x 3;
for my $size (1 .. 150) {
    cairn('put', 'd/f', 'x' x $size);
    my $seen = -s $n->path('d/f') // 'nothing';
    push @old, "$seen instead of $size" if $seen ne $size;
}
is("@old", '', 'after each put the next stat shows the new size');
for (1 .. 60) {
    cairn('put', 'd/gone', 'here');
    $late++ if !-e $n->path('d/gone');
    cairn('del', 'd/gone');
    $ghosts++ if -e $n->path('d/gone');
}
is($late, 0, 'a file that was made is there at once');
is($ghosts, 0, 'and one that was removed is gone');
my ($modes, $kinds) = (0, 0);
for my $round (1 .. 40) {
    my $mode = $round % 2 ? 0600 : 0644;
    chmod $mode, $m->path('d/f');
    $modes++ if ((stat $n->path('d/f'))[2] & 07777) != $mode;
    rename $m->path('d/f'), $m->path('d/g') or die "rename: $!";
    $lost++ if -e $n->path('d/f') || !-e $n->path('d/g');
    rename $m->path('d/g'), $m->path('d/f') or die "rename: $!";
    $lost++ if !-e $n->path('d/f') || -e $n->path('d/g');
    mkdir $m->path('d/gone') or die "mkdir: $!";
    $kinds++ if !-d $n->path('d/gone');
    rmdir $m->path('d/gone') or die "rmdir: $!";
    write_bytes($m->path('d/gone'), 'a file now');
    $kinds++ if !-f $n->path('d/gone') || read_bytes($n->path('d/gone')) ne 'a file now';
    unlink $m->path('d/gone') or die "unlink: $!";
    $kinds++ if -e $n->path('d/gone');
}
is($modes, 0, 'modes that another mount sets are right at once');
is($lost, 0, 'a renamed file has one name, and that is the new one');
is($kinds, 0, 'what was a folder can be a file');
cairn('put', 'rows/1', 'a');
ok(-d $n->path('rows'), 'a folder without a record');
look_at($n->path('rows'));
my $rows = 0;
for (1 .. 40) {
    cairn('del', 'rows/1');
    $rows++ if -e $n->path('rows');
    cairn('put', 'rows/1', 'a');
    $rows++ if !-d $n->path('rows');
}
is($rows, 0, 'comes and goes with its rows');
look_no_more();

# --- Absent names and symbolic links, which the kernel uses without asking for attributes
{
    my $wrong = 0;
    for my $round (1 .. 10) {
        my ($there, $here) = map { $_->path("quiet$round") } $m, $n;
        mkdir $there or die "mkdir: $!";
        mkdir "$there/$_" or die "mkdir: $!" for qw(a b c);
        symlink 'old', "$there/b/link" or die "symlink: $!";
        for (1 .. 3) { stat "$here/$_/absent" for qw(a c); $wrong++ if readlink("$here/b/link") ne "old" }
        write_bytes("$there/a/absent", 'x');
        $wrong++ if !-e "$here/a/absent";
        cairn('put', "quiet$round/b/link", 'new');
        $wrong++ if readlink("$here/b/link") ne 'new';
        rename "$here/c", "$here/moved" or die "rename: $!";
        write_bytes("$there/moved/absent", 'x');
        $wrong++ if !-e "$here/moved/absent";
    }
    is($wrong, 0, 'an absent name appears at once, and a link has its new target');
}

# --- Two hosts take jobs from one spool directory. Each rename holds its host's directory lock
# while the other host is recalled; a recall that needed that lock would have to lapse. A stall
# causes a lapse too, so the gate leaves that check to t/sim/mount/spool.c.
sub lapses { total('holders_lapsed') }

# A mount that has lapsed gets no lease for ten seconds, and could not lapse again. So every round
# has new mounts. A mount that is starved of CPU lapses too, so root raises their priority.
my $recalls = 0;
for my $spool (map {"spool$_"} 1 .. 5) {
    $_->unmount eq '0' and $_->mount or die $_->log_text for $m, $n;
    setpriority 0, s{.*/}{}r, -10 for map { glob '/proc/' . $_->pid . '/task/*' } $m, $n;
    my @jobs = map {"job$_"} 1 .. 12;
    mkdir $m->path($spool) or die "mkdir: $!";
    write_bytes($m->path($spool, $_), $_) for @jobs;
    my ($lapses, $before) = (lapses(), total('holders_asked'));
    my @takers = map {
        my ($path, $host) = (($m, $n)[$_]->path($spool), $_);
        my $pid = open(my $said, '-|') // die "fork: $!";
        if ($pid == 0) {
            for my $job ($host ? reverse @jobs : @jobs) {
                stat "$path/$_" for @jobs;
                syswrite STDOUT, "$job\n" if rename "$path/$job", "$path/$job.$host";
            }
            POSIX::_exit(0);
        }
        $said;
    } 0, 1;
    my @taken = sort map { split ' ', do { local $/; <$_> } // '' } @takers;
    is("@taken", join(' ', sort @jobs), "$spool: two hosts rename in one directory, and each job is taken once");
    $recalls += total('holders_asked') - $before;
    timing_ok(lapses(), '==', $lapses, 'no recall is stuck');
}
cmp_ok($recalls, '>', 0, 'leases were recalled');

# --- A paused mount. A node counts a lapse whenever it has waited for a holder until the end.
# The other mount ends first, so that it cannot lapse.
is($m->unmount, 0, 'the mount ends well');
my ($paused, $lapses) = (0);
wait_until('a write to wait for the paused mount', sub {
    kill 'CONT', $n->pid;
    my $key = 'paused' . ++$paused . '/f';
    cairn('put', $key, 'x');
    stat $n->path($key) for 1 .. 3;
    my $before = lapses();
    kill 'STOP', $n->pid;
    my $from = time;
    cairn('put', $key, 'y');
    timing_ok(time - $from, '<', 3, 'a writer waits no longer than a lease lasts') if $paused == 1;
    return ($lapses = lapses()) > $before;
}, 120);
wait_until('every node to give up', sub { total('holders') == 0 });
$lapses = lapses();
cairn('put', $_, 'y' x 12) for ("paused$paused/f", 'd/f') x 5;
is(lapses(), $lapses, 'later writes do not wait for it');
kill 'CONT', $n->pid;
is(-s $n->path('d/f'), 12, 'when it goes on, it shows what there is now');

# --- A node that may have granted cache leases waits out the lease grace period when it starts
$m->mount;
ok(-e $cluster->folder(1) . '/vows', 'the nodes remember that they have granted leases');
$cluster->kill9($_) for $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
is(cairn('get', 'd/f'), 'y' x 12, 'the cluster is back after all were killed');
is(-s $n->path('d/f'), 12, 'and the mounts go on');

is($_->unmount, 0, 'the mount ends well') for $m, $n;
done_testing;
