#!/usr/bin/perl
# Shows that extended attributes follow their files through partial restores, export, import and
# mput, and are deleted with their key. Locks are not restored. Values that make very long lines
# survive a round trip.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $folder = tempdir(CLEANUP => 1);
my ($cluster, $other) = map { Cairn::Cluster->new(nodes => 1, standalone => 1) } 1, 2;
my ($m, $n) = map { Cairn::Mount->new(source => $_->endpoints)->root } $cluster, $other;
sub cairn { return $cluster->cairn(@_) }
sub attributes {
    my ($exit, $out, $err) = run_command(['python3', '-c', 'import os, sys; p = sys.argv[1]
print(*(a + "=" + repr(os.getxattr(p, a)) for a in sorted(os.listxattr(p))), end="")', $_[0]]);
    return $exit eq '0' ? $out : $err;
}
sub records { return scalar grep { /^\.cairn-xattrs/ } split /\n/, ($_[0]->cairn('ls', '-R'))[1] }

mkdir "$m/p" or die;
write_bytes("$m/$_", 'content') for 'p/f', 'q';
is((run_command(['python3', '-c', 'import os, sys; m = sys.argv[1]
os.setxattr(m + "/p/f", "user.color", b"red, \"dark\""); os.setxattr(m + "/p/f", "user.bytes", b"\xff\0")
os.setxattr(m + "/p", "user.folder", b"1"); os.setxattr(m + "/q", "user.other", b"2")', $m]))[0], 0, 'files with attributes');
my $all = q{user.bytes=b'\xff\x00' user.color=b'red, "dark"'};
is(attributes("$m/p/f"), $all, 'as they are');

# --- A partial restore
my $lock = fork // die;
if ($lock == 0) {
    open STDOUT, '>', "$folder/lock" or die;
    exec Cairn::Cluster::bin('cairn'), '--endpoints', $cluster->endpoints, 'lock', 'p/lock', '--', 'sh', '-c', 'echo held; exec sleep 100' or die;
}
wait_until('the lock is held', sub { -s "$folder/lock" });
is((cairn('backup', "$folder/backup"))[0], 0, 'a backup');
kill 'TERM', $lock;
waitpid $lock, 0;
is(($other->cairn('restore', "$folder/backup", 'p/'))[0], 0, 'a part of it is restored elsewhere');
is(attributes("$n/p/f"), $all, 'with the attributes of its files');
is(attributes("$n/p"), q{user.folder=b'1'}, '... and folders');
is(records($other), 2, '... and no others');
is(($other->cairn('get', 'p/lock'))[0], 3, 'a lock is not restored');

# --- Restoring into the same cluster. The original file has been renamed, and the restored file
#     must share nothing with it.
rename "$m/p/f", "$m/p/moved" or die;
is((run_command(['python3', '-c', 'import os, sys; os.setxattr(sys.argv[1], "user.color", b"blue")', "$m/p/moved"]))[0], 0, 'a file gets another name and color');
is((cairn('restore', '--merge', "$folder/backup"))[0], 0, 'the old one is restored');
is(attributes("$m/p/f"), $all, '... with its attributes');
like(attributes("$m/p/moved"), qr/blue/, '... and the other keeps its own');
unlink "$m/p/moved" or die;
is(attributes("$m/p/f"), $all, 'one of them goes, and the other has them still');
is(records($cluster), 3, '... which is all');

# --- Text files
for my $format (qw(jsonl csv)) {
    is((cairn('export', "$folder/out.$format"))[1], "3\n", "exported as $format, without their records");
    is((cairn('import', '--prefix', "$format/", "$folder/out.$format"))[1], "3\n", '... and imported under another name');
    is(attributes("$m/$format/p/f"), $all, 'with attributes');
    is((cairn('import', '--prefix', "$format/", "$folder/out.$format"))[1], "3\n", 'once more');
    is(records($cluster), 6, '... each file has one record');
    cairn('del', '--prefix', "$format/");
    is(records($cluster), 3, '... and none when it is deleted');
}
my ($row) = grep { /"p\/f"/ } do { open my $in, '<', "$folder/out.jsonl" or die; <$in> };
is((cairn('mput', '--format', 'jsonl', { input => $row =~ s/"p\/f"/"again"/r }))[0], 0, 'mput');
is(attributes("$m/again"), $all, '... reads the same');
is((stat "$m/again")[2] & 07777, (stat "$m/p/f")[2] & 07777, '... and the mode');
my (undef, undef, $said) = cairn('import', '-', { input => qq({"key":"x/1","value":"1","colour":"red"}\n{"key":"x/2","value":"2","colour":"red"}\n) });
is($said, qq(cairn: line 1: unknown field "colour" is ignored\n), 'a field that means nothing is told, once');
is((cairn('mput', '--format', 'jsonl', { input => qq({"key":"x/1","value":"1","mode":"rw"}\n) }))[0], 2, 'what is no mode is refused');

# --- Deleted keys
my $before = records($cluster);
is((cairn('del', 'again'))[1], "1\n", 'a file is deleted');
is(records($cluster), $before - 1, '... with its attributes');
is((run_command(['sh', '-c', "cd '$m' && ln p/f other && ls other"]))[0], 0, 'a second name of a file');
cairn('del', 'p/f');
is(attributes("$m/other"), $all, '... has its attributes when the first one is deleted');
write_bytes("$m/again", 'new');
is(attributes("$m/again"), '', 'a new file of that name has none');

# --- Long lines
my $size = 70 << 20;
open my $large, '>:raw', "$folder/large" or die;
print $large "\xff" x $size;
close $large;
is((cairn('put', 'large', '--file', "$folder/large"))[0], 0, 'a large value');
is((cairn('export', "$folder/large.jsonl", 'large'))[1], "1\n", '... makes a line of 93 MB');
is(($other->cairn('import', "$folder/large.jsonl"))[1], "1\n", '... which is read again');
is(length(($other->cairn('get', 'large'))[1]), $size, 'all of it');

# --- File locks. Exports of 0.2.0 have the records of those that were held, as `scan` shows them.
{
    my $second = Cairn::Mount->new(source => $cluster->endpoints);
    my $is_free = sub { (run_command([ qw(flock -n), $second->path($_[0]), 'true' ]))[0] == 0 };
    cairn(qw(del large));
    open my $held, '<', "$m/q" or die $!;
    flock $held, 2 or die $!;    # LOCK_EX
    my $records = (cairn(qw(-o jsonl scan .cairn-locks/)))[1];
    like($records, qr/flock write/, 'a lock is held');
    unlike((cairn(qw(export -)))[1], qr/\.cairn-locks/, 'an export leaves it out');
    close $held;
    wait_until('the lock is free', sub { $is_free->('q') });
    is((cairn(qw(import -), { input => $records }))[0], 0, 'its old records are imported');
    ok($is_free->('q'), '... which does not bring it back');
}
done_testing;
