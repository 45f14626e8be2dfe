#!/usr/bin/perl
# Shows that a reader of a large file follows another host's edits of the last chunk, but keeps its
# version if the file is shortened. It follows appends without fetching more than the chunk that they
# replace.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use Cairn::Cluster ();
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(opened);
use Cairn::Traffic qw(fetched);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);
$cluster->wait_settled;
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($here, $there) = map { $_->root } @mounts;
my $mib = 1 << 20;

sub counter { return ($cluster->node_status(1) =~ /"$_[0]":\s*(\d+)/)[0] // die "no $_[0]" }
sub append { write_bytes($_[0], $_[1], O_WRONLY | O_APPEND) eq '1' or die "append: $!"; return }
sub resize { truncate $_[0], $_[1] or die "truncate: $!"; return }

sub edit {
    my ($path, $offset, $bytes) = @_;
    my $file = opened($path, O_WRONLY);
    sysseek $file, $offset, SEEK_SET;
    syswrite $file, $bytes and close $file or die "edit: $!";
    return;
}

# Like tail -f, it asks for the size and then reads to the end.
sub read_from {
    my ($file, $offset) = @_;
    my ($bytes, $count) = ('');
    stat $file;
    sysseek $file, $offset, SEEK_SET;
    1 while $count = sysread $file, $bytes, $mib, length $bytes;
    return defined $count ? $bytes : "error: $!";
}

# Each gets a hole of 9 MiB, and gives it an end.
my @shapes = (
    [ 'a short chunk',      sub { append($_[0], 'x' x 300_000) } ],
    [ 'a full chunk',       sub { append($_[0], 'x' x $mib) } ],
    [ 'a tail',             sub { append($_[0], 'x' x 1000) } ],
    [ 'a chunk and a tail', sub { append($_[0], 'x' x $_) for 300_000, 1000 } ],
    [ 'a truncated chunk',  sub { append($_[0], 'x' x 300_000); resize($_[0], 9 * $mib + 200_000) } ],
    [ 'a hole',             sub { resize($_[0], 9 * $mib + 300_000) } ],
    [ 'a small chunk',      \&rechunk ],
);

sub rechunk {
    my ($path) = @_;
    append($path, 'x' x 300_000);
    for my $round (1 .. 100) {
        my $before = counter('log_bytes');
        edit($path, 5, $round);
        return if counter('log_bytes') - $before < $mib / 4;
    }
    die 'the file was not rechunked';
}

# Each gets the path and the size.
my @edits = (
    [ 'an edit',                   sub { edit($_[0], $_[1] - 50, 'A') } ],
    [ 'an edit across the end',    sub { edit($_[0], $_[1] - 1,  'BB') } ],
    [ 'an edit and a long append', sub { edit($_[0], $_[1] - 50, 'C'); append($_[0], 'y' x $mib) } ],
    [ 'a truncation and regrowth', sub { resize($_[0], $_[1] - 50); append($_[0], 'D' x 60) } ],
);

my $files = 0;

# Returns the name and the size.
sub make_file {
    my ($finish) = @_;
    my $name = 'file' . ++$files;
    write_bytes("$there/$name", '');
    resize("$there/$name", 9 * $mib);
    $finish->("$there/$name");
    return ($name, -s "$there/$name");
}

for my $shape (@shapes) {
    my ($end, $finish) = @$shape;
    for my $edit (@edits) {
        my ($name, $size) = make_file($finish);
        my $end_on = sub { read_from(opened("$_[0]/$name", O_RDONLY), $size - 100) };
        my $old    = $end_on->($there);
        my $reader = opened("$here/$name", O_RDONLY);
        $edit->[1]->("$there/$name", $size);
        my $new = $end_on->($here);
        ok($new ne $old && $new eq $end_on->($there), "$end: a new reader sees $edit->[0]");
        my ($wanted, $what) = $edit->[0] =~ /truncation/ ? ($old, 'keeps its version') : ($new, 'sees it too');
        ok(read_from($reader, $size - 100) eq $wanted, "$end: an open one $what");
    }

    my ($name, $size) = make_file($finish);
    my @readers = map { opened("$_/$name", O_RDONLY) } $here, $there;
    for my $count (10, 70_000, 10, $mib) {
        append("$there/$name", 'z' x $count);
        is(scalar(grep { read_from($_, $size) eq 'z' x $count } @readers), 2,
            "$end: readers on both hosts follow an append of $count bytes");
        $size += $count;
    }
}

# --- Changes on the reader's own host
{
    my ($large, $size) = make_file($shapes[0][1]);
    write_bytes("$there/small", 'x' x 100);
    my @seen = map {
        my ($reader, $offset) = (opened($_, O_RDONLY), (-s $_) - 5);
        edit($_, $offset, 'local');
        read_from($reader, $offset);
    } "$here/$large", "$here/small";
    is($seen[0], $seen[1], 'a local edit has the same effect on a reader as in a small file');

    my $reader   = opened("$here/$large", O_RDONLY);
    my $appender = opened("$here/$large", O_WRONLY | O_APPEND);
    edit("$there/$large", $size - 5, 'other');
    syswrite $appender, 'line' and close $appender or die "append: $!";
    is(read_from($reader, $size - 5), 'otherline', 'a reader gets both if a local append meets an edit');
}

# --- Costs
{
    my ($name, $size) = make_file($shapes[0][1]);
    my $reader = opened("$here/$name", O_RDONLY);
    my $fetched_for = sub {
        my ($count) = @_;
        append("$there/$name", 'z' x $count);
        return fetched($mounts[0], sub {
            read_from($reader, $size) eq 'z' x $count or die 'the reader has stayed behind';
            $size += $count;
        });
    };
    cmp_ok($fetched_for->(100), '<', 50_000, 'following a line fetches no chunk') for 1, 2;
    my $fetched = $fetched_for->(70_000);
    cmp_ok($fetched, '>', 370_000, 'a longer append replaces the last chunk');
    cmp_ok($fetched, '<', 750_000, 'and the reader fetches only the old and the new one');
}

is($_->unmount, 0, 'unmounted') for @mounts;
done_testing;
