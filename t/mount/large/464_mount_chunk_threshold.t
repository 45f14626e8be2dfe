#!/usr/bin/perl
# Shows which files of 1 to 8 MiB a mount and `cairn import` store in chunks, and that the manual's
# command converts the others. A file is in chunks if a new mount opens it without fetching it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use IO::Handle;
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Pages qw(code_blocks);
use Cairn::Short qw(cairn must_run opened);
use Cairn::Traffic qw(fetched traffic);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

use constant MIB => 1 << 20;

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4)]);
my $folder  = $cluster->folder;
my $text    = '0123456789a' x 150_000;

sub mount { return Cairn::Mount->new(source => $cluster->endpoints, @_) }
sub change { return write_bytes(@_) eq '1' || die "$_[0]: $!" }
sub sent { return (traffic(@_))[1] }

sub forms {
    my $reader = mount(options => 'noac');
    my @forms  = map { my $path = $reader->path($_); fetched($reader, sub { opened($path, O_RDONLY) }) < MIB / 2 ? 'chunks' : 'whole' } @_;
    $reader->unmount;
    return "@forms";
}

my $mount = mount();
my $root  = $mount->root;

for my $way ([ 'plain', $mount ], [ 'writeback', mount(options => 'writeback') ]) {
    my ($name, $writer) = @$way;
    mkdir $writer->path($name) or die "mkdir: $!";
    my ($new, $rewritten, $edited, $log) = map { $writer->path("$name/$_") } qw(new rewritten edited log);
    change($_, $text) for $new, $rewritten, $edited;
    must_run([ 'sync', $rewritten, $edited ]);
    change($_, 'edit', O_WRONLY) for $rewritten, $edited;
    change($rewritten, $text);
    change($log, 'x' x MIB);
    change($log, 'line', O_WRONLY | O_APPEND);
    is($writer->unmount, 0, 'unmounted') if $writer != $mount;
    is(forms(map {"$name/$_"} qw(new rewritten log edited)), 'chunks chunks chunks whole', "$name: only an edited file is one value");
}

{
    my $file = opened("$root/upload", O_WRONLY | O_CREAT);
    my $sent = sent($mount, sub { syswrite $file, $text and $file->sync or die "upload: $!" for 1 .. 3 });
    close $file or die "upload: $!";
    is(forms('upload'), 'chunks', 'a file that is stored while it grows stays in chunks');
    cmp_ok($sent, '<', 3 * length($text) + 2 * MIB, 'and only its last chunk is sent again');
    ok(read_bytes("$root/upload") eq $text x 3, 'it has its bytes');
}

# The first transaction writes the database whole. A large one syncs its journal, and then edits it.
{
    my $sqlite = sub { must_run([ qw(python3 -Sc), 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])', "$root/db", @_ ]) };
    $sqlite->(<<'END');
BEGIN;
CREATE TABLE t (n, pad);
WITH RECURSIVE c (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 1600) INSERT INTO t SELECT n, zeroblob(1000) FROM c;
COMMIT;
UPDATE t SET n = 0 WHERE rowid = 1;
END
    is(forms('db'), 'whole', 'a database is one value');
    cmp_ok(sent($mount, sub { $sqlite->('UPDATE t SET n = 1 WHERE rowid = 1') }), '<', MIB / 8, 'a small commit sends its pages');
    cmp_ok(sent($mount, sub { $sqlite->('UPDATE t SET pad = randomblob(1000)') }), '<', 2.5 * -s "$root/db",
        'a large one sends the journal and the database once');
}

{
    my %files = (small => 'x' x MIB, photo => $text, linked => $text, zeros => "\0" x (2 * MIB));
    mkdir "$folder/tree" or die "mkdir: $!";
    change("$folder/tree/$_", $files{$_}) for keys %files;
    link "$folder/tree/linked", "$folder/tree/link" or die "link: $!";
    cairn('import', "$folder/tree", qw(--prefix tree/));
    is(forms(map {"tree/$_"} qw(small photo link zeros)), 'whole chunks chunks chunks', 'an import follows the same rule');
    ok(read_bytes("$root/tree/$_") eq $files{$_}, "$_ has its bytes") for sort keys %files;
    is((stat "$root/tree/link")[3], 2, 'the link is kept');
    my $version = cairn(qw(get --version tree/photo));
    cairn('import', "$folder/tree", qw(--prefix tree/));
    is(cairn(qw(get --version tree/photo)), $version, 'a second import does not store it again');
}

{
    my ($recipe) = grep { $_->{before} =~ /^### Converting files to chunks$/m } code_blocks('docs/reference/mount.md');
    my @names = map {"album/$_"} 'a.jpg', "2026/it's b.JPG", 'linked.jpg', 'other.db';
    cairn('put', $_, { input => $text }) for @names;
    link "$root/album/linked.jpg", "$root/link.jpg" or die "link: $!";
    my $path = "$root/$names[0]";
    chown 12, 34, $path if $> == 0;
    chmod 0640, $path and utime 1e9, 1e9, $path or die "$path: $!";
    must_run([ qw(python3 -Sc), 'import os, sys; os.setxattr(sys.argv[1], "user.a", b"kept")', $path ]);
    my $describe = sub { must_run([ 'sh', '-c', 'cd "$0" && find . -type f -printf "%p %m %U %G %n %T@\n" | sort', "$root/album" ]) };
    my $before   = $describe->();
    is(forms(@names), 'whole whole whole whole', '`cairn put` stores one value');
    must_run([ 'sh', '-c', qq(cd "\$0" && $recipe->{text}), "$root/album" ]);
    is(forms(@names), 'chunks chunks whole whole', "the manual's command converts the photos that have one name");
    is($describe->(), $before, 'and keeps names, modes, owners, links and times');
    is(must_run([ qw(python3 -Sc), 'import os, sys; print(os.getxattr(sys.argv[1], "user.a").decode())', $path ]), "kept\n", 'extended attributes');
    is(scalar(grep { read_bytes("$root/$_") eq $text } @names), 4, 'and bytes');
}

is($mount->unmount, 0, 'unmounted');
done_testing;
