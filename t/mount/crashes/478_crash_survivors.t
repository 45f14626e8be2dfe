#!/usr/bin/perl
# Shows that descriptors without unstored changes or locks survive a crash of the worker, and that
# none gets wrong or mixed bytes if its file changes meanwhile. Each case ends with a change, which
# shows whether the mount has stopped.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(cairn);

my $cluster = start_cluster();
my $other   = plain_mount();
my ($mount, $py, $count);

sub elsewhere { return system('sh', '-ec', 'cd ' . $other->path($count) . "; $_[0]") == 0 || die "$_[0] failed" }
sub stored    { return read_bytes($other->path($count, $_[0])) }

# Makes the changes while the worker stands still, so that it cannot hear of them.
sub crash_during {
    kill 'STOP', $mount->worker;
    elsewhere($_[0]);
    $mount->crash;
}

sub with_mount {
    my ($name, $expected, $code) = @_;
    mkdir $other->path(++$count) or die "mkdir: $!";
    elsewhere('printf 0123456789 >f');
    $mount = Cairn::Crashes->new(source => $cluster->endpoints . "/$count");
    $py    = new_python($mount->root);
    subtest $name => sub {
        $code->();
        is($mount->login('mkdir done') ? 'stopped' : 'running', $expected, "the mount is $expected");
    } or diag $mount->log_text;
    $py->();
    is($mount->unmount, 0, 'it ends normally');
}

with_mount 'readers, writers and appenders', running => sub {
    $py->('r, w, a = [open("f", flags) for flags in (O_RDONLY, O_RDWR, O_WRONLY | O_APPEND)]');
    $py->('n = open("new", O_WRONLY | O_CREAT | O_TRUNC); write(n, b"one"); fsync(n); read(r, 2)');
    $mount->crash for 1, 2;
    is($py->('read(r, 2)'), '23', 'a reader goes on');
    is($py->('write(w, b"ab"), write(a, b"yz"), write(n, b"two")'), '(2, 2, 3)', 'and so do the writers');
    is($py->('pread(r, 20, 0)'), 'ab23456789yz', 'the reader sees their changes');
    is($py->('fstat(r).st_ino == stat("f").st_ino'), 'True', 'it has the same file as the name');
    is($py->('[close(fd) for fd in (r, w, a, n)]'), '[None, None, None, None]', 'all close');
    is(stored('f') . stored('new'), 'ab23456789yzonetwo', 'and the changes are stored');
};

with_mount 'a new file that is still empty', running => sub {
    $py->('fd = open("new", O_WRONLY | O_CREAT | O_TRUNC, 0o600)');
    $mount->crash;
    is($py->('write(fd, b"late"), close(fd)'), '(4, None)', 'can be written');
    is(stored('new') . sprintf(' %o', (stat $other->path($count, 'new'))[2]), 'late 100600', 'and has its mode');
};

with_mount 'a large file, a mapping and a program', running => sub {
    elsewhere('seq 1000000 >large; cp large mapped; cp /bin/cat program');
    $py->('import subprocess as s; p = s.Popen("./program", stdin=s.PIPE, stdout=s.PIPE); fd = open("large", O_RDONLY)');
    $py->('m = mmap.mmap(open("mapped", O_RDONLY), 0, prot=mmap.PROT_READ); m[0]; read(fd, 10)');
    $mount->crash;
    is($py->('pread(fd, 7, fstat(fd).st_size - 8)'), '1000000', 'the end is read');
    is($py->('m[-8:-1]'), '1000000', 'also through the mapping');
    is($py->('p.communicate(b"alive")[0]'), 'alive', 'the program runs');
};

with_mount 'a changed page of a file that its writer has synced', running => sub {
    $py->('fd = open("f", O_RDWR); m = mmap.mmap(fd, 0); m[0] = 97; fsync(fd); m[1] = 98');
    $mount->crash;
    is($py->('m[2] = 99; m.flush(); fsync(fd)'), '', 'the mapping goes on');
    is(stored('f'), 'abc3456789', 'and no change is lost');
};

