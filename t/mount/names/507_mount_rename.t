#!/usr/bin/perl
# Shows that a rename on a mount is atomic for all clients, for files and for directories with all
# their contents. Two mounts of one cluster stand for two hosts. Renames run in turn, concurrently,
# and while nodes are killed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use IO::Handle;
use POSIX ();
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Short qw(transcript);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16']);
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($root, $there) = ($mount->root, $other->root);
use constant { NOREPLACE => 1, EXCHANGE => 2 };

# Runs a shell command with M and N set to the two mounts. Returns its stdout and stderr, followed
# by "exit N" if it failed.
sub sh {
    my ($command) = @_;
    return transcript(['sh', '-c', "M=$root; N=$there; cd \$M; $command"], timeout => 60);
}

sub in_child {
    my ($code) = @_;
    my $pid = fork // die "fork: $!";
    POSIX::_exit($code->()) if $pid == 0;
    return $pid;
}

sub fill {
    my ($folder, $count) = @_;
    my $lines = join '', map { "put\t$folder/" . $_ % 7 . "/$_\tvalue $_\n" } 1 .. $count;
    my ($exit, undef, $err) = run_command([bin('cairn'), '--endpoints', $cluster->endpoints, 'txn'], input => $lines);
    return is($exit, 0, "$count files") || diag $err;
}

sub rename_how {
    my ($from, $to, $how) = @_;
    return syscall(316, -100, $from, -100, $to, $how) == 0;    # renameat2
}

# --- Directories with their contents
{
    sh('mkdir -p tree/sub/deep tree/empty && echo 1 >tree/sub/deep/x && echo 2 >tree/y && chmod 600 tree/y && touch -d @1000000000 tree/y');
    sh('chmod 2750 tree/sub && chown 5:6 tree/sub && touch -d @1100000000 tree/sub && umask 077 && mkdir tree/own');
    $cluster->cairn('put', 'tree', 'the value of a folder');
    $cluster->cairn('put', "tree//odd", 'below an empty name');
    my $long = 'n' x 300;
    $cluster->cairn('put', "tree/$long", 'a long name');
    my $shown = q{(find . -printf '%P %y %m %U:%G %s\n'; find . -type f -printf '%P %T@\n'; stat -c %Y sub) | sort};
    my $before = sh("cd tree && $shown");
    like($before, qr{^%V f.*^sub/deep/x f}ms, 'a folder with files, folders and odd names');
    ok(rename("$there/tree", "$there/wood"), 'is renamed') or diag $!;
    is(sh("cd wood && $shown"), $before, 'and has everything: names, modes, owners, sizes, times');
    ok(!-e "$there/tree", 'and no old name');
    ok(!-e "$root/tree", 'elsewhere neither');
    is(($cluster->cairn('get', "wood/$long"))[1], 'a long name', 'keys follow');
    is(($cluster->cairn('get', 'wood'))[1], 'the value of a folder', 'so does the folder\'s value');

    # After EXDEV, mv would copy these, and lose what is written meanwhile.
    my ($piece) = names("$root/wood") =~ /(\S+%\+)/;
    ok(!rename("$root/wood/$piece", "$root/piece") && $!{ENOTSUP}, 'a part of a long name stays');
    sh('mkdir plain');
    ok(!rename("$root/wood", "$root/plain/%E") && $!{ENOTSUP}, 'a value cannot become a marker');
    sh('rmdir plain');

    sh('mkdir -p a/b; mkdir full; touch full/x');
    is(error_of(sub { rename "$root/wood", "$root/full" }), 'ENOTEMPTY', 'a folder replaces none that is full');
    is(error_of(sub { rename "$root/wood", "$root/full/x" }), 'ENOTDIR', 'and no file');
    is(error_of(sub { rename_how("$root/wood", "$root/a", NOREPLACE) }), 'EEXIST', 'and nothing if it must not');
    is(error_of(sub { rename "$root/wood", "$root/" . 'k' x 250 . '/' }), 'ENAMETOOLONG', 'keys that would be too long are refused');
    ok(rename("$root/wood", "$root/a/b"), 'an empty one it replaces') or diag $!;
    is(sh("cd \$N/a/b && $shown"), $before, 'with all that is in it');
    is(sh('rmdir a 2>&1 | grep -c "not empty"; rm -r a full; ls'), "1\n", 'and can be removed');
}

