#!/usr/bin/perl
# The events that -o notify raises for each kind of change, and those that it must not raise.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(cairn);
use Cwd qw(abs_path getcwd);
use Fcntl;
use File::Temp qw(tempdir);
use HTTP::Tiny;
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

$ENV{BUILD} = abs_path($ENV{BUILD} // 'build');    # the test changes its directory
my ($port)  = free_ports(1);
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16 --http), "127.0.0.1:$port"]);
sub mount { return Cairn::Mount->new(source => $cluster->endpoints . '/app', options => "timeout=30s,$_[0]") }

my $there = mount('notify');
mkdir $there->path($_) or die "mkdir: $!" for 'd', 'outside';
write_bytes($there->path($_), 'old') for 'd/end', 'd/early';
my $here    = mount('notify=d/');
my $watcher = Cairn::Inotify->inotifywait($here->path('d'), $here->path('outside'));

# The events of all changes so far. A write can overtake earlier ones only within one answer of the
# node, so the event of a second write comes last.
sub events {
    my $from  = $_[0] // $watcher;
    my @lines = map { cairn('put', 'app/d/end', 'x'); split /; /, $from->until(qr/^CLOSE_WRITE end$/) } 1, 2;
    return join '; ', grep { !/ end$/ } @lines;
}
sub written { return "MODIFY $_[0]; CLOSE_WRITE $_[0]" }
sub removed { my ($flag, $name) = @_; return qr/^(ATTRIB$flag $name; )?DELETE$flag $name$/ }
sub created { return "CREATE $_[0]; " . written($_[0]) }

subtest 'files' => sub {
    cairn('put', 'app/d/early', 'new');
    is(events(), written('early'), 'a file that this host has never looked at is changed');
    cairn('put', 'app/d/f', 'one');
    is(events(), created('f'), 'a new key');
    my $http = HTTP::Tiny->new(timeout => 60, proxy => undef, http_proxy => undef);
    is(read_bytes($here->path('d/f')), 'one', 'is readable');
    wait_until('HTTP', sub { $http->get("http://127.0.0.1:$port/v1/kv/app/d/f")->{success} });
    $http->put("http://127.0.0.1:$port/v1/kv/app/d/f", { content => 'two' });
    is(events(), written('f'), 'a write by HTTP');
    write_bytes($there->path('outside/new'), 'three');
    rename $there->path('outside/new'), $there->path('d/f') or die "rename: $!";
    is(events(), written('f'), 'a replacement is no deletion, and nothing outside DIR is reported');
    chmod 0600, $there->path('d/f');
    is(events(), 'ATTRIB f', 'chmod');
    is((stat $here->path('d/f'))[2] & 0777, 0600, 'whose mode is shown');
    unlink $there->path('d/f');
    like(events(), removed('', 'f'), 'unlink');
    cairn('put', 'app/d/f', 'four');
    is(events(), created('f'), 'the name comes back');
    symlink 'f', $there->path('d/link');
    is(events(), created('link'), 'a symbolic link');
    is(readlink $here->path('d/link'), 'f', 'which is one');
    for my $target ('early', 'end') {
        system('ln', '-sfn', $target, $there->path('outside/link')) == 0 or die 'ln';
        rename $there->path('outside/link'), $there->path('d/link') or die "rename: $!";
        like(events(), qr/^(MODIFY link; )+CLOSE_WRITE link$/, 'a symbolic link is replaced');
        is(readlink $here->path('d/link'), $target, 'and has its new target');
    }
    cairn('put', 'app/d/brief', 'x', '--ttl', '1s');
    like($watcher->until(qr/^DELETE/), qr/DELETE brief$/, 'expiry');
};

subtest 'directories' => sub {
    mkdir $there->path('d/sub');
    is(events(), 'CREATE,ISDIR sub', 'mkdir');
    my $home = getcwd();
    chdir $here->path('d/sub') or die "chdir: $!";
    write_bytes($there->path('d/sub/x'), 'x');
    unlink $there->path('d/sub/x');
    is(events(), '', "changes inside it are none of the parent's");
    chmod 0700, $there->path('d/sub');
    is(events(), 'ATTRIB,ISDIR sub', 'chmod');
    is(getcwd(), $here->path('d/sub'), 'it is still a working directory');
    chdir $home or die "chdir: $!";
    rmdir $there->path('d/sub') or die "rmdir: $!";
    like(events(), removed(',ISDIR', 'sub'), 'rmdir');
    mkdir $there->path('d/sub');
    is(events(), 'CREATE,ISDIR sub', 'mkdir again');

    cairn('put', 'app/d/implicit/deep/x', 1);
    is(events(), 'CREATE,ISDIR implicit', 'the first key of a directory');
    my $deep = Cairn::Inotify->inotifywait($here->path('d/implicit/deep'));
    cairn('txn', { input => "delete app/d/implicit/deep/x\nput app/d/implicit/deep/y 1\n" });
    is(events(), '', 'a directory whose only key is replaced stays');
    cairn('del', 'app/d/implicit/deep/y');
    like(events(), removed(',ISDIR', 'implicit'), 'the last key');
    is(join('; ', sort grep {/^(CREATE|DELETE)/} split /; /, $deep->until(qr/^DELETE y/)), 'CREATE y; DELETE x; DELETE y',
        'its own watcher hears of all files');
    $deep->stop;
};