with_mount 'a changed page of a file that another host edits', running => sub {
    $py->('fd = open("f", O_RDWR); m = mmap.mmap(fd, 0); m[0] = 97; fsync(fd); m[1] = 98');
    crash_during('printf theirs 1<>f');
    is($py->('m.flush(); fsync(fd)'), 'ESTALE', 'is a conflict');
    is(stored('f'), 'theirs6789', 'and does not undo the edit');
};

with_mount 'a writable mapping that is only read', running => sub {
    $py->('m = mmap.mmap(open("f", O_RDWR), 0); m[0]');
    $mount->crash;
    is($mount->login('printf ab 1<>f') . $py->('m[:4]'), 'ab23', 'goes on, even right after its first fault');
};

with_mount 'shared memory without locks', stopped => sub {
    $py->('m = mmap.mmap(open("f", O_RDWR), 0); m[0] = 97');
    wait_until('the page to be stored', sub { stored('f') =~ /\Aa/ });
    $py->('m[1] = 98');
    $mount->crash;
};

with_mount 'locks that are not held', running => sub {
    $py->('fd = open("f", O_RDWR); fcntl.lockf(fd, fcntl.LOCK_EX); fcntl.lockf(fd, fcntl.LOCK_UN); w = open("wanted", O_RDONLY | O_CREAT); fsync(w)');
    my $holder = new_shell($other->path($count));
    $holder->('exec 9<wanted; flock 9');
    $py->('import threading; t = threading.Thread(target=fcntl.flock, args=(w, fcntl.LOCK_EX)); t.start()');
    my $thread = $py->('t.native_id');
    wait_until('the waiter', sub { read_bytes("/proc/$thread/wchan") =~ /request|fuse/ });
    crash_during('printf rewritten >f');
    is($py->('fcntl.lockf(fd, fcntl.LOCK_EX) or pread(fd, 20, 0)'), 'rewritten', 'a former user of a lock takes it again');
    is($py->('t.is_alive()'), 'True', 'a waiter goes on waiting');
    $holder->();
    is($py->('t.join()'), '', 'and gets its lock');
};

with_mount 'a listing', running => sub {
    cairn('mput', { input => join '', map {"$count/d/$_\t\n"} 1 .. 5000 });
    $py->('listdir("d"); d = scandir("d"); names = [next(d).name for _ in range(1500)]');
    crash_during('touch d/0 d/00');
    $py->('names += [next(d).name for _ in range(1500)]');
    $mount->crash;
    is($py->('sorted(int(n) for n in names + [e.name for e in d] if int(n)) == list(range(1, 5001))'), 'True', 'has each name once');
};

my %followed = ('mv f g' => '0123456789', 'ln f g; rm f' => '0123456789', 'chmod 600 f' => '0123456789', 'touch f' => '0123456789',
    'printf ab >>f' => '0123456789ab', 'printf ab 1<>f' => 'ab23456789');
for my $change (sort keys %followed) {
    with_mount "another host: $change", running => sub {
        $py->('fd = open("f", O_RDONLY); read(fd, 1)');
        crash_during($change);
        is($py->('fstat(fd) and pread(fd, 20, 0)'), $followed{$change}, 'the reader follows');
    };
}

