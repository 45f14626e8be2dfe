#!/usr/bin/perl
# Shows that an append is stored once if its put times out but lands, and another host appends before
# the mount has found that out. The put waits in the socket of a paused node, and the mount is then
# stopped until the other host has written.
use strict;
use warnings;
use Test::More;
use Fcntl;
use IO::Handle;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=2s');
my $other = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=60s');

sub append { write_bytes($other->path($_[0]), $_[1], O_WRONLY | O_APPEND) eq '1' or die "append: $!" }

for my $case ([ 'chunked', 1_500_000 ], [ 'chunked by the other host', (1 << 20) - 2 ]) {
    my ($name, $size) = @$case;
    write_bytes($other->path($name), 'x' x ($size - 1));
    append($name, 'x');    # this cuts a log of more than 1 MiB into chunks
    sysopen my $log, $mount->path($name), O_WRONLY | O_APPEND or die "open: $!";
    syswrite $log, '.' and $log->sync or die "append: $!";

    $cluster->pause(1);
    syswrite $log, 'ours;' or die "write: $!";
    my $error = error_of(sub { $log->sync });
    kill 'STOP', $mount->pid;
    $cluster->resume(1);
    my $has_landed = eval {
        wait_until('the put to land', sub { -s $other->path($name) == $size + length '.ours;' });
        append($name, 'theirs;');
    };
    kill 'CONT', $mount->pid;
    is($error, 'EIO', "fsync times out on a log that is $name");
    ok($has_landed, 'its put lands, and another host appends') or diag $@;

    syswrite $log, 'more;' or die "write: $!";
    wait_until('the mount to store the log', sub { $log->sync });
    ok(close $log, 'the close succeeds');
    is(substr(read_bytes($other->path($name)), $size), '.ours;theirs;more;', 'each line is stored once');
}

is($_->unmount, 0, 'umount') for $mount, $other;
done_testing;