# A directory that was not created by mkdir stays when its last entry is moved out.
$cluster->cairn('put', 'implicit/d/x', '1');
ok(rename("$root/implicit/d", "$root/d"), 'a folder leaves one without a record');
is(sh('ls $N/implicit; cat $N/d/x; rm -r implicit d'), '1', 'which stays, empty');

# --- A file that is stored below the old name after the rename is visible at once, both on the host
#     that renamed the directory and on one that had it cached
{
    sh('mkdir was; touch was/x; ls $N/was; mv was is');
    $cluster->cairn('put', 'was/y', 'new');
    is(read_bytes("$_/was/y"), 'new', 'a key below the old name of a folder is seen') for $root, $there;
    sh('mv is was2; mv was2 is');
    $cluster->cairn('put', 'was2/y', 'new');
    is(sh('rm -rf was was2; ls'), "is\n", 'and removed');

    # The root of a mount is a prefix, whichever directory has that name.
    my $below = Cairn::Mount->new(source => $cluster->endpoints . '/is');
    sh('mv is was');
    write_bytes($below->path('y'), 'new');
    is(read_bytes("$root/is/y"), 'new', 'so is a file of another mount');
    is($below->unmount, 0, 'umount');
    sh('rm -r is');
    sh('rm -r was');
}

# --- Open files and working directories follow a rename
{
    mkdir "$root/home" or die;
    write_bytes("$root/home/log", "one\n");
    open my $log, '>>', "$root/home/log" or die;
    open my $reader, '<', "$root/home/log" or die;
    open my $new, '>', "$root/home/new" or die;
    $_->autoflush(1) for $log, $new;
    print $log "two\n";
    print $new 'not stored yet';
    my $inside = in_child(sub { chdir "$root/home" or return 1; sleep 1; write_bytes('late', 'x') eq '1' ? 0 : 2 });
    sleep 0.5;
    ok(rename("$root/home", "$root/house"), 'a folder in use is renamed') or diag $!;
    print $log "three\n";
    ok(close $log, 'who writes to a file in it goes on');
    ok(close $new, 'also to one that was not stored yet');
    is(join('', <$reader>), "one\ntwo\nthree\n", 'and who reads one');
    waitpid $inside, 0;
    is($?, 0, 'who works in it makes files in it');
    is(sh('ls $N; cat $N/house/log $N/house/new; ls $N/house; rm -r house'), "house\none\ntwo\nthree\nnot stored yetlate\nlog\nnew\n", 'all of it under the new name');
}

# A writer on another host follows the file to its new name.
for my $case (['to another name', 'mv logs/app old', 'old'], ['where a new one is begun', 'mv logs/app logs/old; echo new >logs/app', 'logs/old'],
    ['into another folder', 'mv logs/app logs/more/x', 'logs/more/x'], ['with its folder', 'mv logs lags', 'lags/app']) {
    my ($name, $command, $place) = @$case;
    sh('mkdir -p case/logs/more; echo one >case/logs/app');
    open my $log, '>>', "$there/case/logs/app" or die;
    $log->autoflush(1);
    print $log "two\n";
    $log->sync or die "sync: $!";
    is(sh("cd case; $command"), '', "a log is renamed $name");
    print $log "three\n";
    $log->sync;
    print $log "four\n";
    ok(close $log, 'its writer on another host goes on') or diag $!;
    is(read_bytes("$root/case/$place"), "one\ntwo\nthree\nfour\n", 'and all lines are in it');
    sh('rm -r case');
}

