#!/usr/bin/perl
# Two users create the same name at the same time, on one mount or on two. The later one gets the
# file only if its owner and mode allow that, and private data never reaches another user's file.
# Descriptors neither write nor read a file that has replaced theirs, whatever its mode.
# Also shows that another user's change clears a file's set-user-ID and set-group-ID bits,
# and that `-o allow_root` keeps other users out.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use IO::Handle;
use POSIX ();
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes error_of);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my ($OTHER, $GROUP) = (65534, 4242);
my $cluster = Cairn::Cluster->new(nodes => 1);
umask 0;

sub as_other {
    my ($code, @groups) = @_;
    local $) = join ' ', $OTHER, $OTHER, @groups;
    local $> = $OTHER;
    return $code->();
}

# A child process creates the file and keeps it open and empty while the code runs.
sub while_created {
    my ($path, $mode, $code) = @_;
    pipe(my $ready_in, my $ready_out) && pipe(my $done_in, my $done_out) or die "pipe: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        close $done_out;
        $) = "$GROUP $GROUP";
        sysopen(my $file, $path, O_WRONLY | O_CREAT | O_APPEND, $mode) or POSIX::_exit(1);
        close $ready_out;
        sysread $done_in, my $byte, 1;
        syswrite $file, 'first';
        POSIX::_exit(close $file ? 0 : 1);
    }
    close $ready_out;
    sysread $ready_in, my $byte, 1;
    my $result = $code->();
    close $done_out;
    waitpid $pid, 0;
    return $? == 0 ? $result : 'the creator failed';
}

for my $options ('allow_other', 'allow_other,ac') {
    my ($m, $n) = map { Cairn::Mount->new(source => $cluster->endpoints, options => $options) } 1, 2;
    chmod 0755, "$_->{folder}" for $m, $n;
    my $top = $options =~ tr/,/-/r;
    mkdir $m->path($top), 01777 or die "mkdir: $!";

    my $join = sub {
        my ($name, $mode, $flags, @groups) = @_;
        my $path = $m->path($top, $name);
        my $open = sub { error_of(sub { sysopen my $file, $path, $flags | O_CREAT, 0644 }) };
        return while_created($path, $mode, sub { as_other($open, @groups) });
    };
    is($join->('private', 0600, O_RDWR), 'EACCES', "$options: a new private file is closed");
    is(read_bytes($m->path($top, 'private')), 'first', 'and keeps its data');
    is($join->('readable', 0644, O_WRONLY), 'EACCES', 'a readable file cannot be written');
    is($join->('readable2', 0644, O_RDONLY), 'none', 'but it can be read');
    is($join->('group', 0660, O_RDWR, $GROUP), 'none', 'a supplementary group counts');

    my %ways = (replace => O_TRUNC, append => O_APPEND);
    for my $way (sort keys %ways) {
        for my $case ([0600, 0644, 'EACCES'], [0666, 0600, 'EACCES'], [0666, 0644, 'none']) {
            my ($first_mode, $late_mode, $error) = @$case;
            my $name = sprintf '%s-%o-%o', $way, $first_mode, $late_mode;
            my ($late, $flags) = (undef, O_WRONLY | O_CREAT | $ways{$way});
            as_other(sub { sysopen $late, $n->path($top, $name), $flags, $late_mode }) or die $!;
            sysopen my $first, $m->path($top, $name), O_WRONLY | O_CREAT | O_EXCL, $first_mode
                or die $!;
            syswrite $first, 'root';
            close $first or die $!;
            syswrite $late, 'other';
            is(error_of(sub { close $late }), $error, "$name: close by the late creator");
            my $expected = $error ne 'none' ? 'root' : $way eq 'append' ? 'rootother' : 'other';
            is(($cluster->cairn('get', "$top/$name"))[1], $expected, "the file holds $expected");
        }
    }

    # Root opens the file as $root_way and the other user as $way. The other host then replaces it,
    # and the last of them that can write does so.
    my $follow = sub {
        my ($name, $new_mode, $way, $root_way) = @_;
        my ($here, $there) = map { $_->path($top, $name) } $m, $n;
        write_bytes($there, 'old');
        chmod 0666, $there or die $!;
        my ($file, $root_file, $read);
        as_other(sub { open $file, $way, $here }, $GROUP) or die $!;
        open $root_file, $root_way, $here or die $! if $root_way;
        write_bytes("$there.new", 'new');
        chown 0, $GROUP, "$there.new" and chmod $new_mode, "$there.new" or die $!;
        rename "$there.new", $there or die $!;
        my $writer = $root_file // $file;
        syswrite $writer, 'more';
        my $error = error_of(sub { $writer->sync });
        sysseek $file, 0, 0;
        no warnings 'io';
        sysread $file, $read, 100;
        return ($error, read_bytes($there), $read // '');
    };
    my $count = 0;
    for my $ways (['>'], ['>>'], ['+>'], ['+>>'], ['<', '>>']) {
        for my $mode (qw(600 666)) {
            my ($error, $stored, $read) = $follow->('replaced' . $count++, oct $mode, @$ways);
            is("$error $stored", 'ESTALE new', "@$ways: a successor with mode $mode is not written");
            unlike($read, qr/new/, 'or read');
        }
    }
    $_->unmount for $m, $n;
}

my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'allow_other');
chmod 0755, $mount->{folder};
my %changes = (write => 'echo more >>"$0"', fallocate => 'fallocate -l 100 "$0"');
for my $change (sort keys %changes) {
    for ([06666, 'stranger', '666'], [06666, 'member', '2666'], [06676, 'member', '676']) {
        my ($mode, $who, $expected) = @$_;
        my $path = $mount->path('privileged');
        write_bytes($path, 'text');
        chown 0, $GROUP, $path and chmod $mode, $path or die "$path: $!";
        system('setpriv', "--reuid=$OTHER", "--regid=$OTHER", '--groups',
            $who eq 'member' ? $GROUP : $OTHER, 'sh', '-c', $changes{$change}, $path) == 0
            or die "$change failed";
        is(sprintf('%o', (stat $path)[2] & 07777), $expected,
            sprintf("a ${who}'s $change turns mode %o into $expected", $mode));
    }
}
$mount->unmount;

$mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'allow_root');
chmod 0755, $mount->{folder};
is(read_bytes($mount->path('privileged')), "textmore\n", 'allow_root admits root');
is(as_other(sub { read_bytes($mount->path('privileged')) }), 'error: Permission denied',
    'and no other user, whatever the mode');
$mount->unmount;

done_testing;