# The kernel has none of the reader's pages, so only the dead worker had its version.
my @replacing = ('printf abcdefghij >f', 'printf abc >f', 'printf abcdefghijkl >g; mv g f', 'rm f');
for my $change (@replacing) {
    for my $when (qw(before during)) {
        with_mount "another host, $when the crash: $change", stopped => sub {
            $py->('fd = open("f", O_RDONLY)');
            if ($when eq 'before') {
                elsewhere($change);
                $mount->login('cat f');
            }
            crash_during($when eq 'during' ? $change : ':');
            is($mount->login('cat f 2>/dev/null; touch free'), stored('f') =~ s/^error.*//r, 'a new reader gets the new file');
            is($py->('fstat(fd).st_size, pread(fd, 5, 10)'), "(10, b'')", 'the old one keeps its size');
            is($mount->login('rm free'), '', 'which stops nobody');
            is($py->('read(fd, 20)'), 'EIO', 'but its bytes are gone');
        };
    }
}

with_mount 'a writer whose file another host rewrites', running => sub {
    $py->('w, a = open("f", O_WRONLY), open("f", O_WRONLY | O_APPEND); write(w, b"ab"); fsync(w)');
    crash_during('printf rewritten >f');
    is($py->('write(w, b"cd")'), 'ESTALE', 'does not mix the two');
    is($py->('write(a, b"!"), close(a)'), '(1, None)', 'an appender goes on');
    is(stored('f'), 'rewritten!', 'in the new version');
};

with_mount 'a file that is replaced here, and closed without a read', running => sub {
    $py->('fd = open("f", O_RDWR)');
    $mount->login('echo new >g; mv g f');
    $mount->crash;
    is($py->('fstat(fd).st_nlink, fstat(fd).st_ino == stat("f").st_ino, close(fd)'), '(0, False, None)', 'is seen to be replaced');
};

with_mount 'a file of O_TMPFILE', running => sub {
    $py->('fd = open(".", O_TMPFILE | O_WRONLY); write(fd, b"lost")');
    $mount->crash;
    like($py->('link(f"/proc/self/fd/{fd}", "new", src_dir_fd=0)'), qr/\AE(?:NOENT|STALE)\z/, 'cannot get a name');
};

with_mount 'a file that is still being written', running => sub {
    my $is_unfinished = sub { ($cluster->cairn(qw(get --meta -o json), "$count/new"))[1] =~ /"unfinished":\s*true/ };
    $py->('fd = open("new", O_WRONLY | O_CREAT | O_EXCL)');
    $mount->crash;
    ok($is_unfinished->(), 'stays unfinished');
    is($py->('close(fd)'), '', 'until its close');
    ok(!$is_unfinished->(), 'which clears the mark');
};

with_mount 'a file that is removed here after the crash', running => sub {
    $py->('fd = open("f", O_RDWR)');
    $mount->crash;
    is($py->('unlink("f"), write(fd, b"ab"), pread(fd, 4, 0)'), "(None, 2, b'ab23')", 'stays usable');
};

with_mount 'a reader of a log that loses a line', running => sub {
    $py->('fd = open("f", O_RDONLY); lseek(fd, 10, 0)');
    $mount->lose_line('f')->();
    is($mount->accept_losses . $mount->login('printf next >>f'), '', 'the loss is accepted');
    like($py->('fstat(fd) and read(fd, 20)'), qr/\A(?:lost\n)?next(?:lost\n)?\z/, 'the reader goes on');
};

with_mount 'a reader of a lost edit', stopped => sub {
    $py->('fd = open("f", O_RDONLY)');
    $mount->lose_line('f', 0)->();
    is($mount->accept_losses, '', 'the loss is accepted');
    is($py->('read(fd, 20)'), 'EIO', 'the reader gets neither version');
};

with_mount 'a change in flight', stopped => sub {
    $py->('import threading; t = threading.Thread(target=lambda: globals().update(result=run("fchmod(fd, 0o600)"))); fd = open("f", O_RDONLY); fstat(fd)');
    $cluster->pause(1);
    $py->('t.start()');
    my $thread = $py->('t.native_id');
    wait_until('the call', sub { read_bytes("/proc/$thread/wchan") =~ /request|fuse/ });
    $mount->accept_losses;    # the worker has read the call when it answers this one
    $mount->crash;
    $cluster->resume(1);
    is($py->('t.join() or result'), 'EIO', 'fails');
};

done_testing;
