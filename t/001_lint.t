#!/usr/bin/perl
# Shows that the layers hold: a folder includes only itself and what stands to its right, each library has one owner, and no object
# outside env/ (and the client's sockets, the programs) uses a clock, random numbers, threads, sockets or files. Reads the sources'
# #include lines and the objects' undefined symbols (nm).
use strict;
use warnings;
use Test::More;

my $build = $ENV{BUILD} // 'build';

# What each folder may include besides itself: the table that the build links by.
my (%may, %siblings);
open my $table, '<', 'mk/layers.mk' or die "mk/layers.mk: $!";
while (<$table>) {
    $may{ $1 eq 'fuse' || $1 eq 'pgext' ? $1 : "src/$1" } = [split ' ', $2] if /^SEES_(\w+)\s*:=(.*)/ && $1 ne 'proto';
    $siblings{"src/$1"} = { map { $_ => 1 } split ' ', $2 } if m{^SIBLINGS_(\w+/\w+)\s*:=(.*)};
}
my @missing = grep { !$may{$_} } grep { !m{/tbl$} } glob 'src/*';
is("@missing", '', 'mk/layers.mk names every folder');
my %owner = (
    'uv.h' => qr{^src/env/env_uv\w*\.[ch]$}, 'lmdb.h' => qr{^src/store/store\w*\.[ch]$}, 'nghttp2/nghttp2.h' => qr{^src/door/http2\w*\.c$},
    'http_parser.h' => qr{^src/door/http1_head\.c$}, 'llhttp.h' => qr{^src/door/http1_head\.c$},
    'openssl/ssl.h' => qr{^src/wire/tls\.c$},
);

my %ours = map { $_ => 1 } qw(tbl proto fuse pgext), map { m{^src/(.*)} ? $1 : () } keys %may;

my @wrong;
for my $folder (sort keys %may) {
    my ($own) = $folder =~ m{([^/]+)$};
    my %ok = map { $_ => 1 } $own, @{ $may{$folder} };
    for my $file (glob "$folder/*.[ch] $folder/*/*.[ch]") {
        open my $in, '<', $file or die "$file: $!";
        while (<$in>) {
            if (/^#include "([a-z]+)\/([^"]+)"/ && $ours{$1}) {
                push @wrong, "$file:$. includes $1/$2" unless $ok{$1};
                push @wrong, "$file:$. sees more than cairn.h" if $folder =~ m{^(fuse|pgext|src/door|src/fsformat)$} && $1 eq 'client' && $2 ne 'cairn.h';
            } elsif (/^#include <([^>]+)>/ && $owner{$1} && $file !~ $owner{$1}) {
                push @wrong, "$file:$. includes <$1>, which only files like $owner{$1} may";
            }
        }
    }
}
is("@wrong", '', 'every folder includes only what stands to its right') or diag join "\n", @wrong;

