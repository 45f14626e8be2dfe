#!/usr/bin/perl
# Shows that a real program is fetched only at its first start, and that the pages and cached values
# of photos and large files never outlast their version, whichever host changes it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(must_run opened);
use Cairn::Traffic qw(fetched fetched_again);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);
$cluster->wait_settled;
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=60s') } 1, 2;

# --- A program: the C compiler, which has about 30 MB
{
    chomp(my $compiler = must_run([qw(gcc -print-prog-name=cc1)]));
    cmp_ok(-s $compiler, '>', 8 << 20, 'the program is stored in chunks');
    must_run([ 'cp', $compiler, $there->path('program') ]);
    my $compile = sub { must_run([ $_[0], qw(-quiet -nostdinc -O2 -o -) ], input => 'int twice(int n) { return 2 * n; }') };
    my $wanted  = $compile->($compiler);
    my $start   = sub { is($compile->($here->path('program')), $wanted, 'it runs from the mount') };
    cmp_ok(fetched($here, $start),       '<', -s $compiler, 'its first start fetches less than its size');
    cmp_ok(fetched_again($here, $start), '<', 100_000,      'and later starts fetch nothing');
    must_run([ 'cp', $^X, $there->path('program') ]);
    is(must_run([ $here->path('program'), '-e', 'print 42' ]), 42, 'after an update, the new program starts');
}

# --- Changes. Each function is applied to a file and to a string.
sub edit {
    my ($path, $bytes, $offset) = @_;
    my $file = opened($path, O_RDWR);
    sysseek $file, $offset, SEEK_SET;
    syswrite $file, substr($$bytes, $offset, 4) ^= 'edit' and close $file or die "edit: $!";
}

my @changes = (
    [ 'an edit'            => sub { edit(@_, 1_500_000) } ],
    [ 'an edit at the end' => sub { edit(@_, length(${ $_[1] }) - 4) } ],
    [ 'a truncation'       => sub { substr ${ $_[1] }, -5000, 5000, ''; truncate $_[0], length ${ $_[1] } } ],
    [ 'an append'          => sub { ${ $_[1] } .= 'more'; write_bytes($_[0], 'more', O_WRONLY | O_APPEND) } ],
    [ 'a rewrite'          => sub { ${ $_[1] } =~ tr/a-y/b-z/; write_bytes($_[0], ${ $_[1] }) } ],
    [ 'a rename'           => sub { ${ $_[1] } =~ tr/a-y/b-z/; write_bytes("$_[0].new", ${ $_[1] }); rename "$_[0].new", $_[0] } ],
);
my $map = 'import mmap, os, sys; os.write(1, mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, prot=mmap.PROT_READ))';

for my $size (3_000_000, 9_000_000) {
    my ($path, $bytes) = ($here->path($size), 'a' x $size);
    write_bytes($there->path($size), $bytes);
    read_bytes($path);
    for my $writer ($there, $here) {
        for (@changes) {
            my ($name, $change) = @$_;
            $change->($writer->path($size), \$bytes);
            ok(must_run([ qw(python3 -Sc), $map, $path ]) eq $bytes && read_bytes($path) eq $bytes,
                "$size bytes: a mapping and a read show $name on " . ($writer == $here ? 'this host' : 'another host'));
        }
    }
    cmp_ok(fetched_again($here, sub { read_bytes($path) }), '<', 100_000, 'the last version stays cached');

    # The old reader fills its pages only after the new one has.
    edit($there->path($size), \$bytes, 0);
    my ($reader, $old) = (opened($path, O_RDONLY), $bytes);
    substr($bytes, $_, 4) ^= 'flip' for 0, length($bytes) - 4;
    write_bytes($there->path($size), $bytes);
    ok(read_bytes($path) eq $bytes,     'a new reader gets the new version');
    ok(do { local $/; <$reader> } eq $old, 'an open one keeps its own across a rewrite');
    close $reader;
    ok(read_bytes($path) eq $bytes, 'and leaves none of its pages to the next');
}

is($_->unmount, 0, 'unmounted') for $here, $there;
done_testing;
