#!/usr/bin/perl
# Shows log files that are large values, or become large values while they are open, on two mounts
# that stand for two hosts. Readers see them grow, writers and readers follow them when they are
# rotated, and they keep their extended attributes.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use IO::Handle;
use POSIX ();
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes xattr);
use Cairn::Short qw(opened);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($m, $n) = map { $_->root } @mounts;

sub append { return write_bytes($_[0], $_[1], O_WRONLY | O_APPEND) }

# Reads to the end of the file, as tail does, but at most 100 bytes.
sub read_on {
    my ($file) = @_;
    my ($bytes, $count) = ('');
    while ($count = sysread $file, $bytes, 100 - length $bytes, length $bytes) { }
    return defined $count ? $bytes : "error: $!";
}

sub behind { my ($path, $size) = @_; my $file = opened($path, O_RDONLY); sysseek $file, $size, SEEK_SET; return read_on($file) }

sub follower {
    my ($path) = @_;
    my $file = opened($path, O_RDONLY);
    sysseek $file, 0, SEEK_END;
    read_on($file);
    return $file;
}

# When it appends, the command line splits a value of more than 1 MiB into chunks. So these tests
# need not write 8 MiB each.
my $size = 1_500_001;
sub make_large {
    my ($name) = @_;
    write_bytes("$m/$name", 'x' x ($size - 1));
    $cluster->cairn('append', $name, '.');
}

# --- The file becomes large while a reader has it open
{
    write_bytes("$m/log", 'x' x ((8 << 20) - 2));
    my $reader = follower("$n/log");
    append("$m/log", 'across');
    is(read_on($reader), 'across', 'a reader sees a log grow beyond 8 MiB');
    append("$m/log", 'more');
    is(read_on($reader), 'more', 'and go on');

    write_bytes("$m/log", 'x' x $size);
    $reader = follower("$n/log");
    $cluster->cairn('append', 'log', 'line');
    is(read_on($reader), 'line', 'also one that the command line appends to');

    write_bytes("$m/small", 'old');
    $reader = opened("$n/small", O_RDONLY);
    rename "$m/log", "$m/small" or die "rename: $!";
    stat $reader;
    is(read_on($reader), 'old', 'but keeps his file when a large one replaces it');
}

