#!/usr/bin/perl
# Shows that a process which has lost an exclusive lock cannot change files. Several shells hold
# locks on a mount whose link is cut, and one rival on another host ends that mount's session. A
# second mount is paused, with `cairn lock` as the holder. Processes without a lock are not affected.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use IO::Handle ();
use IPC::Open2 qw(open2);
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes names);

plan skip_all => 'no /dev/fuse here' unless can_mount();
setpgrp if getpgrp == 0;    # the mount cannot see a group whose leader is outside the PID namespace

my $cluster = Cairn::Cluster->new(nodes => 1, delay => 0, args => [qw(--partitions 16)]);
my $cut = Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(1),
    options => 'soft');
my ($paused, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $local = tempdir(CLEANUP => 1);
my @cairn = (bin('cairn'), '--endpoints', $cluster->endpoints);

# Every close of a copy stores a file, so `printf >&3` leaves nothing unstored. `hold MODE FILE TEXT`
# writes through a child of the shell that keeps its files open until `release`.
write_bytes("$local/hold", <<'END');
hold() {
    [ "$writer_PID" ] || coproc writer {
        exec perl -ne '($mode, $name, $text) = /(\S+) (\S+) (.*)/;
            $file{$name} or open $file{$name}, $mode, $name;
            syswrite STDOUT, defined syswrite($file{$name}, $text) ? "0\n" : "1\n"'
    }
    echo "$*" >&${writer[1]}
    read -u ${writer[0]} status && return $status
}
release() { local pid=$writer_PID; exec {writer[1]}>&-; wait $pid; }
END

# Starts a shell in the mount, behind the given words. It is ready when this returns.
sub shell {
    my ($mount, @before) = @_;
    my $pid = open2(my $out, my $in, @before, 'bash');
    my $shell = { pid => $pid, in => $in, out => $out };
    run($shell, "exec 2>>$local/errors; . $local/hold; cd " . $mount->root) eq '0' or die 'no shell';
    return $shell;
}

# Returns the exit status of a command in that shell.
sub run {
    my ($shell, $command) = @_;
    print { $shell->{in} } "$command; echo \$?\n";
    local $SIG{ALRM} = sub { die "no answer to $command" };
    alarm 90;
    my $line = readline $shell->{out};
    alarm 0;
    return ($line // 'ended') =~ s/\n//r;
}

sub finish {
    my ($shell) = @_;
    close $shell->{in};
    waitpid $shell->{pid}, 0;
    return $? >> 8;
}

# The shell appends to its descriptor 7 and exits, which is its only close after the write.
sub append_and_exit {
    my ($shell, $name) = @_;
    print { $shell->{in} } "exec >&7; printf appended && : 9>$local/$name; exit\n";
    return eval { wait_until('the append', sub { -e "$local/$name" }) };
}

# The contents of what the mount has saved for this file.
sub saved {
    my ($mount, $name) = @_;
    my $find = sub { $mount->log_text =~ /changes saved path=\S*\b$name reason=\S+ file=(\S+)/ && $1 };
    my $file = eval { wait_until("$name to be saved", $find) };
    return $file ? read_bytes($file) : 'nothing was saved';
}

my @files = qw(rewrite edit log brief fleeting daemon bystander reader late state victim);
write_bytes($other->path($_), 'old') for @files;

my $orphan_script = qq{setsid --fork "\$@"; until test -e $local/end; do sleep 0.2; done};
my $stray_script  = qq{exec 5<&0; ("\$@" <&5 &); until test -e $local/end; do sleep 0.2; done};
my %shell = (
    holder    => shell($cut, 'flock', $cut->path('holder.lock')),
    reader    => shell($cut, 'flock', '--shared', $cut->path('reader.lock')),
    bystander => shell($cut),
    closer    => shell($cut),
    # The processes that opened and locked the locks of these two have exited.
    daemon  => shell($cut,    'flock', $cut->path('daemon.lock'), 'setsid', '--fork'),
    brief   => shell($cut,    'flock', $cut->path('brief.lock'),  'setsid', '--fork'),
    # This one's locker lives, but is no longer its ancestor.
    orphan  => shell($cut, 'flock', $cut->path('orphan.lock'), 'sh', '-c', $orphan_script, '-'),
    # So do those of these two, which have no descriptor of the lock file. One is in another process group.
    stray   => shell($cut, 'flock', '--close', $cut->path('stray.lock'), 'sh', '-c', $stray_script, '-'),
    timed   => shell($cut, 'flock', '--close', $cut->path('timed.lock'), 'timeout', 600, 'sh', '-c', $stray_script, '-'),
    # This one has the descriptor of the youngest of many locks.
    many    => shell($cut, map { ('flock', $cut->path("many$_.lock")) } 1 .. 16),
    fleeting => shell($cut, 'flock', $cut->path('fleeting.lock'), 'sh', '-c', $orphan_script, '-'),
    command => shell($paused, @cairn,  qw(lock --ttl 10s service --)),
);
is(run($shell{holder}, 'exec 5>>log 6<>late'), 0, 'a holder opens files');
is(run($shell{bystander}, 'exec 8<orphan.lock'), 0, 'a process without a lock opens a locked file');
is(run($shell{daemon},    'exec 8<daemon.lock'), 0, 'a daemon opens its lock file again');
is(run($shell{closer},  'exec 9>closer.lock; flock 9'),          0, 'a shell locks a descriptor');
is(run($shell{$_}, "exec 7>>$_"), 0, "the $_ holder opens a log") for qw(brief fleeting);

# --- The locks are suspended, and then lost
# One more holder's append stays in the network, and its stopped mount cannot take it back.
my $delayed = Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(2));
write_bytes($other->path('delayed'), 'old');
my $appender = shell($delayed, 'flock', $delayed->path('delayed.lock'));
is(run($appender, 'hold ">>" delayed ""'), 0, 'a holder on another host opens a log');
$cluster->host_link(2, is_cut => 1);
is(run($appender, 'hold ">>" delayed late && sleep 0.5'), 0, 'and appends to it');
kill 'STOP', $delayed->pid;

# The mounts would store these changes after five seconds.
is(run($shell{command}, 'hold ">" state half'), 0, 'the command of cairn lock writes');
kill 'STOP', $paused->pid, $shell{command}{pid};
is(run($shell{holder}, 'hold ">" rewrite outdated && hold "+<" edit NEW'), 0, 'a holder writes');
is(run($shell{$_}, "hold '>' $_ by the $_"), 0, "the $_ writes") for qw(daemon bystander reader);
$cluster->host_link(1, is_cut => 1);
ok(append_and_exit($shell{brief}, 'brief'), 'a daemon appends, and exits before its lock is suspended');
finish($shell{brief});
ok(append_and_exit($shell{fleeting}, 'fleeting'), 'so does an orphan');
is(run($shell{holder}, '(exec >&5; printf appended)'), 0, 'a child of the holder appends, and exits');
my ($status) = run_command([ @cairn, qw(lock service -- sh -c), 'printf successor >' . $other->path('state') ]);
is($status, 0, 'cairn lock passes to the next command');
($status) = run_command([ 'flock', $other->path('holder.lock'), 'sh', '-c', 'printf successor >' . $other->path('rewrite') ]);
is($status, 0, 'a rival gets the file lock');
($status) = run_command([ 'flock', $other->path('delayed.lock'), 'true' ]);
is($status, 0, 'and that of the stopped mount');
$cluster->host_link(2);
sleep 1;
is(read_bytes($other->path('delayed')), 'old', 'the node refuses the append that arrives now');
kill 'CONT', $delayed->pid;
is(saved($delayed, 'delayed'), 'oldlate', 'and the mount saves it');
run($appender, 'release');
finish($appender);
is($delayed->unmount, 0, 'that mount stops');
isnt(run($shell{holder},  'printf late >&6'),     0, 'the holder cannot write while it is cut off');
is(run($shell{bystander}, 'hold ">" bystander , twice'), 0, 'but a process without a lock can');
$cluster->host_link(1);
kill 'CONT', $paused->pid, $shell{command}{pid};

is(saved($cut, 'rewrite'), 'outdated',     "the former holder's rewrite is saved");
is(saved($cut, 'edit'),   'NEW',           'and its edit');
is(saved($cut, 'log'),    'oldappended',   'and the append of its child');
is(saved($cut, 'daemon'), 'by the daemon', 'and the rewrite of a daemon that inherited its lock');
is(saved($cut, 'brief'),  'oldappended',   'and the append of the one that has exited');
is(saved($cut, 'fleeting'), 'oldappended',  'and that of the orphan');
for my $change ('printf x >victim', 'printf x >>victim', 'printf x >new', 'mkdir new', 'rm victim',
    'mv victim new', 'ln -s victim new', 'chmod 600 victim', 'truncate -s 1 victim')
{
    isnt(run($shell{holder}, $change), 0, "a former holder cannot do this: $change");
}
isnt(run($shell{orphan}, 'printf x >victim'), 0, 'nor can an orphan that has inherited the lock');
isnt(run($shell{$_}, 'printf x >victim'), 0, "nor a $_ orphan without the descriptor") for qw(stray timed);
write_bytes("$local/end", '');
is(run($shell{holder}, 'test "$(cat victim)" = old'), 0, 'it can still read');
isnt(run($shell{closer}, 'printf x >closer'), 0, 'the shell that opened a locked descriptor is refused');
is(run($shell{closer}, 'exec 9>&-'), 0, 'it closes the descriptor');
ok(wait_until('the refusal to end', sub { run($shell{closer}, 'printf again >closer') eq '0' }),
    'and can write again');
is(run($shell{$_}, 'release'), 0, "the $_ closes its file") for qw(bystander reader daemon);
run($shell{holder}, 'release');
finish($shell{$_}) for qw(holder reader bystander closer daemon orphan stray timed many fleeting);
is(finish($shell{command}), 125,    'cairn lock reports its loss');
is(saved($paused, 'state'), 'half', "its command's rewrite is saved");

is($_->unmount, 0, 'the mount stops, with nothing left to store') for $cut, $paused;
my %wanted = (
    (map { $_ => 'old' } @files),
    rewrite   => 'successor',
    state     => 'successor',
    bystander => 'by the bystander, twice',
    reader    => 'by the reader',
    closer    => 'again',
);
is_deeply({ map { $_ => read_bytes($other->path($_)) } keys %wanted },
    \%wanted, 'the cluster has no change of a former holder, and all of the others');
unlike(names($other->root), qr/\bnew\b/, 'and no new name');

# --- The next holder finds the output of `cairn lock … >FILE`
my $far = Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(2));
write_bytes($far->path('output'), 'old');
my $writer = shell($far);
my $job = "printf new; touch $local/held; until test -e $local/go; do sleep 0.1; done";
run($writer, "{ @cairn lock output.lock -- sh -c '$job' >output 2>&1 3>&1 & }");
wait_until('the command to start', sub { -e "$local/held" });
$cluster->host_link(2, ms => 2000);
write_bytes("$local/go", '');
is((run_command([ @cairn, qw(lock output.lock --), @cairn, qw(get output) ]))[1] =~ s/\n//r,
    'new', 'cairn lock stores its redirected output before it releases the lock');
$cluster->host_link(2);
is(run($writer, 'wait $!'), 0, 'and succeeds');
finish($writer);
$far->unmount;

# --- A mount that hangs does not stop `cairn lock`
kill 'STOP', $other->pid;
($status, my $out, my $err) = run_command([ @cairn, qw(lock service -- echo ran) ]);
kill 'CONT', $other->pid;
is("$status $out", "0 ran\n", 'cairn lock runs its command beside a mount that hangs');
like($err, qr/may still store the command's writes: it has not answered/, 'and warns of it');

done_testing;