# A watch keeps the old inode in the kernel.
subtest 'a name changes its type' => sub {
    my ($ours, $theirs) = map { $_->path('d/turned') } $here, $there;
    mkdir $theirs or die "mkdir: $!";
    events();
    my $inner = Cairn::Inotify->inotifywait($ours);
    rmdir $theirs or die "rmdir: $!";
    like(events(), removed(',ISDIR', 'turned'), 'a watched directory is removed');
    write_bytes($theirs, 'one');
    is(events(), created('turned'), 'a file takes its name');
    write_bytes($theirs, 'two');
    is(events(), written('turned'), 'and is rewritten');
    $inner->stop;

    open my $held, '<', $ours or die "open: $!";
    cairn('txn', { input => "delete app/d/turned\nput app/d/turned/x 1\n" });
    like(events(), qr/CREATE,ISDIR turned/, 'a directory replaces the open file in one step');
    is(read_bytes("$ours/x"), '1', 'and can be used');
};

sub exchange {
    system('python3', '-c', 'import ctypes, os, sys; a, b = map(os.fsencode, sys.argv[1:]); '
            . 'sys.exit(ctypes.CDLL(None).renameat2(-100, a, -100, b, 2))', @_) == 0 or die "cannot exchange @_";
    return;
}

subtest 'a directory is replaced' => sub {
    my ($conf, $new, $old) = map { $there->path($_) } 'd/w/conf', 'outside/conf', 'outside/former';
    my $make = sub {
        for my $directory ($_[0], "$_[0]/sub") {
            mkdir $directory or die "$directory: $!";
            write_bytes("$directory/f", 'x');
        }
    };
    mkdir $there->path('d/w') or die "mkdir: $!";
    $make->($conf);
    events();
    my $recursive = Cairn::Inotify->new(qw(inotifywait -mr --format), '%e %w%f', '-e', 'create,delete,close_write', $here->path('d/w'));
    my @ways = (
        [ 'an exchange',        sub { exchange($new, $conf) } ],
        [ 'two renames',        sub { rename $conf, $old and rename $new, $conf or die "rename: $!" } ],
        [ 'removing and making', sub { system('rm', '-r', $conf); $make->($conf) } ],
    );
    my $round = 0;
    for (@ways) {
        my ($way, $replace) = @$_;
        system('rm', '-rf', $new, $old);
        $make->($new);
        kill 'STOP', $here->pid;    # so that it finds the name taken again
        $replace->();
        kill 'CONT', $here->pid;
        is(read_bytes($here->path('d/w/conf/sub/f')), 'x', "after $way, this host reads the new directory");
        like($recursive->until(qr{^CREATE,ISDIR .*/conf$}), qr{DELETE,ISDIR \S*/conf;}, 'which is reported as deleted and created');
        wait_until('its watches', sub { $recursive->watches($here->path('d/w/conf/sub')) });
        $round++;
        write_bytes("$conf/sub/later$round", 'x');
        like($recursive->until(qr/^CLOSE_WRITE .*later$round$/), qr{/conf/sub/later$round$}, 'and watched from then on');
    }
    $recursive->stop;

    system('rm', '-rf', $new);
    $make->($new);
    events();
    my $home = getcwd();
    chdir $here->path('outside/conf/sub') or die "chdir: $!";
    my $own = Cairn::Inotify->inotifywait($here->path('d/w'), $here->path('d/end'));
    exchange(map { $here->path($_) } 'outside/conf', 'd/w/conf');
    events();
    write_bytes($there->path('d/w/last'), 'x');
    unlike($own->until(qr/^CLOSE_WRITE last/), qr/DELETE/, "this host's exchange is not reported as a removal");
    is(getcwd(), $here->path('d/w/conf/sub'), 'and leaves a working directory in place');
    chdir $home or die "chdir: $!";
    $own->stop;
};

