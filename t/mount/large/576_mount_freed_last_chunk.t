#!/usr/bin/perl
# Shows that a reader tells appends and edits from a rewrite even if it was idle until the nodes had
# freed the last chunk of its version. The reader's mount is stopped meanwhile, so that it cannot hold
# the chunk.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(opened);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--keep-replaced 3s)]);
$cluster->wait_settled;
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($here, $there) = map { $_->root } @mounts;
my $size = 9_000_000;

sub replaced { return ($cluster->node_status(1) =~ /"store_replaced_bytes":\s*(\d+)/)[0] // die 'no metric' }

# The new bytes begin this far before the end.
my %overlap = (appended => 0, edited => 1);
my %readers;
for my $name (sort keys %overlap) {
    write_bytes("$there/$name", 'x' x $size);
    $readers{$name} = opened("$here/$name", O_RDONLY);
    my $writer = opened("$there/$name", O_WRONLY);
    sysseek $writer, $size - $overlap{$name}, SEEK_SET;
    syswrite $writer, 'y' x 70_000 and close $writer or die "$name: $!";
}
write_bytes("$there/rewritten", 'x' x $size);
$readers{rewritten} = opened("$here/rewritten", O_RDONLY);
write_bytes("$there/rewritten", 'x' x ($size - 1) . 'y' x 70_000);
kill 'STOP', $mounts[0]->pid;
sleep 4;    # --keep-replaced
wait_until('the old chunks are freed', sub { replaced() == 0 }, 90);
kill 'CONT', $mounts[0]->pid;

sub read_at {
    my ($file, $offset) = @_;
    my $bytes;
    stat $file;
    sysseek $file, $offset, SEEK_SET;
    return defined sysread($file, $bytes, 3) ? $bytes : $!{ESTALE} ? 'ESTALE' : "error: $!";
}
is(read_at($readers{appended},  $size),     'yyy',    'the reader follows an append');
is(read_at($readers{edited},    $size - 1), 'yyy',    'and an edit');
is(read_at($readers{rewritten}, $size - 1), 'ESTALE', 'after a rewrite it gets an error, not the other version');

close $_ for values %readers;
is($_->unmount, 0, 'unmounted') for @mounts;
done_testing;