# A file of the maximum size
{
    my $bytes = 'x' x (8 << 20);
    mkdir "$root/large" or die;
    is(write_bytes("$root/large/a", $bytes), 1, 'a file of 8 MiB');
    ok(rename("$root/large/a", "$root/large/b"), 'is renamed') or diag $!;
    ok(read_bytes("$there/large/b") eq $bytes, 'whole');
    is(write_bytes("$root/large/a", 'y' x (8 << 20)), 1, 'another one');
    ok(rename_how("$root/large/a", "$root/large/b", EXCHANGE), 'is exchanged with it') or diag $!;
    ok(rename("$root/large", "$root/moved"), 'both move with their directory') or diag $!;
    ok(read_bytes("$there/moved/a") eq $bytes, 'whole');
    is(sh('tail -c 1 $N/moved/b; rm -r moved; ls'), 'y', 'and under the right names');
}

# --- Exchange
{
    sh('echo a >a; echo b >b; chmod 600 a; touch -d @1000000000 a; mkdir d');
    open my $file, '>>', "$root/a" or die;
    ok(rename_how("$root/a", "$root/b", EXCHANGE), 'two files change places') or diag $!;
    print $file "more\n";
    close $file or die;
    is(sh('cat $N/a $N/b; stat -c %a $N/a $N/b'), "b\na\nmore\n644\n600\n", 'with modes and open handles');
    is(error_of(sub { rename_how("$root/a", "$root/none", EXCHANGE) }), 'ENOENT', 'with nothing they don\'t');
    sh('rm -r a b d');
}

# --- Another host sees exactly one of the two names, in whichever order it looks them up
{
    my $rounds = 40;
    sh('mkdir -p see/d0; echo x >see/d0/in; echo x >see/f0');
    pipe(my $ready, my $go) or die;
    my $watcher = in_child(sub {
        my $wrong = 0;
        for my $i (0 .. $rounds - 1) {
            syswrite $go, '.';
            for my $name ('f%d', 'd%d/in') {
                my ($old, $new) = map { sprintf "$there/see/$name", $_ } $i, $i + 1;
                for (my $is_new = 0; !$is_new;) {
                    $wrong |= 1 if !-e $old && !-e $new;
                    $is_new = -e $new;
                    $wrong |= 2 if $is_new && -e $old;
                }
            }
        }
        return $wrong;
    });
    for my $i (0 .. $rounds - 1) {
        sysread $ready, my $byte, 1;
        my $j = $i + 1;
        rename "$root/see/f$i", "$root/see/f$j" or die "f$i: $!";
        rename "$root/see/d$i", "$root/see/d$j" or die "d$i: $!";
    }
    waitpid $watcher, 0;
    is($?, 0, 'another host always sees one of the two names');
    is(names("$there/see"), "d$rounds f$rounds", 'the last names are left');
    sh('rm -r see');
}

# --- Concurrent operations
{
    my $odd = '';
    mkdir "$root/race" or die;
    for my $round (1 .. 15) {
        sh("mkdir race/f$round; touch race/f$round/1 race/f$round/2");
        my @movers = map { my ($base, $to) = @$_; in_child(sub { rename("$base/race/f$round", "$base/race/$to$round") ? 0 : $!{ENOENT} ? 1 : 2 }) } [$root, 'a'], [$there, 'b'];
        my @said = map { waitpid $_, 0; $? >> 8 } @movers;
        my $left = names("$root/race");
        my $wanted = $said[0] == 0 ? "a$round" : "b$round";
        $odd .= "@said: $left\n" if join(' ', sort @said) ne '0 1' || $left ne $wanted || names("$there/race/$wanted") ne '1 2';
        sh("rm -r race/$left");
    }
    is($odd, '', 'of two hosts that rename a folder one wins, the other gets ENOENT');
}

