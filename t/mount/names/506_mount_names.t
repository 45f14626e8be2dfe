#!/usr/bin/perl
# Shows that names and attributes behave as on a local disk, using two mounts of one cluster that
# stand for two hosts. It covers signals, races for a name, times, groups, links, extended
# attributes, mount points and unmounting.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use POSIX ();
use Time::HiRes qw(time sleep setitimer ITIMER_REAL);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of xattr);
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(transcript);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($root, $there) = ($mount->root, $other->root);

# Runs a shell command with M and N set to the two mounts. Returns its stdout and stderr, followed
# by "exit N" if it failed.
sub sh {
    my ($command) = @_;
    return transcript(['sh', '-c', "M=$root; N=$there; cd \$M; $command"], timeout => 60);
}

# Runs the code in a child process, which exits with its result. Returns the pid.
sub in_child {
    my ($code) = @_;
    my $pid = fork // die "fork: $!";
    POSIX::_exit($code->()) if $pid == 0;
    return $pid;
}

# Sleeps until the given time, so that two processes can start together.
sub await_time { my $left = $_[0] - time; sleep $left if $left > 0 }

sub first_line { open my $file, '<', $_[0] or return ''; return scalar(<$file>) // '' }

# --- A signal that the program survives interrupts no operation
{
    my ($signals, @wrong) = 0;
    local $SIG{ALRM} = sub { $signals++ };
    setitimer(ITIMER_REAL, 0.0015, 0.0015);
    for my $i (1 .. 80) {
        sysopen(my $file, "$root/once$i", O_WRONLY | O_CREAT | O_EXCL) or push @wrong, "create $i: $!";
        -e "$root/once$i" or push @wrong, "stat $i: $!";
        $i % 3 or rename("$root/once$i", "$root/twice$i") or push @wrong, "rename $i: $!";
        $i % 3 == 1 and (unlink("$root/once$i") or push @wrong, "unlink $i: $!");
    }
    setitimer(ITIMER_REAL, 0);
    cmp_ok($signals, '>', 10, "$signals signals");
    is("@wrong", '', 'no operation fails for a signal, and O_EXCL never meets its own file');
    sh('rm -f once* twice*');
}

# A caller that is killed while the cluster does not answer exits at once, even if it received
# another signal before.
{
    my $patient = Cairn::Mount->new(source => $cluster->endpoints, options => 'soft,timeout=60s');
    $cluster->pause($_) for $cluster->nodes;
    for my $signal (qw(KILL TERM QUIT)) {
        local $SIG{USR1} = sub { };    # the child inherits the handler
        my $pid = in_child(sub { $SIG{QUIT} = $SIG{TERM} = 'DEFAULT'; -e $patient->path('x'); 3 });
        sleep 0.2;
        kill 'USR1', $pid;
        sleep 0.2;
        is(waitpid($pid, POSIX::WNOHANG()), 0, 'a signal that is handled ends no wait');
        kill $signal, $pid;
        my $start = time;
        wait_until("SIG$signal to end the wait before the mount's timeout does", sub { waitpid($pid, POSIX::WNOHANG()) == $pid });
        isnt($? & 127, 0, 'and the caller dies of it');
        timing_ok(time - $start, '<', 2, "SIG$signal acts at once");
    }
    $cluster->resume($_) for $cluster->nodes;
    wait_until('the cluster to go on', sub { !-e $patient->path('x') && $!{ENOENT} });
    is($patient->unmount, 0, 'umount');
}

# --- Of competing renames exactly one succeeds, on whichever hosts they run
{
    my $rounds = 60;
    sh("mkdir -p q/a q/b; for i in \$(seq $rounds); do echo \$i > q/job\$i; echo \$i > q/one\$i; done; echo old > q/same");
    my $start = time + 0.5;
    my @movers = map {
        my ($base, $mine) = @$_;
        in_child(sub {
            my ($won, $odd) = (0, 0);
            for my $i (1 .. $rounds) {
                await_time($start + $i * 0.01);
                for my $pair (["q/job$i", "q/$mine/job$i"], ["q/one$i", 'q/same']) {
                    if (rename "$base/$pair->[0]", "$base/$pair->[1]") { $won++ } elsif (!$!{ENOENT}) { $odd++ }
                }
            }
            return $odd ? 255 : $won;
        });
    } [$root, 'a'], [$there, 'b'];
    my @won = map { waitpid $_, 0; $? >> 8 } @movers;
    is($won[0] + $won[1], 2 * $rounds, "two hosts move $rounds files apart and $rounds over one: each has one winner (@won)");
    my @kept = map { split ' ', names("$root/q/$_") } qw(a b);
    is(join(' ', sort @kept), join(' ', sort map { "job$_" } 1 .. $rounds), 'and no loser leaves a copy');
    is(sh('cat q/a/* q/b/* 2>/dev/null | sort -n | uniq | wc -l; ls q | wc -l'), "$rounds\n3\n", 'nothing is lost or left');
    like(read_bytes("$there/q/same"), qr/^\d+$/, 'what was replaced is one of them');

    mkdir "$root/q/folder$_" for 1 .. 20;
    my @folders = map {
        my ($base, $mine) = @$_;
        in_child(sub { scalar grep { rename "$base/q/folder$_", "$base/q/$mine/folder$_" } 1 .. 20 });
    } [$root, 'a'], [$there, 'b'];
    my $sum = 0;
    $sum += $_ for map { waitpid $_, 0; $? >> 8 } @folders;
    is($sum, 20, 'empty folders have one winner, too');
    is(sh('ls -d q/*/folder* | wc -l'), "20\n", 'and stand once');
}

# Four processes on two hosts rename three files among five names, never replacing a file. Three
# files must remain.
{
    mkdir "$root/about";
    write_bytes("$root/about/$_", "value $_") for 1 .. 3;
    my @movers = map {
        my ($base, $seed) = @$_;
        in_child(sub {
            srand $seed;
            my $odd = 0;
            for (1 .. 50) {
                my ($from, $to) = map { "$base/about/" . (1 + int rand 5) } 1, 2;
                my @given = (-100, $from, -100, $to, 1);    # renameat2 with RENAME_NOREPLACE
                $odd++ if syscall(316, @given) != 0 && !$!{ENOENT} && !$!{EEXIST};
            }
            return $odd;
        });
    } [$root, 1], [$there, 2], [$root, 3], [$there, 4];
    is(join(' ', map { waitpid $_, 0; $? >> 8 } @movers), '0 0 0 0', 'renaming to and fro without replacing');
    is(join(', ', sort map { read_bytes("$root/about/$_") } split ' ', names("$root/about")), 'value 1, value 2, value 3', 'loses and doubles nothing');
}

# Two files are renamed to each other's name at the same time. As on a local disk, one replaces the
# other and is then renamed back, in either order.
{
    my $odd = '';
    for my $round (1 .. 15) {
        write_bytes("$root/cross1", 'one'), write_bytes("$root/cross2", 'two');
        my $start = time + 0.01;
        my @movers = map {
            my @move = @$_;
            in_child(sub { await_time($start); rename($move[0], $move[1]) ? 0 : 1 });
        } ["$root/cross1", "$root/cross2"], ["$there/cross2", "$there/cross1"];
        my $said = join ' ', map { waitpid $_, 0; $? >> 8 } @movers;
        my $left = join ' ', map { "$_ " . read_bytes("$root/$_") } grep { -e "$root/$_" } qw(cross1 cross2);
        $odd .= "$said: $left\n" unless "$said: $left" =~ /^0 0: (cross1 one|cross2 two)$/;
    }
    is($odd, '', 'crossing renames have one order');
    sh('rm -f cross1 cross2');
}

# One host renames a file while the other removes it. Exactly one of them succeeds.
{
    my $odd = '';
    for my $round (1 .. 15) {
        write_bytes("$root/prize", 'p');
        my $start = time + 0.01;
        my @both = (in_child(sub { await_time($start); rename("$root/prize", "$root/taken") ? 1 : 0 }),
            map { in_child(sub { await_time($start); unlink("$there/prize") ? 1 : 0 }) } 1, 2);
        my @won = map { waitpid $_, 0; $? >> 8 } @both;
        my $is_taken = unlink("$there/taken") || 0;
        $odd .= "@won, $is_taken left\n" if $won[0] + $won[1] + $won[2] != 1 || $won[0] != $is_taken || -e "$there/prize";
    }
    is($odd, '', 'of mv and rm one wins');
}

# If a host dies during a rename, the next rename waits for its claim and then takes it over. Other
# programs see the file as usual.
{
    my $claimed = (1 << 62) | 1_600_000_000_000_000;
    write_bytes("$root/claimed", 'kept');
    my $claim = 'touch -d @' . do { use integer; sprintf '%d.%06d', $claimed / 1_000_000, $claimed % 1_000_000 };
    sh("$claim claimed");
    is(read_bytes("$there/claimed"), 'kept', 'a file whose mover died can be read');
    is((stat "$there/claimed")[9], 1_600_000_000, 'and shows its time');
    my $start = time;
    ok(rename("$there/claimed", "$there/freed"), 'and be moved');
    timing_ok(time - $start, '<', 6, sprintf 'after a moment (%.1f s)', time - $start);
    is(names("$root") =~ /claimed/ ? 'both' : read_bytes("$root/freed"), 'kept', 'to one place');

    write_bytes("$root/claimed", 'old');
    sh("$claim claimed");
    is(write_bytes("$there/claimed", 'new'), 1, 'or written to');
    is(sh('rm claimed'), '', 'or removed');

    # Another host is renaming the destination.
    write_bytes("$root/arriving", 'new');
    sh("$claim freed");
    my $mover = in_child(sub { rename("$there/arriving", "$there/freed") ? 0 : 1 });
    sleep 0.3;
    is(read_bytes("$root/freed"), 'kept', 'a file that is being moved is not replaced');
    $cluster->cairn('del', 'freed');
    $start = time;
    waitpid $mover, 0;
    is($?, 0, 'but waited for');
    timing_ok(time - $start, '<', 1, 'no longer than needed');
    is(names("$root") =~ /arriving/ ? 'both' : read_bytes("$root/freed"), 'new', 'then the name is free');
}

# --- Times
sub mtime { return (stat $_[0])[9] // "error: $!" }
{
    sh('mkdir t; echo x > t/written; touch t/touched; touch -d "1955-11-05 06:15:00.5 UTC" t/old; mkdir t/sub t/set; touch -d @1000000000 t/set');
    my %before = map { ($_ => mtime("$root/t/$_")) } qw(written touched sub);
    my $folder = mtime("$root/t");
    sleep 1.1;
    sh('chmod 600 t/written t/touched; chown 7 t/touched; chmod 700 t/sub; mv t/written t/moved');
    is(mtime("$there/t/touched"), $before{touched}, 'chmod and chown keep the time that touch gave');
    is(mtime("$there/t/moved"), $before{written}, 'chmod and mv keep the time of writing');
    is(mtime("$there/t/sub"), $before{sub}, 'for folders too');
    is(sh('stat -c %.1Y t/old $N/t/old'), "-446751899.5\n" x 2, 'times before 1970 are kept');
    cmp_ok(mtime("$root/t"), '>', $folder, 'a name that goes moves its folder\'s time');
    wait_until('the other mount to see it', sub { mtime("$there/t") > $folder });
    sh('touch t/set/new; touch -d @1100000000 t/set');
    sleep 1.2;
    is(sh('stat -c %Y t/set $N/t/set'), "1100000000\n" x 2, 'a folder\'s time that is set after filling it stays');
    sh('for i in 1 2 3 4 5 6 7 8; do mkdir t/far$i; touch t/far$i/new; touch t/far$i/more; touch -d @2100000000 $N/t/far$i; done');
    sleep 1.2;
    is(sh('stat -c %Y t/far* $N/t/far* | uniq -c | tr -s " "; rm -r t/far*'), " 16 2100000000\n", 'also when another host sets it right then');
    is(sh('touch mark; sleep 1.1; touch t/sub/new; find t -newer mark | sort; rm -r t'), "t/sub\nt/sub/new\n", 'find -newer finds the folder');
}

# --- Groups, modes, links
is(sh('mkdir d && chgrp 1001 d && chmod 2775 d && touch d/f && mkdir d/e && (umask 077; echo x > d/g) && stat -c "%a %g" d/f d/e d/g && rm -r d'),
    "644 1001\n2755 1001\n600 1001\n", 'a setgid folder passes on its group, and folders the bit');
is(sh('mkdir -m 700 p; mkdir -m 755 r; chown 5:6 p; mv -T p r; stat -c "%a %u:%g" r $N/r; rmdir r'), "700 5:6\n" x 2, 'a folder renamed over an empty one keeps mode and owner');
{
    open my $file, '>', "$root/gone" or die;
    unlink "$root/gone";
    is((stat $file)[3], 0, 'an unlinked open file has no link');
    open my $old, '<', "$root/freed" or die;
    write_bytes("$root/newer", 'n');
    rename "$root/newer", "$root/freed";
    is((stat $old)[3], 0, 'nor has a replaced one');
}

is(sh('t=$(stat -c %Y .); chown 5:1001 . && chmod 2770 . && stat -c "%a %u:%g" . && [ $(stat -c %Y .) = $t ] && touch new && stat -c %g new && rm new; chown 0:0 .; chmod 755 .'),
    "2770 5:1001\n1001\n", 'the top of the keyspace has an owner and a mode');

# --- Extended attributes: one that cannot be set is not listed
{
    my $bytes = "\0" x 64;
    my $path = "$root/freed";
    is(syscall(194, $path, $bytes, 64), 0, 'none are listed');    # listxattr
    like(xattr($path, 'user.cairn.version') // "$!", qr/^\d+$/, 'though user.cairn.version can be read');
}

is(sh('echo a >a; echo b >b; for i in 1 2 3 4 5; do cat a b >a || echo "exit $?"; done; cat a; rm a b'), "b\n", 'a program that reads its own output finds it empty');

# --- Many names from a listing are looked up in turn. Their directory is read again, so that no
#     answer is more than briefly out of date.
{
    my $lines = join '', map { "put\tlisted/$_\tvalue\n" } 1 .. 2000;
    is((run_command([bin('cairn'), '--endpoints', $cluster->endpoints, 'txn'], input => $lines))[0], 0, '2,000 files');
    opendir my $listing, "$root/listed" or die;
    my @names = grep { !/^\./ } readdir $listing;
    closedir $listing;
    sleep 0.15;
    my @changed = grep { $_ % 100 == 0 } @names;
    write_bytes("$there/listed/$_", 'a longer value') for @changed;
    unlink "$there/listed/77";
    sleep 0.15;
    for my $time ('', ' once more') {
        my @long = grep { (-s "$root/listed/$_" // 0) == 14 } @names;
        is("@long", "@changed", "what another host has changed since is seen$time");
    }
    ok(!-e "$root/listed/77", 'and what it has removed isn\'t');
    sh('rm -r listed');
}

# --- Reading a directory continues at the right place, whatever was deleted meanwhile
{
    sh('mkdir many && cd many && seq 300 | xargs touch');
    opendir my $listing, "$root/many" or die;
    my (@order, @places);
    while (defined(my $name = do { push @places, telldir $listing; readdir $listing })) { push @order, $name }
    unlink map { "$there/many/$_" } grep { /^\d+$/ } @order[2 .. 120];
    seekdir $listing, $places[200];
    is(readdir $listing, $order[200], 'seekdir finds its place after 119 deletions');
    closedir $listing;
    sh('rm -r many');
}

# --- Mount points
{
    my $folder = File::Temp::tempdir('cairn-relative-XXXXXX', DIR => '/tmp', CLEANUP => 1);
    mkdir "$folder/data" or die;
    my ($exit, $out, $err) = run_command(['sh', '-c', "cd $folder && exec '" . bin('cairn-fuse') . "' " . $cluster->endpoints . ' data']);
    is($exit, 0, 'a relative mountpoint') or diag $err;
    ok(Cairn::Mount::is_mounted("$folder/data"), 'is mounted where it was meant');
    my ($pid) = grep { first_line("/proc/$_/comm") eq "cairn-fuse\n" && first_line("/proc/$_/cmdline") =~ /\0data\0/ && readlink("/proc/$_/exe") eq bin('cairn-fuse') }
        map { m{(\d+)} } glob '/proc/[0-9]*';
    kill 'TERM', $pid;
    wait_until('the mount to go', sub { !Cairn::Mount::is_mounted("$folder/data") });
    ok(opendir(my $listing, "$folder/data"), 'SIGTERM leaves no dead mount behind');
}

# A file system that was mounted on top of the mount stays mounted.
{
    my $over = Cairn::Mount->new(source => $cluster->endpoints);
    is(system('mount', '-t', 'tmpfs', 'tmpfs', $over->root), 0, 'a tmpfs over a mount');
    write_bytes($over->path('x'), 'x');
    kill 'TERM', $over->pid;
    is($over->reap, 0, 'SIGTERM ends the lower one');
    is(read_bytes($over->path('x')), 'x', 'and leaves the upper one alone');
    system 'umount', $over->root;
}

# With a line as in /etc/fstab, mount(8) mounts, detects the existing mount, and unmounts. Its exit
# codes are checked too.
SKIP: {
    skip 'no mount.fuse here', 8 unless -x '/sbin/mount.fuse';
    my $folder = File::Temp::tempdir('cairn-fstab-XXXXXX', DIR => '/tmp', CLEANUP => 1);
    mkdir "$folder/team" or die;
    open my $table, '>', "$folder/fstab" or die;
    print $table bin('cairn-fuse') . '#' . $cluster->endpoints . "/team $folder/team fuse _netdev,nofail,noatime,allow_other,x-systemd.automount 0 0\n";
    close $table;
    my ($exit, $out, $err) = run_command(['mount', '-T', "$folder/fstab", "$folder/team"]);
    is($exit, 0, 'a line of fstab') or diag $err;
    is(write_bytes("$folder/team/x", 'y'), 1, 'mounts');
    is(read_bytes("$root/team/x"), 'y', 'the prefix of the source');
    like(sh("grep $folder/team /proc/mounts"), qr/noatime/, 'with the options of the kernel');
    is(system('umount', "$folder/team"), 0, 'umount');
    symlink bin('cairn-fuse'), "$folder/mount.cairn" or die;
    my @codes = map { (run_command(["$folder/mount.cairn", '127.0.0.1:1', "$folder/team", '-o', $_]))[0] } 'rw,timeout=1s', 'remount';
    is("@codes", '32 1', 'a helper of mount(8) fails with its codes');

    # mount(8) drops dev and suid before it runs a helper. The shell stands in for it.
    for (['dev,suid', 'rw,noatime'], ['defaults', 'rw,nosuid,nodev,noatime']) {
        my ($asked, $expected) = @$_;
        my $helper = "$folder/mount.cairn " . $cluster->endpoints . " $folder/team -o rw";
        run_command(['sh', '-c', "$helper; exit", 'mount', '-o', $asked]);
        like(sh("grep $folder/team /proc/mounts"), qr/ $expected,/, "mount -o $asked");
        system('umount', "$folder/team");
    }
}

is($_->unmount, 0, 'umount') for $mount, $other;
done_testing();
