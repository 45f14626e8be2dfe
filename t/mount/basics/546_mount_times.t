#!/usr/bin/perl
# Shows the times of files and directories on a mount. A file's mtime is that of its last write, not
# of its close. A host with a wrong clock stores no wrong times. Access times can be set. No time
# lies in the future, however many renames and links there are. Also shows that two large files can
# be exchanged atomically.
#
# Tier: slow
use strict;
use warnings;
use Cwd qw(abs_path);
use POSIX ();
use Test::More;
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names);
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my $m = $mount->root;

# Another host, whose clock is an hour behind.
my $clock = $cluster->folder . '/clock.shim';
open my $file, '>:raw', $clock or die "$clock: $!";
print $file pack('q4', -3600e6, 0, 0, 0) or die;
close $file or die;
my $late = do {
    local @ENV{qw(LD_PRELOAD CAIRN_SHIM)} = (abs_path($ENV{BUILD} // 'build') . '/t/shim.so', $clock);
    Cairn::Mount->new(source => $cluster->endpoints);
};
my $n = $late->root;

sub py {
    my ($exit, $out, $err) = run_command(['python3', '-c', "import os, sys, time; m, n = sys.argv[1:]\n$_[0]", $m, $n]);
    return $exit eq '0' ? $out : (split /\n/, $err)[-1];
}

write_bytes("$m/first", 'x');
is(py(<<'P'), "ok ok\n", 'a file has the time of its last write');
f = open(m + '/slow', 'w'); begin = time.time(); f.write('x'); f.flush(); t = time.time()
time.sleep(1.2); f.close()
print(*('ok' if begin - .5 < os.stat(root + '/slow').st_mtime < t + .5 else os.stat(root + '/slow').st_mtime - t for root in (m, n)))
P
is(py(<<'P'), "ok\n" x 8, 'a host whose clock is wrong dates its files and folders as others do');
t = time.time()
os.mkdir(n + '/d'); open(n + '/d/f', 'w').write('x')
g = open(n + '/d/g', 'w'); g.write('x'); g.flush(); time.sleep(1.2); g.close()
os.mkdir(n + '/d/e'); took = time.time() - t
time.sleep(1.2)
for name in 'd', 'd/f', 'd/g', 'd/e':
    for root in m, n:
        off = os.stat(root + '/' + name).st_mtime - t
        print('ok' if -.5 < off < took + 3.8 else (root, name, off))
P
is(py(<<'P'), "True True True\n", 'a folder changes when a name comes, not when the cluster hears of its time; and by chmod');
changed = lambda: os.stat(m + '/came').st_ctime_ns
os.mkdir(m + '/came'); open(m + '/came/1', 'w').close(); time.sleep(.1); open(m + '/came/2', 'w').close()
one = changed(); time.sleep(2.3); other = changed(); t = time.time(); os.chmod(m + '/came', 0o700)
print(one // 1000 == other // 1000, other < changed(), changed() / 1e9 > t - 1)
P
is(py(<<'P'), "1000.0 2000.0 7\n", 'a time of access can be set');
os.utime(m + '/first', (1000, 2000)); s = os.stat(m + '/first')
os.utime(m + '/first', ns=(7000, 9000))
print(s.st_atime, s.st_mtime, os.stat(m + '/first').st_atime_ns // 1000)
P
{
    my $file = $mount->path('first');
    my @before = Time::HiRes::stat($file);
    system('touch', '-a', '-d', '@5000', $file) == 0 or die 'touch failed';
    my @after = Time::HiRes::stat($file);
    is("@after[8, 9]", "5000 $before[9]", 'the access time can be set alone');
    cmp_ok($after[10], '>', $before[10], 'and that moves the ctime');
}

# An incremental tar finds a moved file only by its ctime.
is(py(<<'P'), "True True\n", 'the rename of a hard link moves the ctime on both hosts');
open(m + '/first', 'w').close(); os.link(m + '/first', m + '/second')
before = max(os.stat(root + '/second').st_ctime_ns for root in (m, n))
time.sleep(.1); os.rename(m + '/second', m + '/third')
print(*(os.stat(root + '/third').st_ctime_ns > before for root in (m, n)))
P

# Each rename and each link is a transaction across several nodes, which exchange the log's time.
# New files get that time.
{
    my $three = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
    my ($new, @busy) = map { Cairn::Mount->new(source => $three->endpoints) } 1 .. 3;
    my ($end, $files, $latest) = (time + 4, 0, -1);
    mkdir $new->path('d');
    my @children = map {
        my $folder = $_->path('d');
        my $pid = fork // die;
        if (!$pid) {
            while (time < $end) {
                my ($one, $other) = map { "$folder/" . int rand 4 } 1, 2;
                write_bytes($one, 'x');
                rename $one, $other;
                link $other, $one;
            }
            POSIX::_exit(0);
        }
        $pid;
    } @busy;
    while (time < $end) {
        my $path = $new->path('new' . $files++);
        write_bytes($path, 'x');
        my $ahead = (Time::HiRes::stat($path))[9] - time;
        $latest = $ahead if $ahead > $latest;
    }
    waitpid $_, 0 for @children;
    cmp_ok($latest, '<=', 0, "none of $files new files is of the future");
}

# renameat2 with RENAME_EXCHANGE.
is(py(<<'P'), "True True 0 True True 0 True True\n", 'two large files change places, and a large and a small one');
import ctypes
libc = ctypes.CDLL(None)
def swap(a, b): return libc.renameat2(-100, (m + a).encode(), -100, (m + b).encode(), 2)
def has(name, what): return open(n + name, 'rb').read() == what
a, b, c = os.urandom(9 << 20), os.urandom(17 << 20), b'small'
for name, what in ('/a', a), ('/b', b), ('/c', c): open(m + name, 'wb').write(what)
print(has('/a', a), has('/b', b), swap('/a', '/b'), has('/a', b), has('/b', a), swap('/c', '/a'), has('/a', c), has('/c', b))
P
is(py("open(n + '/c', 'ab').write(b'more'); os.truncate(m + '/b', 5); print(os.path.getsize(m + '/c') - (17 << 20), os.path.getsize(n + '/b'))"), "4 5\n", 'and can be changed on');
is(py(<<'P'), "0 True\n", 'so do directories with large files of the same names');
import ctypes
values = {d + f: os.urandom(9 << 20) for d in ('/x', '/y') for f in ('/1', '/2')}
for d in '/x', '/y': os.mkdir(m + d)
for name, what in values.items(): open(m + name, 'wb').write(what)
print(ctypes.CDLL(None).renameat2(-100, (m + '/x').encode(), -100, (m + '/y').encode(), 2),
      all(open(n + to + f, 'rb').read() == values[was + f] for was, to in (('/x', '/y'), ('/y', '/x')) for f in ('/1', '/2')))
P

done_testing;