# One host creates files in a directory while another renames it. All acknowledged files must be in
# the renamed directory, and the old directory must not reappear.
for my $way ('by path', 'inside') {
    my $odd = '';
    mkdir "$root/$way" or die;
    for my $round (1 .. 10) {
        my ($old, $new) = map { "$way/$_$round" } 'old', 'new';
        mkdir "$root/$old" or die "$old: $!";
        pipe(my $said, my $say) or die;
        my $maker = in_child(sub {
            close $said;
            my $place = $way eq 'inside' ? '.' : "$there/$old";
            chdir "$there/$old" if $way eq 'inside';
            for (my ($i, $failures) = (0, 0); $failures < 3; $i++) {
                $failures++ unless -d "$there/$old";    # from inside, it goes on in the new directory
                my $made = $i % 3 == 0 ? mkdir "$place/n$i" : write_bytes("$place/n$i", 'x', $i % 3 == 1 ? POSIX::O_WRONLY() | POSIX::O_CREAT() | POSIX::O_EXCL() : undef) eq '1';
                if ($made) { syswrite $say, "n$i\n" } else { $failures++ }
            }
            return 0;
        });
        close $say;
        sleep 0.05 + 0.005 * $round;
        rename "$root/$old", "$root/$new" or $odd .= "rename: $!\n";
        my @made = <$said>;
        chomp @made;
        waitpid $maker, 0;
        my %is_there = map { $_ => 1 } split ' ', names("$root/$new");
        my @lost = grep { !$is_there{$_} } @made;
        $odd .= "round $round: lost @lost\n" if @lost;
        $odd .= "round $round: back with " . names("$root/$old") . "\n" if -e "$root/$old";
    }
    is($odd, '', "names that another host makes in a folder that is renamed, $way");
}
is(sh('rm -r inside "by path" race; ls'), '', 'nothing else is left');

