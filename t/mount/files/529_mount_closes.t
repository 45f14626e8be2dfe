#!/usr/bin/perl
# Shows which closes store a file, what that costs, and which stores are marked as unfinished. The
# cluster has one partition, so a file's version counts the log entries.
#
# Tier: short
use strict;
use warnings;
use Fcntl;
use IO::Handle;
use JSON::PP qw(decode_json);
use List::Util qw(min);
use POSIX ();
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes xattr);
use Cairn::Short qw(opened transcript);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 1)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($here, $there) = map { $_->path('f') } @mounts;
@ENV{qw(F THERE)} = ($here, $there);

sub rewriter {
    write_bytes($here, 'old');
    my $file = opened($here, O_WRONLY | O_TRUNC);
    syswrite $file, 'new';
    return $file;
}

# Returns a function that lets the child run the code and exit, and then waits for it.
sub child {
    my ($code) = @_;
    pipe my $awaited, my $go or die "pipe: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        close $go;
        sysread $awaited, my $byte, 1;
        $code->();
        POSIX::_exit(0);
    }
    return sub { close $go; waitpid $pid, 0 };
}

sub is_unfinished { return decode_json(($cluster->cairn(qw(get --meta -o json), $_[0] // 'f'))[1])->{unfinished} ? 1 : 0 }

# --- Which close stores
my $file = rewriter();
system('true');
is(read_bytes($there), 'old', 'a child that has written nothing leaves the store to the opener');
fcntl $file, F_SETFL, O_APPEND or die "fcntl: $!";
system('true');
is(read_bytes($there), 'old', 'even after O_APPEND was set, as make does with its output');
POSIX::close(POSIX::dup(fileno $file));
is(read_bytes($there), 'new', "the opener's close of a copy stores the file");
close $file;

$file = rewriter();
my $finish = child(sub { syswrite $file, 'er' });
ok(close($file) && read_bytes($there) eq 'new', 'close stores the file although a child has the descriptor');
$finish->();
is(read_bytes($there), 'newer', "and so does that child's exit");

$file = rewriter();
child(sub { syswrite $file, 'er' })->();
is(read_bytes($there), 'newer', 'a child that has written stores the file before the opener closes it');
is(is_unfinished(),    1,       'as an unfinished one');
ok(close($file) && !is_unfinished(), "until the opener's close");

for my $shell (qw(bash dash)) {
    for my $redirection ('>$F', '>$F 2>&1') {
        write_bytes($here, "old\n");
        my $script = "{ /bin/true; cat \$THERE >&3; /bin/echo a; echo c >/dev/null; cat \$THERE >&3; echo b; } 3>&1 $redirection; cat \$THERE";
        is(transcript([ $shell, '-c', $script ]) =~ tr/\n//dr, "oldoldab", "$shell: $redirection is stored when it ends");
    }
    is(transcript([ $shell, '-c', '{ /bin/echo new; cp $THERE $F.seen; } >$F 2>$F; cat $F.seen $THERE' ]),
        "a\nb\nnew\n", "$shell: so is one that opens the file twice");
}

# --- Costs. The mount's reports and the directory's time make entries too, so this takes the least.
sub entries {
    my ($script) = @_;
    return min map {
        write_bytes($here, 'old');
        my $before = xattr($here, 'user.cairn.version');
        is(transcript([ 'bash', '-c', $script ]), '', "$script runs") if $_ == 1;
        system('bash', '-c', $script) if $_ > 1;
        xattr($here, 'user.cairn.version') - $before;
    } 1 .. 5;
}
for my $script ('echo new >$F', ': >$F', '{ echo a; /bin/echo b; /bin/echo c; } >$F', 'echo line >>$F', '{ echo a; /bin/echo b; } >>$F',
    'cp /etc/passwd $F',
    'dd if=/etc/passwd of=$F conv=fsync status=none', 'touch $F')
{
    is(entries($script), 1, "$script takes one log entry");
}

# --- The mark
write_bytes($here, 'old');
is(is_unfinished(), 0, 'a closed file is finished');
$file = rewriter();
wait_until('the timer', sub { read_bytes($there) eq 'new' });
is(is_unfinished(), 1, 'a file that the mount has stored by itself is unfinished');
my $time = (stat $there)[9];
ok(close($file) && !is_unfinished() && (stat $there)[9] == $time, 'its close clears the mark, and keeps the time');

$file = opened("$here.new", O_WRONLY | O_CREAT | O_EXCL);
is(is_unfinished('f.new'), 1, 'the empty file of O_EXCL is unfinished');
ok(syswrite($file, 'x') && $file->sync && !is_unfinished('f.new'), "its writer's fsync finishes it");
close $file;

open my $script, '|-', 'bash', '-c', 'exec 3>$F; echo half >&3; read; exec 3>&-' or die "bash: $!";
wait_until('the first line', sub { read_bytes($there) eq "half\n" });
is(is_unfinished(), 1, 'a file is unfinished while a shell keeps it as another descriptor');
close $script;
is(is_unfinished(), 0, 'and no longer');

# --- Opens the file, and then replaces its flags.
sub opened_as {
    my ($flags, $later_flags) = @_;
    write_bytes($here, 'old;');
    sysopen my $file, $here, $flags or die "$here: $!";
    fcntl $file, F_SETFL, $later_flags or die "fcntl: $!";
    return $file;
}

$file = opened_as(O_WRONLY, O_APPEND);
write_bytes($there, 'theirs;', O_WRONLY | O_APPEND);
syswrite $file, 'ours;' and close $file or die "$here: $!";
is(read_bytes($there), 'old;theirs;ours;', 'O_APPEND counts if fcntl has set it, as fdopen does');

$file = opened_as(O_WRONLY | O_APPEND, 0);
sysseek $file, 0, 0;
syswrite $file, 'X' and close $file or die "$here: $!";
is(read_bytes($there), 'Xld;', 'and no longer if fcntl has cleared it');

is($_->unmount, 0, 'umount') for @mounts;

done_testing;
