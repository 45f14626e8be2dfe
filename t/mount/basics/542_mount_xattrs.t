#!/usr/bin/perl
# Shows extended attributes on two mounts of one cluster. They can be set and read, survive when the
# file is renamed, copied or rewritten, and are deleted with it. The test also covers two hosts that
# set attributes concurrently, the limits, and attributes that cannot be set.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($m, $n) = map { $_->root } @mounts;

# Runs Python code with the os module and the mounts m and n. Returns its output, or the last line
# of its error.
sub py {
    my ($exit, $out, $err) = run_command(['python3', '-c', "import os, sys; m, n = sys.argv[1:]\n$_[0]", $m, $n]);
    return $exit eq '0' ? $out : (split /\n/, $err)[-1];
}
sub sh { my ($exit, $out, $err) = run_command(['sh', '-c', "cd $m && $_[0]"]); return $out . $err . ($exit eq '0' ? '' : "exit $exit"); }
# Returns all attributes of a file, as another host sees them.
sub all { return py("p = n + '/$_[0]'\nprint(*(a + '=' + os.getxattr(p, a).decode() for a in sorted(os.listxattr(p))), end='')"); }

write_bytes("$m/f", 'content');
is(all('f'), '', 'none');
py("os.setxattr(m + '/f', 'user.a', b'one'); os.setxattr(n + '/f', 'user.b', b'two')");
is(all('f'), 'user.a=one user.b=two', 'two hosts set one each');
is(sh('mv f g && chmod 600 g && echo more >>g && echo new >g && touch g'), '', 'the file is renamed and written');
is(all('g'), 'user.a=one user.b=two', 'and keeps them');
is(sh('cp --preserve=xattr g h && cat h'), "new\n", 'cp --preserve=xattr');
is(all('h'), 'user.a=one user.b=two', 'copies them');
py("os.setxattr(m + '/h', 'user.a', b'other'); os.removexattr(m + '/h', 'user.b')");
is(all('h') . ' | ' . all('g'), 'user.a=other | user.a=one user.b=two', 'the copy has its own');
is(sh('mv h g'), '', 'one file replaces the other');
is(all('g'), 'user.a=other', 'with what it has');

is(sh('head -c 9M /dev/zero >large'), '', 'a large file');
py("os.setxattr(m + '/large', 'user.a', b'kept')");
is(($cluster->cairn('append', 'large', 'line'))[0], 0, 'to which the command line appends');
is(all('large'), 'user.a=kept', 'keeps them');
unlink "$m/large";

is(py("os.mkdir(m + '/d'); os.setxattr(m + '/d', 'user.d', b'folder'); open(m + '/d/x', 'w').close(); os.setxattr(m + '/d/x', 'user.x', b'')"), '', 'on a folder');
is(sh('chmod 700 d && mv d e && stat -c %a e'), "700\n", 'which is renamed');
is(all('e') . ' | ' . all('e/x'), 'user.d=folder | user.x=', 'it and what is in it keep theirs');

# A directory that exists only through the keys below it gets its own record, as with chmod.
$cluster->cairn('put', $_, 'x') for qw(e/implied/x e/top/x e/taken/);
like(py("os.removexattr(m + '/e/implied', 'user.i')"), qr/Errno 61/, 'a folder without a record has none');
is(py("os.setxattr(m + '/e/implied', 'user.i', b'set')"), '', 'gets one');
is(all('e/implied') . ' | ' . names("$n/e/implied"), 'user.i=set | x', 'and shows it');
like(py("os.setxattr(m + '/e/taken', 'user.i', b'')"), qr/^PermissionError/, 'unless a file has the key of its record');
is(read_bytes("$n/e/taken/%E"), 'x', 'which stays a file');
{
    my $below = Cairn::Mount->new(source => $cluster->endpoints . '/e/top');
    is(py("os.setxattr('" . $below->root . "', 'user.t', b'top')") . all('e/top'), 'user.t=top', 'so does the top of a mounted prefix');
    is(py("print(os.listxattr(m))"), "[]\n", 'the top of the whole keyspace lists none');
    $below->unmount;
}

like(py("os.setxattr(m + '/g', 'user.a', b'', os.XATTR_CREATE)"), qr/^FileExistsError/, 'XATTR_CREATE');
like(py("os.setxattr(m + '/g', 'user.new', b'', os.XATTR_REPLACE)"), qr/Errno 61/, 'XATTR_REPLACE');
like(py("os.removexattr(m + '/g', 'user.new')"), qr/Errno 61/, 'removing none');
like(py("[os.setxattr(m + '/g', 'user.%d' % i, b'x' * 60000) for i in range(9)]"), qr/Errno 28/, 'too many bytes');
like(py("os.setxattr(m + '/g', '$_', b'')"), qr/Errno 95/, "$_ can not be set") for qw(user.cairn.version trusted.x system.posix_acl_access);
is(py("p = m + '/g'\nprint(os.getxattr(p, 'user.cairn.size').decode())"), "4\n", 'but user.cairn.… can be read');

is(py(<<'P'), "True True\n", 'each change moves the ctime on all hosts, and not the mtime');
def times(): s = os.stat(n + '/g'); return s.st_ctime_ns, s.st_mtime_ns
a = times(); os.setxattr(m + '/g', 'user.time', b'')
b = times(); os.removexattr(m + '/g', 'user.time')
c = times(); print(a[0] < b[0] < c[0], a[1] == c[1])
P

is(py("f = os.open(m + '/open', os.O_RDWR | os.O_CREAT); os.fsync(f); os.setxattr(f, 'user.a', b'stays'); os.unlink(m + '/open'); os.listdir(m); print(os.getxattr(f, 'user.a').decode())"),
    "stays\n", 'an unlinked file keeps them while it is open');

# Two hosts set attributes concurrently, including a file's first attribute.
is(py(<<'P'), "40\n", 'none is lost');
import threading
open(m + '/both', 'w').close()
def put(root, name):
    for i in range(20): os.setxattr(root + '/both', 'user.%s%d' % (name, i), b'x')
threads = [threading.Thread(target=put, args=a) for a in ((m, 'm'), (n, 'n'))]
[t.start() for t in threads]; [t.join() for t in threads]
print(len(os.listxattr(m + '/both')))
P

# A file's first attribute is set while this host has unstored writes.
for my $flag (qw(O_TRUNC O_APPEND O_WRONLY)) {
    my $after = $flag eq 'O_APPEND' ? 'oldnew' : 'new';
    write_bytes("$m/busy", 'old');
    is(py(<<"P"), '', "$flag: two hosts set one each before the close");
f = os.open('$m/busy', os.O_WRONLY | os.$flag); os.write(f, b'new')
os.setxattr(f, 'user.a', b'1'); os.setxattr(n + '/busy', 'user.b', b'2')
assert '$flag' == 'O_APPEND' or open(n + '/busy').read() == 'old'
os.close(f)
P
    is(all('busy') . ' ' . read_bytes("$n/busy"), "user.a=1 user.b=2 $after", 'both stay, and the data');
    unlink "$m/busy" or die "unlink: $!";
}

is(names($m), 'both e g', 'nothing else is listed');
is(sh('rm -r both e g'), '', 'all is removed');
wait_until('the attributes to go', sub { ($cluster->cairn('ls', '-R'))[1] eq '' });
pass('and nothing is left');

done_testing;
