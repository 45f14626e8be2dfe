package Cairn::Bytes;

# Makes large values and digests of large files, with little CPU time.
use strict;
use warnings;
use Carp;
use Digest::MD5;
use Exporter 'import';

our @EXPORT_OK = qw(generate file_digest);

# `generate { … } $count` equals `join '', map { … } 1 .. $count`, but builds no list. Perl never
# returns the memory of such a list, which makes every later fork slow.
sub generate : prototype(&$) {
    my ($piece, $count) = @_;
    my $bytes = '';
    $bytes .= $piece->() for 1 .. $count;
    return $bytes;
}

# Returns a digest of all bytes of a file. A node's files are mostly zeros, so a block of zeros is
# hashed as one byte.
sub file_digest {
    my ($path) = @_;
    my ($digest, $zeros, $block) = (Digest::MD5->new, "\0" x 65536);
    open my $file, '<:raw', $path or croak "$path: $!";
    while (sysread($file, $block, length $zeros) // croak "$path: $!") {
        $digest->add($block eq $zeros ? 'z' : ('d', $block));
    }
    return $digest->hexdigest;
}

1;