# A file that another host writes continuously does not prevent the rename of its directory.
{
    # A directory without a marker may reappear; see docs/reference/mount.md#names-and-attributes.
    mkdir "$root/busy" or die;
    fill('busy', 3000);
    my $writer = in_child(sub {
        my $i = 0;
        while ($i < 20000 && open my $log, '>>', "$there/busy/log") { print $log $i++, "\n"; close $log or last }
        return $i > 0 ? 0 : 1;
    });
    wait_until('the log to be written', sub { -s "$root/busy/log" });
    ok(rename("$root/busy", "$root/calm"), 'a folder in which a file changes all the time is renamed') or diag $!;
    waitpid $writer, 0;
    is($?, 0, 'who writes it ends');
    my @lines = split /\n/, read_bytes("$there/calm/log");
    is(join(' ', @lines), join(' ', 0 .. $#lines), 'and no line is missing between');
    is(sh('ls'), "calm\n", 'the old folder is gone');

    # The same with a writer that never walks the path again.
    $writer = in_child(sub {
        sysopen my $log, "$there/calm/synced", POSIX::O_WRONLY() | POSIX::O_CREAT() | POSIX::O_APPEND() or return 1;
        for (my $i = 0; $i < 20000; $i++) {
            syswrite $log, "$i\n" and $log->sync or return 2;
            return 0 if $i % 50 == 49 && -e "$there/still";
        }
        return 3;
    });
    wait_until('the log to be written', sub { -s "$root/calm/synced" });
    ok(rename("$root/calm", "$root/still"), 'so is one with a descriptor that syncs all the time') or diag $!;
    waitpid $writer, 0;
    is($?, 0, 'its writer goes on');
    @lines = split /\n/, read_bytes("$root/still/synced");
    is(join(' ', @lines), join(' ', 0 .. $#lines), 'and loses no line');
    # Removing 3,000 files with rm can take over a minute on a busy machine.
    $cluster->cairn('del', '--prefix', 'still/');
}

# --- Many files; 594_mount_rename_many.t has too many
{
    fill('many', 10000);
    my $start = time;
    ok(rename("$root/many", "$root/moved"), 'are renamed with their folder') or diag $!;
    diag sprintf '10,000 files were renamed in %.2f s', time - $start;
    is(sh('find $N/moved -type f | wc -l; cat $N/moved/3/10; ls $N'), "10000\nvalue 10moved\n", 'to the last');
}

# --- Nodes are killed meanwhile: renames take longer, but their results are accurate
{
    sh('mkdir -p k; mkdir k/d0; echo x >k/d0/in; echo x >k/f0');
    my $mover = in_child(sub {
        my ($i, $end) = (0, time + 6);
        while (time < $end) {
            my $j = $i + 1;
            rename "$root/k/f$i", "$root/k/f$j" or return 1;
            rename "$root/k/d$i", "$root/k/d$j" or return 2;
            $i = $j;
        }
        return $i > 10 ? 0 : 3;
    });
    for my $victim (1 .. 3) {
        sleep 0.5;
        $cluster->kill9($victim);
        sleep 0.8;
        $cluster->start($victim);
        $cluster->wait_settled;
    }
    waitpid $mover, 0;
    is($? >> 8, 0, 'renames go on while nodes are killed');
    like(names("$there/k"), qr/^d(\d+) f\1$/, 'and each name stands once');
}

# --- A directory that this host has cached and another host has moved to another parent
for my $case ([ 'onward', 'done', 0 ], [ 'back', 'new', 0 ], [ 'later', 'done', 1 ], [ 'later_back', 'new', 1 ]) {
    my ($name, $to, $is_expired) = @$case;
    sh("mkdir $name && cd $name && mkdir -p new/job/sub taken done && echo data >new/job/sub/f && ls -R");
    rename "$there/$name/new/job", "$there/$name/taken/job" or die "rename: $!";
    sleep 1 if $is_expired;    # past the kernel's timeouts, which no event announces
    is(error_of(sub { rename "$root/$name/taken/job", "$root/$name/$to/job" }), 'none', "a moved directory is moved again: $name");
    is(read_bytes("$there/$name/$to/job/sub/f"), "data\n", 'with its contents');
}

# The same while the directory is in use, so that the kernel cannot free its dentry.
sub hold_and_move {
    my ($name) = @_;
    sh("mkdir $name && cd $name && mkdir -p new/job taken done && echo data >new/job/f && ls -R");
    opendir my $held, "$root/$name/new/job" or die "opendir: $!";
    rename "$there/$name/new/job", "$there/$name/taken/job" or die "rename: $!";
    return $held;
}
for my $case ([ 'onward', 'taken/job', 'done/job', 'none', 'done/job/f' ],
    [ 'back', 'taken/job', 'new/job', 'none', 'new/job/f' ],
    [ 'beside', 'taken/job', 'taken/other', 'none', 'taken/other/f' ],
    [ 'within', 'taken/job/f', 'taken/job/g', 'none', 'taken/job/g' ],
    [ 'too_late', 'new/job', 'taken/job', 'ENOENT', 'taken/job/f' ],
    [ 'onto', 'done', 'taken/job', 'ENOTEMPTY', 'taken/job/f' ]) {
    my ($name, $from, $to, $error, $file) = @$case;
    my $held = hold_and_move("held_$name");
    is(error_of(sub { rename "$root/held_$name/$from", "$root/held_$name/$to" }), $error,
        "a rename with a moved directory that is in use: $name");
    is(read_bytes("$_/held_$name/$file"), "data\n", 'both hosts find its file') for $root, $there;
    is((stat "$root/held_$name/$file" =~ s{/\w+$}{}r)[1], (stat $held)[1], 'the descriptor follows');
}
{
    my $held = hold_and_move('held_often');
    my $top = "$root/held_often";
    ok(!-e "$top/new/job", 'the old name is gone');
    is(error_of(sub { rename "$top/$_->[0]/job", "$top/$_->[1]/job" }), 'none', "it moves on from $_->[0]")
        for [qw(taken done)], [qw(done new)], [qw(new taken)];
}
is(sh('mkdir -p cwd/new/j cwd/cur cwd/done && cd cwd/new/j && mv $N/cwd/new/j $N/cwd/cur/ && '
        . 'mv $M/cwd/cur/j $M/cwd/done/ && echo x >f && ls $N/cwd/done/j $M/cwd/done/j | grep -cx f && pwd -P'),
    "2\n$root/cwd/done/j\n", 'a working directory follows both moves');

is($_->unmount, 0, 'umount') for $mount, $other;
done_testing;