# --- An append sends only the new bytes, even below 8 MiB
{
    sub logged { return ($cluster->node_status(1) =~ /"log_bytes":\s*(\d+)/)[0] // die 'no log_bytes' }
    write_bytes("$m/middle", 'x' x $size);
    my $reader = follower("$n/middle");
    my $writer = opened("$n/middle", O_WRONLY | O_APPEND);
    syswrite $writer, 'late';
    append("$m/middle", 'first');
    my $before = logged();
    append("$m/middle", '.') for 1 .. 10;
    cmp_ok(logged() - $before, '<', 4 * $size, 'a node does not write a log ten times for ten lines');
    ok(close $writer, 'another host still had it in one piece') or diag $!;
    # The open writer's line is stored after 100 ms, wherever the other host is by then.
    my $followed = read_on($reader);
    is($followed, substr(read_bytes("$m/middle"), $size), 'a reader follows both');
    is(join('|', $followed =~ s/late//r, length $followed), 'first..........|19', 'and all lines are there');
}

# --- A reader on an appender's host, whose lines are not stored yet when another host appends
my $mib = 1 << 20;
for my $case ([ 'a large log', 9_000_000 ], [ 'a log whose chunk fills up', 9 * $mib - 5 ],
    [ 'a log that passes 1 MiB', $mib - 5 ], [ 'a log that passes 8 MiB', 8 * $mib - 5 ],
    [ 'a large log that is renamed', 9_000_000, 'renamed' ]) {
    my ($what, $start, $renamed) = @$case;
    write_bytes("$m/both", 'x' x $start);
    my @readers = map { follower("$_/both") } $m, $n;
    my ($ours, $theirs) = map { opened("$_/both", O_WRONLY | O_APPEND) } $m, $n;
    my @followed = ('', '');
    for my $round (1 .. 3) {
        # More than a chunk begins an upload, which belongs to the old name.
        syswrite $ours, 'a longer line;' x ($renamed ? 160_000 : 1) or die "write: $!";
        rename "$n/both", "$n/$renamed" or die "rename: $!" if $renamed && $round == 1;
        syswrite $theirs, "$round;" and $theirs->sync and $ours->sync or die "append: $!";
        for my $i (0, 1) {
            stat $readers[$i];
            1 while sysread $readers[$i], $followed[$i], $mib, length $followed[$i];
        }
    }
    my $lines = substr read_bytes("$m/" . ($renamed // 'both')), $start;
    is(scalar(grep { $_ eq $lines } @followed), 2, "readers on both appenders' hosts follow $what");
}

# --- A host whose append needs a chunk takes longer for each attempt than one that adds short lines
{
    make_large('busy');
    link "$m/busy", "$m/busy.link" or die "link: $!";
    my $stop = $cluster->folder . '/stop';
    my $pid  = fork // die "fork: $!";
    if ($pid == 0) {
        sysopen my $log, "$m/busy", O_WRONLY | O_APPEND | O_SYNC or POSIX::_exit(1);
        syswrite $log, '.' or POSIX::_exit(1) until -e $stop;
        POSIX::_exit(0);
    }
    wait_until('the first short line', sub { -s "$n/busy" > $size });
    my @results = map { append("$n/busy.link", $_ x 70_000) } 'a' .. 'c';
    write_bytes($stop, '');
    waitpid $pid, 0;
    is("@results $?", '1 1 1 0', 'the appends of a slow host and of a busy one all succeed');
    ok(substr(read_bytes("$m/busy"), $size) =~ tr/.//dr eq join('', map { $_ x 70_000 } 'a' .. 'c'),
        'and each is stored once');
    cmp_ok(abs((stat "$n/busy")[9] - time), '<', 3600, 'with a plausible time');
}

# --- Rotation
mkdir "$m/d" or die;
for my $case (['to a longer name', 'd/log', 'd/log.1', 'd/log.1'], ['to another name', 'd/log', 'd/old', 'd/old'], ['with its folder', 'd', 'e', 'e/log']) {
    my ($how, $from, $to, $place) = @$case;
    make_large('d/log');
    my $writer = opened("$n/d/log", O_WRONLY | O_APPEND);
    syswrite $writer, 'first ';
    rename "$m/$from", "$m/$to" or die "rename: $!";
    syswrite $writer, 'second';
    ok(close $writer, "a large log is renamed $how") or diag $!;
    is(behind("$m/$place", $size), 'first second', "and has its writer's lines");
}
{
    make_large('log');
    my $writer = opened("$n/log", O_WRONLY | O_APPEND);
    my $lines = 'y' x 1_200_000;
    syswrite $writer, $lines;
    append("$m/log", 'other');
    rename "$m/log", "$m/log.1" or die "rename: $!";
    write_bytes("$m/log", 'new');
    ok(close $writer, 'a writer has more than a piece to store, and another one was faster') or diag $!;
    # The writer's lines are stored after 100 ms, wherever the other host is by then.
    my $stored = substr read_bytes("$m/log.1"), $size;
    ok($stored =~ s/other// && $stored eq $lines, 'all of it is in the rotated log');
    is(behind("$m/log", 0), 'new', 'and nothing in the new one');

    unlink "$m/log.1";
    make_large('log');
    my $reader = follower("$n/log");
    append("$m/log", 'last');
    rename "$m/log", "$m/log.1" or die "rename: $!";
    write_bytes("$m/log", 'new');
    is(read_on($reader), 'last', 'a reader gets the last lines of a rotated log');
}

# --- Extended attributes
{
    make_large('noted');
    my ($name, $value) = ('user.a', 'one');
    my $writer = opened("$n/noted", O_WRONLY | O_APPEND);
    syswrite $writer, 'line';
    syscall(188, "$m/noted", $name, $value, 3, 0) == 0 or die "setxattr: $!";
    close $writer or die "close: $!";
    is(xattr("$m/noted", 'user.a'), 'one', 'an attribute stays that was set while another host wrote');
    append("$n/noted", 'more');
    is(xattr("$m/noted", 'user.a'), 'one', 'and through later appends');
    is(behind("$m/noted", $size), 'linemore', 'which are there');
}

is($_->unmount, 0, 'umount') for @mounts;
done_testing;
