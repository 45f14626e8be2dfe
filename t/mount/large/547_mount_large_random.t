#!/usr/bin/perl
# Shows that files of more than 100 MiB behave on two mounts as on a local disk. Random writes,
# appends, truncations, holes, memory mappings, links and renames are each applied to one of the
# mounts and to a local disk. Reads must return the same bytes from both, and so must a comparison
# of all files at the end.
#
# SEED=n repeats a run, CALLS=n makes it longer.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = test_seed;
my $calls = $ENV{CALLS} // 120;
note "SEED=$seed";

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16 --keep-replaced 5s)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $disk = tempdir('cairn-disk-XXXXXX', DIR => '/tmp', CLEANUP => 1);

my ($exit, $out, $err) = run_command(['python3', '-c', <<'P', $seed, $calls, $disk, map { $_->root } @mounts], timeout => 900);
import ctypes, mmap, os, random, sys
seed, calls, disk, *mounts = sys.argv[1:]
random.seed(int(seed))
libc = ctypes.CDLL(None, use_errno=True)
MIB = 1 << 20
names = ['a', 'b', 'c']
done = ['begin']

def fail(what):
    print(*done[-int(os.environ.get('SHOWN', 12)):], sep='\n')
    print('WRONG:', what)
    sys.exit(0)

def some_bytes(most):
    return random.randbytes(random.choice((1, 100, 4096, 70000, random.randrange(1, most))))

def differ(a, b):
    """What of the two results is not the same, briefly."""
    if isinstance(a, bytes) and isinstance(b, bytes) and len(a) == len(b):
        at = next(i for i in range(len(a)) if a[i] != b[i])
        end = next(i for i in range(len(a), 0, -1) if a[i - 1] != b[i - 1])
        return 'from byte %d to %d of %d: %s' % (at, end, len(a), a[at:at + 9]), b[at:at + 9]
    if isinstance(a, (list, tuple)) and isinstance(b, (list, tuple)) and len(a) == len(b):
        i = next(i for i in range(len(a)) if a[i] != b[i])
        x, y = differ(a[i], b[i])
        return '[%d] %s' % (i, x), y
    return tuple('%d bytes' % len(r) if isinstance(r, bytes) else str(r)[:80] for r in (a, b))

def both(root, call):
    """The same on the mount and on the disk: results, or kinds of errors."""
    results = []
    for place in root, disk:
        try:
            results.append(call(place + '/'))
        except OSError as e:
            results.append(e.errno)
    if results[0] != results[1]:
        fail(' but on the disk '.join(str(r) for r in differ(*results)))
    return results[1]

def note(*what): done[-1] += ' ' + ' '.join(str(w) for w in what)

def write(name, spots, is_synced):
    note([(at, len(what)) for at, what in spots])
    def call(root):
        f = os.open(root + name, os.O_RDWR)
        for at, what in spots:
            os.pwrite(f, what, at)
            if is_synced: os.fsync(f)
        os.close(f)
    return call

def append(name, pieces):
    note([len(what) for what in pieces])
    def call(root):
        f = os.open(root + name, os.O_WRONLY | os.O_APPEND)
        for what in pieces: os.write(f, what)
        os.close(f)
    return call

def punch(name, at, size):
    note(at, size)
    def call(root):
        f = os.open(root + name, os.O_RDWR)
        done = libc.fallocate(f, 3, ctypes.c_long(at), ctypes.c_long(size)), ctypes.get_errno()
        os.close(f)
        return done
    return call

def change_map(name, at, what):
    note(at, len(what))
    def call(root):
        f = os.open(root + name, os.O_RDWR)
        size = os.fstat(f).st_size
        if at + len(what) <= size:
            with mmap.mmap(f, 0) as m:
                m[at:at + len(what)] = what
                m.flush()
        os.close(f)
    return call

def read(name, spots):
    note(spots)
    def call(root):
        f = os.open(root + name, os.O_RDONLY)
        got = [os.pread(f, size, at) for at, size in spots], os.fstat(f).st_size, os.fstat(f).st_nlink
        os.close(f)
        return got
    return call

def swap(a, b):
    return lambda root: libc.renameat2(-100, (root + a).encode(), -100, (root + b).encode(), 2)

def replace(name, size, what):
    note(size, len(what))
    def call(root):
        with open(root + name, 'wb') as f:
            f.write(what); f.truncate(size)
    return call

for name in names[:2]:
    both(mounts[0], replace(name, 110 * MIB, random.randbytes(12 * MIB)))
for i in range(int(calls)):
    which = random.randrange(2)
    root, name, other = mounts[which], random.choice(names), random.choice(names)
    size = os.path.getsize(disk + '/' + name) if os.path.exists(disk + '/' + name) else 110 * MIB
    at = lambda: random.choice((0, size, random.randrange(size + 1), random.randrange(size + 1), size + random.randrange(3 * MIB)))
    what = random.choice(('write',) * 8 + ('append',) * 4 + ('read',) * 8 + ('truncate', 'punch', 'map', 'link', 'unlink', 'rename', 'swap', 'replace'))
    done.append('%s %s %s %s' % ('MN'[which], what, name, other))
    if what == 'write': both(root, write(name, [(at(), some_bytes(2 * MIB)) for _ in range(random.randrange(1, 5))], random.random() < .2))
    elif what == 'append': both(root, append(name, [some_bytes(2 * MIB) for _ in range(random.randrange(1, 4))]))
    elif what == 'read': both(root, read(name, [(at(), random.choice((10, 5000, 3 * MIB))) for _ in range(4)]))
    elif what == 'truncate':
        to = random.choice((size - random.randrange(min(size, 9 * MIB) + 1), size + random.randrange(9 * MIB)))
        note(size, to)
        both(root, lambda r: os.truncate(r + name, to))
    elif what == 'punch': both(root, punch(name, at(), random.randrange(1, 3 * MIB)))
    elif what == 'map': both(root, change_map(name, random.randrange(size + 1), some_bytes(9000)))
    elif what == 'link': both(root, lambda r: os.link(r + name, r + other))
    elif what == 'unlink' and random.random() < .5: both(root, lambda r: os.unlink(r + name))
    elif what == 'rename': both(root, lambda r: os.rename(r + name, r + other))
    elif what == 'swap': both(root, swap(name, other))
    elif what == 'replace': both(root, replace(name, random.randrange(105 * MIB, 112 * MIB), some_bytes(9 * MIB)))
for root in mounts:
    done.append('all of %s' % root)
    both(root, lambda r: sorted(os.listdir(r)))
    for name in names:
        for start in range(0, 160 * MIB, 8 * MIB):
            both(root, read(name, [(start, 8 * MIB)]))
print('right')
P
is($exit, 0, 'it runs') or diag $err;
is($out, "right\n", "$calls random operations on large files: the results of a local disk");

done_testing;
