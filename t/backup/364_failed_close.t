#!/usr/bin/perl
# Shows that backup, --keep, --follow and export notice a failed close of each file that they write,
# and that no backup is removed or replaced before its replacement has been read back.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Digest::MD5 qw(md5_hex);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::FileShim qw(with_shim);
use Cairn::Follow;
use Cairn::Standby qw(must);

my $top     = abs_path(tempdir(CLEANUP => 1));
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
must($cluster, qw(put large -), { input => 'x' x 200_000 });

sub content { open my $in, '<:raw', $_[0] or return ''; local $/; return scalar <$in> }
sub files { return { map { s{.*/}{}r => md5_hex(content($_)) } glob "$_[0]/*" } }

sub verdict {
    my $said = decode_json(($cluster->cairn(qw(-o json verify), $_[0]))[1]);
    return "good @{ $said->{good} }" . ($said->{whole} ? '' : ", damaged @{ $said->{damaged} }");
}

# Returns the exit code with the messages, and the library's log without stream ids.
sub disturbed {
    my ($settings, @words) = @_;
    unlink "$top/log";
    my ($exit, undef, $err) = with_shim({ FILES => "$top*", LOG => "$top/log", %$settings },
        sub { $cluster->cairn(qw(--timeout 60s), @words) });
    return ("$exit $err", content("$top/log") =~ s/\Q$top\E/./gr =~ s/-[0-9a-f]{16}//gr);
}

my $copies = 0;
sub copy {
    my $copy = "$top/copy" . ++$copies;
    system('cp', '-a', $_[0], $copy) == 0 or die 'cp failed';
    return $copy;
}

# --- A single backup
my $three = "$top/b";
is((disturbed({}, 'backup', $three))[1], <<END, 'files are synced and closed before the rename');
fsync .
fsync ./b/series.part
close ./b/series.part
rename ./b/series.part
fsync ./b
fsync ./b/keys.part
close ./b/keys.part
fsync ./b/000001.values
close ./b/000001.values
fsync ./b
rename ./b/keys.part
fsync ./b
END
for my $number (2, 3) {
    must($cluster, 'put', 'k', $number);
    must($cluster, 'backup', $three);
}
must($cluster, qw(put k 4));
my $before = files($three);
for my $close (1, 2) {
    my $copy = copy($three);
    like((disturbed({ FAIL_CLOSE => $close }, qw(backup --keep 2), $copy))[0],
        qr/\A1 cairn: closing \Q$copy\E.*Input\/output error/, "close $close fails the backup");
    is_deeply(files($copy), $before, 'and no file has changed');
}

# --- --keep 2 writes backup 4, merges 1 to 3 into a full layer, and removes them.
my $kept = copy($three);
is(scalar(() = (disturbed({}, qw(backup --keep 2), $kept))[1] =~ /^close/mg), 4, '--keep closes four files');
is(verdict($kept), 'good 3 4', 'and removes the old backups');
for my $case ((map { [ FAIL_CLOSE => $_ ] } 3, 4), map { [ SPOIL_CLOSE => $_ ] } 1 .. 4) {
    my $copy = copy($three);
    like((disturbed({@$case}, qw(backup --keep 2), $copy))[0],
        qr/\A1 .*(could not be removed: closing|cannot be read back: .* is damaged)/, "@$case fails --keep");
    is_deeply({ %{ files($copy) }{ keys %$before } }, $before, 'and the old files are unchanged');
    is(verdict($copy), $case->[1] > 2 ? 'good 1 2 3 4' : 'good 1 2 3, damaged 4', 'so are their backups');
}
{
    my $copy = copy($three);
    like((disturbed({ SPOIL_CLOSE => 1 }, qw(backup --full --keep 1), $copy))[0], qr/\A1 .* is damaged/,
        'a full backup is read back too');
    is(verdict($copy), 'good 1 2 3, damaged 4', 'before the others are removed');
}

# --- --follow reports a failed close of a layer or of a merge, and tries again.
my @followers;
for my $files ('??????-????????????????.values.part', 'keys.part', '??????-??????-*.values.part', 'merge.part') {
    my $directory = "$top/followed" . @followers;
    push @followers, [ $files, $directory, with_shim({ FILES => "$directory/$files", FAIL_CLOSE => 1 },
        sub { Cairn::Follow->start($cluster, $directory, qw(--every 1s --retain all:1s)) }) ];
}
for (@followers) {
    my ($files, $directory, $follower) = @$_;
    wait_until('the first layer to be replaced', sub { $follower->count > 1 && !-e "$directory/000001.keys" }, 120);
    is($follower->stop('TERM'), 0, "--follow outlives a failed close of $files");
    like($follower->output, qr/cannot (back up|merge old backups): closing .*Input\/output error/, 'reports it');
    like(verdict($directory), qr/\Agood( \d+)+\z/, 'and keeps only good backups');
}

# --- export
my $file = "$top/out";
is((disturbed({}, 'export', $file))[1], <<END, 'an export is synced and closed before the rename');
fsync ./out.part.of
close ./out.part.of
fsync ./out.part
close ./out.part
rename ./out.part
fsync .
close ./out.part.of (deleted)
END
my $exported = content($file);
must($cluster, qw(put k 5));
for my $close (1, 2) {
    like((disturbed({ FAIL_CLOSE => $close }, 'export', $file))[0], qr/\A1 .*Input\/output error/, "close $close fails the export");
    ok(content($file) eq $exported, 'and the earlier one stays');
}
ok(!-e "$file.part", 'a part that may have lost rows is not left for --resume');
is((disturbed({ FAIL_CLOSE => 3 }, 'export', $file))[0], '0 ', 'the close that ends the lock cannot fail the export');
is(content($file), must($cluster, qw(export -)), 'which is complete');
is_deeply([ glob "$file.*" ], [], 'and leaves no other file');
like((disturbed({ FILES => '/dev/null', FAIL_CLOSE => 1 }, qw(export /dev/null)))[0], qr/\A1 cairn: closing/, 'the close of a device is checked');
like((disturbed({ FILES => '*/out', FAIL_CLOSE => 1 }, qw(export -)))[0], qr/\A1 cairn: closing stdout/, 'and of standard output');

# A limit on the file size fails a write as a full disk does.
must($cluster, 'mput', { input => join '', map { "k/$_\t" . 'v' x 100 . "\n" } 1 .. 1000 });
{
    local $SIG{XFSZ} = 'IGNORE';
    my $said = (run_command([ 'sh', '-c', 'ulimit -f 100; exec "$@"', 'sh', bin('cairn'),
        '--endpoints', $cluster->endpoints, qw(--timeout 60s export), $file ]))[2];
    my $rows = content("$file.part") =~ tr/\n//;
    like($said, qr/\.part has $rows keys/, 'after a failed write, export counts the keys that were stored');
    like((disturbed({}, qw(export --resume), $file))[0], qr/\A0 .*after the first $rows /, '--resume continues there');
    is(content($file), must($cluster, qw(export -)), 'and completes the file');
}
done_testing;
