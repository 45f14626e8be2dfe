#!/usr/bin/perl
# Shows that files and directories have an identity: working directories and descriptors follow a
# rename by another host, and never reach what took the name. Two mounts stand for two hosts. The
# cases run with caching, and then without.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(getcwd);
use Fcntl qw(:flock);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of xattr);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my $other = Cairn::Mount->new(source => $cluster->endpoints);
my ($M, $N, $cases);
my $start = getcwd;

# Runs a shell command in $M. Returns its stdout and stderr.
sub sh {
    my (undef, $out, $err) = run_command(['sh', '-c', "M=$M; N=$N; cd \$M; $_[0]"], timeout => 60);
    return $out . $err;
}

sub exchange { my ($from, $to) = @_; return syscall(316, -100, $from, -100, $to, 2) == 0 }
sub mode { return sprintf '%o', (stat $_[0])[2] & 0777 }

sub fset_xattr {
    my ($file, $name, $value) = @_;
    return syscall(190, fileno $file, $name, $value, length $value, 0) == 0;
}

for my $option ('ac', 'noac') {
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => $option);
    my $case = sub {
        my ($name, $code) = @_;
        ($M, $N) = map { $_->path('case' . ($cases // 0)) } $mount, $other;
        $cases++;
        mkdir $M or die "mkdir: $!";
        subtest "$option: $name" => $code;
    };

    $case->('rm stays in its directory', sub {
        is(sh('mkdir cur new; echo old >cur/f; echo new >new/f; cd cur; cat f;'
                . 'mv $N/cur $N/old; mv $N/new $N/cur; rm f; cat $N/cur/f; ls $N/old'), "old\nnew\n");
    });
    $case->('a working directory follows several renames, also of its ancestors', sub {
        is(sh('mkdir -p a/b z; echo 1 >a/b/f; cd a/b; mv $N/a $N/c; mv $N/c/b $N/c/d; mv $N/c $N/z/e;'
                . 'cat f; echo 2 >g; mkdir h; ln -s f i; ls $N/z/e/d; ls $N'), "1\nf\ng\nh\ni\nz\n");
    });
    $case->('a path leads to the directory that has the name now', sub {
        is(sh('mkdir cur new; echo old >cur/f; echo new >new/f; cat cur/f;'
                . 'mv $N/cur $N/old; mv $N/new $N/cur; cat cur/f old/f'), "old\nnew\nold\n");
    });
    $case->('a removed working directory does not lead into its successor', sub {
        is(sh('mkdir d; cd d; rmdir $N/d; mkdir $N/d; echo 1 >$N/d/f;'
                . '(cat f; rm f; mkdir x; touch y) 2>/dev/null; ls $N/d'), "f\n");
    });
    $case->('a new file does not bring back a directory that was just removed', sub {
        my ($stored, $back) = (0, 0);
        for my $name (1 .. 10) { # mostly the close follows the open within milliseconds
            mkdir "$N/$name", 0700 or die "mkdir: $!";
            open my $file, '>', "$M/$name/f" or die "open: $!";
            syswrite $file, 'secret';
            rmdir "$N/$name" or die "rmdir: $!";
            $stored++ if close $file;
            $back++ if -e "$N/$name";
        }
        is("$stored $back", '0 0');
    });
    $case->('a descriptor changes its own file only', sub {
        write_bytes("$M/$_", $_) for 'f', 'g';
        open my $replaced, '<', "$M/f" or die;
        open my $renamed, '<', "$M/g" or die;
        sh('cd $N; mv g h; for f in f g; do echo new >t; chmod 600 t; mv t $f; done');
        chmod 0666, $replaced;
        fset_xattr($replaced, 'user.a', 'b');
        ok(chmod(0640, $renamed), 'fchmod follows a rename') or diag $!;
        ok(fset_xattr($renamed, 'user.a', 'b'), 'so does fsetxattr') or diag $!;
        is(join(' ', map { mode("$N/$_") . (xattr("$N/$_", 'user.a') // '') } qw(f g h)), '600 600 640b');
    });
    $case->('an open directory lists itself', sub {
        for my $root ($M, $N) {
            sh('rm -rf d e; mkdir d; touch d/a');
            opendir my $directory, "$M/d" or die;
            sh("cd $root; mv d e; mkdir d; touch d/other");
            is(join(' ', sort grep { !/^\./ } readdir $directory), 'a');
        }
    });
    $case->('st_ino is the same on both hosts, and survives renames, writes and links', sub {
        my $before = sh('mkdir d; echo 1 >d/f; stat -c %i d d/f');
        is(sh('stat -c %i $N/d $N/d/f'), $before);
        sh('cd $N; echo 2 >d/f; mv d/f d/g; mv d e; ln e/g h');
        is(sh("cd $_; stat -c %i e h"), $before) for $M, $N;
    });
    $case->('tar sees no change in a file with hard links', sub {
        is(sh('echo 1 >a; ln a b; ln a c; for i in 1 2 3; do tar -c a | cat >/dev/null; done'), '');
    });
    $case->('the late write of a directory\'s time leaves its ctime', sub {
        sh('mkdir d; touch -d @1000000000 d; touch d/a');
        my $before = sh('stat -c %z $N/d');
        wait_until('the time to be written', sub { (stat "$N/d")[9] > 1000000000 });
        is(sh('stat -c %z $N/d'), $before);
    });
    $case->('directories are exchanged', sub {
        sh('mkdir -p a/s b; echo a >a/both; echo b >b/both; touch a/s/x b/y; echo f >f; chmod 700 a');
        chdir "$M/a" or die;
        ok(exchange("$N/a", "$N/b"), 'with each other') or diag $!;
        is(read_bytes('both'), "a\n", 'a working directory follows');
        chdir '/' or die;
        is(sh('cat a/both b/both; ls a b/s'), "b\na\na:\nboth\ny\n\nb/s:\nx\n");
        is(mode("$M/b"), '700');
        ok(exchange("$M/f", "$M/b"), 'and with a file') or diag $!;
        is(sh('cat $N/b $N/f/both'), "f\na\n");
    });
    $case->('a rename that another host has just done fails', sub {
        sh('mkdir d; touch f l; ln l l2');
        open my $file, '<', "$M/f" or die;
        for my $name ('d', 'f', 'l') {
            stat "$M/$name" or die;
            rename "$N/$name", "$N/$name.new" or die;
            is(error_of(sub { rename "$M/$name", "$M/$name.new" }), 'ENOENT');
        }
    });
    $case->('calls on the descriptor of a renamed directory succeed', sub {
        my %calls = (fstat => sub { stat $_[0] }, fchdir => sub { chdir $_[0] and chdir '/' },
            fchmod => sub { chmod 0700, $_[0] }, futimens => sub { utime 1, 1, $_[0] });
        for my $call (sort keys %calls) {
            mkdir "$M/$call" or die;
            sysopen my $directory, "$M/$call", 0 or die;
            stat "$M/$call" or die;
            rename "$N/$call", "$N/$call.new" or die;
            ok(scalar $calls{$call}->($directory), $call) or diag $!;
        }
    });
    $case->('a descriptor follows a rename that came before that of its directory', sub {
        my $rotate = 'mv $N/d/f $N/d/g; echo new >$N/d/f';
        for my $way (['>', "$rotate; mv d e", "e/f:new\ne/g:W\n"],
            ['>>', "$rotate; mv d e; mv e y", "y/f:new\ny/g:old\ny/g:W\n"],
            ['>>', "$rotate; mv \$N/d \$N/e; ls e >/dev/null", "e/f:new\ne/g:old\ne/g:W\n"],
            ['>>', 'mv x w; mkdir x; mv $N/d/f $N/x/f; mv $N/x $N/y', "y/f:old\ny/f:W\n"],
            ['>', 'mkdir $N/n; mv $N/d/f $N/n/f; mv $N/n $N/y; echo new >$N/d/f', "d/f:new\ny/f:W\n"],
            ['>>', 'mkdir $N/n; mv $N/d $N/n/d; mv $N/n $N/y; mv $N/y/d $N/z', "z/f:old\nz/f:W\n"],
            ['>>', 'mv $N/d/f $N/x/f; rmdir $N/d; mv $N/x $N/d; mv $N/d $N/y', "y/f:old\ny/f:W\n"],
            ['>>', 'mv $N/d/f $N/x/f; mv x y', "y/f:old\ny/f:W\n"]) {
            my ($mode, $renames, $wanted) = @$way;
            is(sh("mkdir d x; echo old >d/f; exec 3${mode}d/f; $renames; echo W >&3; exec 3>&-;"
                    . 'cd $N; grep -H "" */*; rm -r *'), $wanted, $renames);
        }
        is(sh('mkdir -p d/s; cd d/s; mv $N/d/s $N/t; mv $M/d $M/e; echo x >f; cat $N/t/f'), "x\n",
            'so does a working directory');
    });
    $case->('truncate by name is stored at once, although the caller has the file open', sub {
        for my $mode ('>>', '+<', '+>>') {
            write_bytes("$M/f", 'old');
            open my $file, $mode, "$M/f" or die "open: $!";
            truncate "$M/f", 0 or die "truncate: $!";
            is(read_bytes("$N/f"), '', "another host sees it ($mode)");
            write_bytes("$N/f", 'new');
            close $file or die "close: $!";
            is(read_bytes("$N/f"), 'new', 'and the close does not repeat it');
        }
    });
    $case->('a name does not lead to the caller\'s rewritten file after its rename', sub {
        is(sh('echo old >f; exec 3>f; echo W >&3; mv $N/f $N/f.1; echo new >$N/f; ln f g; exec 3>&-;'
                . 'cd $N; grep "" f f.1 g'), "f:new\nf.1:W\ng:new\n", 'ln takes the new file');
        is(sh('echo old >d; exec 3>d; mv $N/d $N/e; mkdir $N/d; echo x >$N/d/x; cat d/x'), "x\n",
            'a directory can take the name');
    });
    $case->('a working directory that another host has removed is empty', sub {
        mkdir "$M/d" or die "mkdir: $!";
        stat "$M/d" for 1 .. 3;
        chdir "$M/d" or die "chdir: $!";
        rmdir "$N/d" or die "rmdir: $!";
        my @errors = map { my $mode = $_; error_of(sub { open my $file, $mode, 'f' }) } '<', '>', '<';
        chdir $start or die "chdir: $!";
        is("@errors", 'ENOENT ENOENT ENOENT');
    });
    $case->('chmod of a file with unstored appends does not wait for the close', sub {
        is(sh('echo old >f; exec 3>>f; echo W >&3; chmod 666 f; stat -c %a $N/f; chmod 600 $N/f;'
                . 'exec 3>&-; stat -c %a $N/f; cat $N/f'), "666\n600\nold\nW\n");
    });
    $case->('fstat shows the truncation of an open', sub {
        write_bytes("$M/f", 'old');
        open my $file, '>', "$M/f" or die "open: $!";
        is((stat $file)[7], 0);
        close $file or die "close: $!";
    });
    $case->('fstat counts a link that another host has made', sub {
        is(sh('echo x >d; exec 3<d; ln d c; mv d a; exec 4<a 3<&-; ln $N/a $N/d; stat -c %h - <&4'), "3\n");
    });
    $case->('an append to a renamed plain key does not go to its successor', sub {
        my $key = ($M =~ s{.*/}{}r) . '/f';
        $cluster->cairn('put', $key, 'old');
        open my $file, '>>', "$M/f" or die "open: $!";
        rename "$N/f", "$N/g" or die "rename: $!";
        $cluster->cairn('put', $key, 'successor');
        print {$file} '+line';
        ok(close $file, 'close');
        is(read_bytes("$N/g") . ' ' . read_bytes("$N/f"), 'old+line successor');
    });
    for my $use (qw(stat fstat flock)) {
        $case->("an open plain key is not taken for its successor by $use", sub {
            my $key = ($M =~ s{.*/}{}r) . '/f';
            $cluster->cairn('put', $key, 'old');
            open my $file, '<', "$M/f" or die "open: $!";
            $cluster->cairn('put', $key, 'own');
            is((stat $file)[3], 1, 'an overwrite is the same file');
            rename "$N/f", "$N/g" or die "rename: $!";
            $cluster->cairn('put', $key, 'successor');
            $use eq 'flock' ? flock $file, LOCK_SH : stat($use eq 'stat' ? "$M/f" : $file);
            $cluster->cairn('del', $key);
            is((stat $file)[3], 1, 'it has a link');
            ok(chmod(0600, $file), 'fchmod');
            is(mode("$N/g"), '600', 'reaches it under its new name');
        });
    }
    is($mount->unmount, 0, 'umount');
}
is($other->unmount, 0, 'umount');
done_testing;
