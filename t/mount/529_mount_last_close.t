#!/usr/bin/perl
# Shows that closing a copy of a descriptor does not finish a draft, wherever its position is, and
# whatever fcntl has made of its flags.
use strict;
use warnings;
use Fcntl;
use POSIX ();
use Test::More;
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=50s') } 1, 2;
my ($here, $there) = map { $_->root . '/f' } @mounts;

write_bytes($here, 'old');
open my $file, '>', $here or die "$here: $!";
syswrite $file, 'new';
sysseek $file, 0, 0;
POSIX::close(POSIX::dup(fileno $file));
is(read_bytes($there), 'old', 'the close of a copy stores nothing');
system('true');
is(read_bytes($there), 'old', 'nor does a child');
fcntl $file, F_SETFL, O_APPEND or die "fcntl: $!";
system('true');
is(read_bytes($there), 'old', 'even after O_APPEND was set, as make does with its output');
ok(close($file), 'the last close');
is(read_bytes($there), 'new', 'stores the file');
is($_->unmount, 0, 'umount') for @mounts;

done_testing;
