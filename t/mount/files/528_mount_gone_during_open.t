#!/usr/bin/perl
# Shows that an open gets no outdated contents if its file disappears between the lookup and the open.
# An O_PATH descriptor separates the two steps: it only looks the name up, and opening it through
# /proc sends the OPEN.
#
# Tier: short
use strict;
use warnings;
use Fcntl;
use Test::More;
use Time::HiRes qw(sleep);
use Cairn::Cluster;
use Cairn::Mount qw(error_of read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

use constant O_PATH => 010000000;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;

# Another host rewrites the file before the lookup, and removes it afterwards. Returns the contents,
# or the name of the error.
sub read_after_removal {
    my ($name) = @_;
    write_bytes($there->path($name), 'new');
    sysopen(my $found, $here->path($name), O_PATH) or die "$name: $!";
    unlink $there->path($name)                      or die "$name: $!";
    my $file;
    my $error = error_of(sub { open $file, '<', '/proc/self/fd/' . fileno $found });
    return $error eq 'none' ? scalar <$file> : $error;
}

write_bytes($there->path('log'), 'old');
open my $appender, '>>', $here->path('log') or die "log: $!";
is(read_after_removal('log'), 'new', 'a file that a local appender has open');
close $appender;

# The mount keeps the contents of a file whose open it has refused, and goes on keeping them for a
# second after the last lookup that may be the retry. If it does not have them, as on a slow
# machine, the open must say that the file is gone.
write_bytes($there->path('conf'), 'first');
open my $reader, '<', $here->path('conf') or die "conf: $!";
write_bytes($there->path('conf'), 'old');
stat $reader;
is(read_bytes('/proc/self/fd/' . fileno $reader), 'old', "a reader's file is opened again after a rewrite");
close $reader;
sleep 0.8;
is(read_bytes($here->path('conf')), 'old', 'and by its name');
sleep 0.3;
like(read_after_removal('conf'), qr/^(new|ESTALE|ENOENT)\z/, 'it is not kept in an outdated version');

is($_->unmount, 0, 'umount') for $here, $there;
done_testing;