my %subdirectories = map { m{(.*)/} ? ($1 => 1) : () } glob 'src/*/*/*.[ch]';
is(join(' ', sort keys %subdirectories), join(' ', sort keys %siblings), 'mk/layers.mk names every subdirectory');
my @across;
for my $directory (sort keys %siblings) {
    my (undef, $layer, $own) = split m{/}, $directory;
    for my $file (glob "$directory/*.[ch]") {
        open my $in, '<', $file or die "$file: $!";
        while (<$in>) {
            push @across, "$file:$. includes $1 by a relative path" if m{^#include "(\.\./[^"]+)"};
            my ($header, $sibling) = m{^#include "$layer/((\w+)/[^"]+)"} or next;
            next if $sibling eq $own || $siblings{$directory}{$sibling} || $siblings{$directory}{$header};
            push @across, "$file:$. includes $layer/$header";
        }
    }
}
is(scalar @across, 0, 'every subdirectory includes only the siblings that it may') or diag join "\n", @across;

my %seen;
my @twice = grep { m{([^/]+)$} && $seen{$1}++ } grep { !m{/(README\.md|Makefile)$} } split /\n/, `git ls-files 'src/*' 'fuse/*' 'pgext/*'`;
is("@twice", '', 'file names are unique');

# The outside world, by symbol. The store may know LMDB, which goes round env.
my $outside = qr/^(?:clock_gettime|gettimeofday|time|rand|random|srand|getrandom|pthread_create|socket|connect|accept|bind|open|open64|openat|
    fopen|fopen64|read|pread|pread64|write|pwrite|pwrite64|fsync|fdatasync|getenv|secure_getenv|usleep|sleep|nanosleep|epoll_wait|poll|select)$/x;
my %allowed = ('src/client/transport/sockets.o' => 1, 'src/client/transport/credentials.o' => 1, 'src/client/transport/token_file.o' => 1, 'src/client/transport/resolver.o' => 1, 'src/base/check.o' => 1);
$allowed{'src/client/transport/wall_clock.o'} = 1;
my @reach;
for my $folder (grep { !/^(env|daemon|tools)$/ } map { m{^src/(.*)} } keys %may) {
    for my $object (glob "$build/obj/src/$folder/*.o $build/obj/src/$folder/*/*.o") {
        (my $name = $object) =~ s{^\Q$build/obj/\E}{};
        next if $allowed{$name};
        for (split /\n/, `nm -u $object`) {
            s/^\s*U\s+//;
            s/\@.*//;
            push @reach, "$name uses $_" if $_ =~ $outside;
        }
    }
}
is("@reach", '', 'no clock, random, thread, socket or file outside env/') or diag join "\n", @reach;

# The mount reaches its host only through fuse/sys/, which the simulator replaces. The files directly in fuse/ are the process.
my @mount_objects = grep { -e } map { s{(.*)\.c$}{$build/obj/$1.o}r } grep { !m{^fuse/sys/} } glob 'fuse/*/*.c';
my $host = qr/^(?:pthread_\w+|arc4random\w*|v?syslog|v?f?printf|f?puts|perror|getpid|gete?[ug]id|gethostname|uname|sysconf|sysinfo|kill|eventfd|
    close|opendir|readlink|[fl]?stat|statx|mkstemp|ftruncate|unlink|mmap|syscall|fuse_session_\w+|fuse_lowlevel_notify_\w+)$/x;
my @bypass;
for my $object (@mount_objects) {
    my @symbols = map { s/^\s*U\s+(?:__)?(\w+?)(?:64)?(?:_chk)?(?:\@.*)?$/$1/r } split /\n/, `nm -u $object`;
    push @bypass, map { "$object uses $_" } grep { $_ =~ $outside || $_ =~ $host } @symbols;
}
is("@bypass", '', 'the mount uses its host only through fuse/sys/') or diag join "\n", @bypass;

# Each directory of the mount calls only those below it.
my @mount_layers = qw(sys op inode names lock file ops past);
my (%defined_in, @upwards);
for my $level (reverse 0 .. $#mount_layers) {
    for my $object (grep { -e } map { s{(.*)\.c$}{$build/obj/$1.o}r } glob "fuse/$mount_layers[$level]/*.c") {
        for (`nm -g $object`) {
            my ($kind, $symbol) = /(\w) (\w+)$/ or next;
            $defined_in{$symbol} = $level if $kind ne 'U';
            push @upwards, "$object uses $symbol" if $kind eq 'U' && ($defined_in{$symbol} // 0) > $level;
        }
    }
}
is("@upwards", '', 'no directory of the mount calls one above it') or diag join "\n", @upwards;

# Mutable globals: symbols in writable sections. Constants that hold addresses lie in .data.rel.ro, which is not writable once loaded.
my @globals;
for my $object (@mount_objects, grep { !m{/src/(daemon|tools)/} } glob "$build/obj/src/*/*.o $build/obj/src/*/*/*.o") {
    (my $name = $object) =~ s{^\Q$build/obj/\E}{};
    for (split /\n/, `objdump -t $object`) {
        my ($section, $symbol) = /^\S+ .{7} (\.data\S*|\.bss\S*|\*COM\*)\t\S+\s+(\S+)$/ or next;
        push @globals, "$name: $symbol" unless $section =~ /^\.data\.rel\.ro/ || $symbol =~ /^\.(data|bss)|^__(asan|ubsan|odr)/;
    }
}
is("@globals", '', 'no mutable globals') or diag join "\n", @globals;

done_testing;
