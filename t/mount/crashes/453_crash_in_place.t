#!/usr/bin/perl
# Shows what the kernel keeps when the worker of a mount dies: binds, nested mounts, working
# directories, sockets, watches and descriptors go on, shared memory fails, and nothing that was
# cached is stale.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use IO::Socket::UNIX;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Crashes;
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Shell;
use Cairn::Short qw(cairn must_run);

my $cluster = start_cluster();
my $other   = plain_mount();
my $local   = tempdir(CLEANUP => 1);

subtest 'a container, while other programs look up its paths' => sub {
    my $mount = Cairn::Crashes->new;
    is($mount->script('mkdir -p old/nested && echo file >old/f && ln old/f link && ln -s f old/soft && mv old d'), '', 'the files');
    my $d       = $mount->path('d');
    my $socket  = IO::Socket::UNIX->new(Local => "$d/socket", Listen => 8) or die "listen: $!";
    my $watcher = Cairn::Inotify->inotifywait($d);
    my $pid     = start_session("$local/container", qw(unshare --mount sh -ec), <<"SH");
cd $local; mkdir volume; touch single
mount --bind $d volume; mount --bind $d/f single; mount -t tmpfs tmpfs volume/nested
echo nested >volume/nested/f; cd volume; echo ready
exec perl -e 'until (-e "$local/stop") { stat or warn "\$_: \$!\\n" for qw(f nested/f); select undef, undef, undef, 0.002 }'
SH
    wait_until('the container', sub { read_bytes("$local/container") =~ /ready/ });
    my $inside  = sub { $mount->script("nsenter --target $pid --mount --wd sh -ec '$_[0]'") };
    my $numbers = $mount->script('stat -c "%i %h" d d/f link');

    for my $signal (qw(KILL ABRT SEGV)) {
        my $worker = $mount->worker;
        kill 'STOP', $worker;
        sleep 2;    # until the kernel's entries have expired, and a lookup is waiting
        kill $_, $worker for $signal, 'CONT';
        $mount->await_successor($worker);
        is($inside->("cat $local/volume/f $local/single soft nested/f"), "file\nfile\nfile\nnested\n",
            "SIG$signal: a bound directory, a bound file, the working directory and a nested mount");
        is($inside->("echo new >$signal") . cairn('get', "d/$signal"), "new\n", 'the container writes');
        like($watcher->until(qr/^CLOSE_WRITE/), qr/CREATE $signal/, 'a watch on the directory reports that');
        ok(IO::Socket::UNIX->new(Peer => "$d/socket"), 'a socket accepts connections');
        is($mount->script('stat -c "%i %h" d d/f link'), $numbers, 'inode numbers and link counts stay');
    }
    write_bytes("$local/stop", '');
    await_exit($pid);
    is(read_bytes("$local/container"), "ready\n", 'no lookup has failed');
    close $socket;
    $watcher->stop;
    is($mount->unmount, 0, 'the mount ends normally');
};

subtest 'old descriptors' => sub {
    my $mount = Cairn::Crashes->new;
    my ($shell, $idle) = map { Cairn::Shell->new } 1, 2;
    write_bytes($other->path($_), "$_\n") for qw(read written);
    $_->run('cd ' . $mount->root . '; exec 3<read 4>>written') for $shell, $idle;
    for my $count (1, 2) {
        $mount->crash;
        my $rival = Cairn::Shell->new;
        is(join('', $rival->run('cd ' . $mount->root . '; exec 3<>one 4<>two; cat read')), "0read\n", "crash $count: new opens work");
        is(join('', $shell->run("read -n 2 -u 3 text; echo \$text >&4")), '0', 'and so do old descriptors');
        is($mount->script('cat one two written'), "written\n" . substr("re\nad\n", 0, 3 * $count), 'which reach their own files');
    }
    is(join('', $idle->run('echo again >>written; cat <&3')), "0read\n", 'also after two crashes without a use');
    undef $_ for $shell, $idle;
    is($mount->unmount, 0, 'the mount ends normally');
};

subtest 'shared memory' => sub {
    my $mount = Cairn::Crashes->new;
    write_bytes($other->path('mapped'), 'old');
    my $pid = start_session("$local/mapper", qw(prlimit --core=0 python3 -Suc), <<'PY', $mount->path('mapped'));
import fcntl, mmap, os, sys, time
fd = os.open(sys.argv[1], os.O_RDWR)
fcntl.lockf(fd, fcntl.LOCK_SH, 1)
pages = mmap.mmap(fd, 0)
while True:
    pages[0] = ord('o')
    print(pages[:3])
    time.sleep(0.1)
PY
    wait_until('the mapping', sub { read_bytes("$local/mapper") =~ /old/ });
    $mount->crash;
    is(await_exit($pid) & 127, POSIX::SIGBUS, 'its process gets SIGBUS');
    is($mount->accept_losses . $mount->script('cat mapped'), 'old', 'the stored file stays');
    $mount->unmount;
};

subtest 'another host changes cached files right after the crash' => sub {
    my $mount = Cairn::Crashes->new;
    my $look  = 'cd cached; ls; stat -c "%n %s %a" * absent* 2>&1; cksum *';
    mkdir $other->path('cached');
    my $change = sub {
        must_run([ qw(sh -ec), <<'SH', $other->path('cached'), $_[0] ]);
cd $0; echo $1 1<>same_size; touch -d @1 same_size; echo $1 >>longer; seq $1 9 >shorter
seq $1 200000 >new; mv new replaced; chmod 64$1 longer; rm -f absent*; echo >absent$1
SH
    };
    $change->(0);
    for my $round (1 .. 4) {
        $mount->script("$look; cat absent$round");
        $mount->crash;
        $change->($round);
        is($mount->script($look), must_run([ qw(env -C), $other->root, qw(bash -c), $look ]), "round $round");
    }
    $mount->unmount;
};

subtest 'the past' => sub {
    my $mount = Cairn::Crashes->new;
    my $shell = Cairn::Shell->new;
    cairn(@$_) for [qw(put kept/f then)], [qw(snapshot create before kept/)], [qw(put kept/f now)];
    is(join('', $shell->run('cd ' . $mount->path('kept/.cairn-snap/before') . '; cat f')), '0then', 'a shell is in a snapshot');
    $mount->crash;
    is($mount->script('cat kept/.cairn-snap/before/f kept/f'), 'thennow', 'the snapshot can be read after the crash');
    my $worker = $mount->worker;
    $shell->run('cd /');
    is($mount->script('cat kept/f') . $mount->worker, "now$worker", 'the worker survives when the kernel forgets the old inodes');
    is($mount->unmount, 0, 'the mount ends normally');
};

done_testing;