subtest 'hard links' => sub {
    write_bytes($there->path('outside/a'), 'one');
    link $there->path('outside/a'), $there->path("d/$_") or die "link: $!" for 'b', 'c';
    is(join(' ', sort { $a cmp $b } events() =~ /CREATE (\w+)/g), 'b c', 'new links');
    is(read_bytes($here->path('d/b')), 'one', 'are readable');
    write_bytes($there->path('outside/a'), '+two', O_WRONLY | O_APPEND);
    my %left = map { $_ => 1 } 'b', 'c';
    delete $left{ ($watcher->until(qr/^CLOSE_WRITE [bc]$/) =~ /(\w)$/)[0] } while %left;
    is(read_bytes($here->path('d/c')), 'one+two', 'a write through another name is reported under each');
    unlink $there->path('d/b');
    like(events(), qr/DELETE b/, 'one link is removed');
};

subtest 'a watch on a file' => sub {
    open my $reader, '<', $here->path('d/f') or die "open: $!";
    my $file = Cairn::Inotify->inotifywait($here->path('d/f'));
    for my $text ('five', 'six') {
        write_bytes($there->path('d/f'), $text);
        is($file->until(qr/^CLOSE_WRITE/), 'MODIFY; CLOSE_WRITE', 'hears of a rewrite');
        is(read_bytes($here->path('d/f')), $text, 'which a new reader sees');
    }
    unlink $there->path('d/f');
    like($file->until(qr/^ATTRIB/), qr/ATTRIB$/, 'and of the removal');
    $file->stop;
    events();
};

subtest 'a running program' => sub {
    system('cp', '/bin/cat', $there->path('d/cat')) == 0 or die 'cp';
    events();
    open my $input, '|-', $here->path('d/cat') or die "cat: $!";
    system('cp', '/bin/true', $there->path('d/cat')) == 0 or die 'cp';
    like(events(), qr/MODIFY cat; CLOSE_WRITE cat$/, 'is replaced');
    close $input;
    is(system($here->path('d/cat')), 0, 'and its successor runs');
};

subtest "this host's changes" => sub {
    mkdir $here->path('d/own');
    is(events(), 'CREATE,ISDIR own', 'mkdir is reported once');
    rmdir $here->path('d/own');
    is(events(), 'DELETE,ISDIR own', 'rmdir');
    write_bytes($here->path('d/log'), 'a', O_WRONLY | O_CREAT | O_APPEND);
    is(events(), created('log'), 'a new file');
    write_bytes($here->path('d/log'), 'b', O_WRONLY | O_APPEND);
    is(events(), written('log'), 'an append');
    unlink $here->path('d/log');
    is(events(), 'DELETE log', 'unlink');
};

subtest 'the events write nothing' => sub {
    my $changes = Cairn::Inotify->new('sh', '-c', '"$@" | sed -u "s/.*\"ready\".*/Watches established./"', 'sh',
        bin('cairn'), '--endpoints', $cluster->endpoints, qw(watch app/quiet/ -o jsonl));
    cairn('put', 'app/quiet/0', 'x');
    my $second = mount('notify');
    my @watchers = map { Cairn::Inotify->inotifywait($_->path('quiet')) } $second, $there;
    for my $name (1 .. 3) {
        cairn('put', "app/quiet/$name", 'x');
        is($_->until(qr/^CLOSE_WRITE $name/) =~ s/\w+ 0; //gr, created($name), 'each mount reports a new key once') for @watchers;
        cairn('del', "app/quiet/$name");
        is($_->until(qr/^DELETE/) =~ s/\w+ 0; //gr, "DELETE $name", 'and its deletion') for @watchers;
    }
    $_->stop for @watchers;
    is($second->unmount, 0, 'the mount ends');
    my $all = join '', map { cairn('put', "app/quiet/end$_", 'x'); $changes->until(qr/end$_/) } 1, 2;
    is(scalar(() = $all =~ /"key"/g), 9, 'the cluster has seen only these changes');
    $changes->stop;
};

subtest 'options' => sub {
    my $directory = tempdir(CLEANUP => 1);
    for ([ 'notify,ro', qr/cannot be used with ro/ ], [ 'at=1m,notify', qr/cannot be used with ro/ ],
        [ 'notify=a/../b', qr/not a directory's path/ ], [ 'notify=a,notify=b', qr/only once/ ]) {
        my ($exit, undef, $err) = run_command([ bin('cairn-fuse'), '-o', $_->[0], $cluster->endpoints, $directory ]);
        like("$exit $err", qr/^2 .*$_->[1]/, "-o $_->[0] is refused");
    }
};

$watcher->stop;
is($_->unmount, 0, 'the mount ends') for $here, $there;
unlike($here->log_text, qr/notify:/, 'without a warning');
done_testing;
