#!/usr/bin/perl
# Shows that a file with several hard links is stored once in backups and JSON lines, and is
# restored as one file with all its links. It is restored into another cluster, over existing keys,
# and in part. No key is missing at any time while existing files are replaced.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $folder = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]);
my $other = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 32)]);
my ($m, $n) = map { Cairn::Mount->new(source => $_->endpoints)->root } $cluster, $other;
my ($megabyte, $large) = map { pack('C*', map { $_ * 31 % 256 } 1 .. 256) x ($_ / 256) } 1 << 20, 9 << 20;

# Returns which names are links to the same file, with its link count: "a b:2 c:1". Symbolic links
# are not followed.
sub names {
    my ($root) = @_;
    my %of;
    for my $path (split /\n/, (run_command(['sh', '-c', "cd '$root' && find . ! -type d | sort"]))[1]) {
        my @stat = lstat "$root/$path";
        push @{ $of{"$stat[1]:$stat[3]"} }, $path =~ s{^\./}{}r;
    }
    return join ' ', sort map { join(' ', @{ $of{$_} }) . s/.*(:\d+)$/$1/r } keys %of;
}
sub backup {
    my ($exit, $out, $err) = $cluster->cairn('backup', '-o', 'jsonl', "$folder/backup");
    is($exit, 0, 'a backup') or diag $err;
    return decode_json($out);
}
# Returns the stored link counts, which must match the numbers of names exactly.
sub counts {
    my ($in) = @_;
    return join ' ', sort map { ($in->cairn('get', $_))[1] } grep { /names$/ } split /\n/, ($in->cairn('ls', '.cairn-links/'))[1];
}

mkdir "$m/$_" or die for 'd', 'd/below';
write_bytes("$m/d/$_->[0]", $_->[1]) for [ a => 'one' ], [ large => $large ], [ medium => $megabyte ], [ alone => 'two' ], [ '-first' => 'three' ];
chmod 0640, "$m/d/a" or die;
symlink 'a', "$m/d/sym" or die;
my $first = backup();
link "$m/d/$_->[0]", "$m/d/$_->[1]" or die "$_->[1]: $!"
    for [ a => 'b' ], [ a => 'below/c' ], [ large => 'large2' ], [ medium => 'medium2' ], [ sym => 'sym2' ], [ alone => 'gone' ], [ -first => 'last' ];
unlink "$m/d/gone" or die;
my $all = '-first last:2 a b below/c:3 alone:1 large large2:2 medium medium2:2 sym sym2:2';
is(names("$m/d"), $all, 'files with several names');

# --- The contents are stored once
my $second = backup();
cmp_ok($second->{bytes}, '<', $first->{bytes} + 1000, 'what they hold is there once');
write_bytes("$m/d/medium2", $megabyte . 'x');
my $third = backup();
cmp_ok($third->{bytes_added}, '<', 1.5 * length $megabyte, 'and is stored once when it has changed');
is((run_command([ bin('cairn'), 'verify', "$folder/backup" ]))[0], 0, 'verified');

# --- Into an empty cluster
is(($other->cairn('restore', "$folder/backup"))[1], "$third->{keys}\n", 'restored into an empty cluster');
is(names("$n/d"), $all, 'with all names');
ok(read_bytes("$n/d/large2") eq $large && read_bytes("$n/d/medium") eq $megabyte . 'x' && read_bytes("$n/d/last") eq 'three', 'and what they hold');
is(sprintf('%o', (stat "$n/d/below/c")[2] & 07777) . readlink "$n/d/sym2", '640a', 'modes and types, too');
write_bytes("$n/d/b", 'through one');
is(read_bytes("$n/d/below/c"), 'through one', 'it is one file');

# --- Over existing keys. A watcher never sees a key disappear. (A restore into another cluster
#     raises the versions, which ends watches.)
sub over {
    my ($in, $name, @command) = @_;
    my $pid = fork // die;
    if ($pid == 0) {
        open STDOUT, '>', "$folder/watch" or die;
        $ENV{LC_ALL} = 'C';
        exec 'timeout', '100', 'sh', '-c', q~"$0" --endpoints "$1" watch --initial -o jsonl d/ | stdbuf -oL cut -b 1-60~, bin('cairn'), $in->endpoints or die;
    }
    my $seen = sub { open my $in, '<', "$folder/watch" or return ''; local $/; return <$in> // '' };
    wait_until('the watch has begun', sub { $seen->() =~ m{"d/sym2"} });
    my ($exit, undef, $err) = $in->cairn(@command);
    is($exit, 0, $name) or diag $err;
    $in->cairn('put', 'd/end', 'x');
    wait_until('all was told', sub { $seen->() =~ m{"d/end"} });
    kill 'TERM', $pid;
    waitpid $pid, 0;
    is(join(' ', $seen->() =~ /^\{"kind":"delete","key":"(.*?)"/mg), '', 'no key was missing meanwhile');
    $in->cairn('del', 'd/end');
}
sub change {
    my ($root) = @_;
    unlink map { "$root/d/$_" } 'alone', 'medium2' or die;
    link "$root/d/b", "$root/d/$_" or die for 'extra', 'alone';
    rename "$root/d/last", "$root/d/large" or die;
    symlink 'zz', "$root/d/medium2" or die;
    write_bytes("$root/d/extra", 'of today');
}
for ([ $cluster, $m ], [ $other, $n ]) {
    my ($in, $root) = @$_;
    my @restore = ('restore', '--merge', "$folder/backup");
    change($root);
    if ($in == $cluster) {
        over($in, 'restored over it', @restore);
    } else {
        is(($in->cairn(@restore))[0], 0, 'the same in another cluster');
    }
    is(names("$root/d"), $all =~ s/(alone:1)/$1 extra:1/r, 'each name is of the file that it was of');
    is(read_bytes("$root/d/extra") . read_bytes("$root/d/a") . read_bytes("$root/d/alone"), 'of todayonetwo', 'what was linked to it since stays as it is');
    is(counts($in), '1 2 2 2 2 3', 'and all numbers are right');
    is(($in->cairn(@restore))[0], 0, 'once more');
    is(counts($in), '1 2 2 2 2 3', 'leaves nothing behind');
}

# --- A partial restore, of files whose other names are gone
$other->cairn(qw(del d/a d/b d/below/c d/large d/large2));
is(($other->cairn('restore', '--merge', "$folder/backup", 'd/b'))[1], "3\n", 'a part of the names, and their folder');
is(names("$n/d") =~ /\bb below\/c:2/, 1, 'are of one file');
is(($other->cairn('restore', '--merge', "$folder/backup", 'd/large2'))[1], "1\n", 'one of them');
is(names("$n/d") =~ /large2:1/ && read_bytes("$n/d/large2") eq $large, 1, 'is a file of its own');
is(($other->cairn('ttl', '--set', '1h', 'd/large2'))[0], 0, 'like others');

# --- Export and import
is(($cluster->cairn('export', "$folder/$_", 'd/'))[0], 0, "export as $_") for 'd.jsonl', 'd.csv';
unlink "$n/d/extra" or die;
change($n);
over($other, 'imported over it', 'import', "$folder/d.jsonl");
unlink "$n/d/extra" or die;
is(names("$n/d"), $all, 'the same files');
ok(read_bytes("$n/d/large2") eq $large && read_bytes("$n/d/alone") eq 'two', 'with what they hold');
{
    open my $in, '<', "$folder/d.jsonl" or die;
    open my $out, '>', "$folder/edited.jsonl" or die;
    while (<$in>) { s/"one"/"changed"/ if m{"d/b"}; print $out $_ }
    close $out;
}
is(($other->cairn('import', "$folder/edited.jsonl"))[0], 0, 'a text in which one of the names was changed');
is(join(' ', map { read_bytes("$n/d/$_") } 'a', 'b', 'below/c'), 'one changed one', 'says what each holds');
{
    my @rows = map { qq({"key":"d/ends$_","value":"x","expires_at":"2100-01-01","link":"00000000000000ff"}\n) } 1, 2;
    is(($other->cairn('import', '-', { input => join '', @rows }))[1], "2\n", 'keys that end have one name each');
    like(($other->cairn('ttl', 'd/ends2'))[1], qr/^\d+/, 'and end');
    $other->cairn('del', 'd/ends1', 'd/ends2');
    is(($other->cairn('import', '-', { input => $rows[0] =~ s/00ff/zz/r }))[0], 2, 'what is no link is refused');
}
over($other, 'CSV', 'import', "$folder/d.csv");
is(names("$n/d") =~ /:[2-9]/, '', 'makes a file of each name');
is(counts($other), '', 'and nothing stays of the others');
done_testing;
