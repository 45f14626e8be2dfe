#!/usr/bin/perl
# Shows that the mount saves changes that can never be stored: under which names and modes, which
# directories it refuses, what it does when the directory is full, and that the manual's commands put
# a file back. A second mount causes the conflicts.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(O_RDWR O_WRONLY);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

my $MiB     = 1 << 20;
my $cluster = Cairn::Cluster->new(standalone => 1);
my $top     = tempdir('cairn-rescue-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $rival   = mount();

sub mount {
    my ($options) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints, options => join(',', 'timeout=60s', $options // ()));
}

sub mode_of { return sprintf '%o', (stat $_[0])[2] & oct 7777 }

# Edits a file on `$mount` while the rival changes it too. @edits are pairs of an offset and bytes.
sub conflict {
    my ($mount, $name, @edits) = @_;
    sysopen my $file, $mount->path($name), O_RDWR or die "$name: $!";
    while (my ($offset, $bytes) = splice @edits, 0, 2) {
        sysseek($file, $offset, 0) && syswrite($file, $bytes) == length $bytes or die "write: $!";
    }
    write_bytes($rival->path($name), 'R', O_WRONLY) eq '1' or die "the rival's write";
    close $file and die 'the close has succeeded';
    return;
}

# Waits for the log's `$count`th saved file, and returns its path.
sub saved {
    my ($mount, $count) = @_;
    return wait_until("saved file $count", sub { ($mount->log_text =~ /changes saved .* file=(\S+)$/mg)[ $count - 1 ] });
}

sub small_conflict {
    my ($mount, $name, $bytes) = @_;
    write_bytes($rival->path($name), substr $bytes // 'old text', 0, 8) eq '1' or die "cannot write $name";

    # The first byte stays, because writes that cover the whole file are a rewrite.
    return conflict($mount, $name, $bytes ? (1, substr $bytes, 1) : (0, 'new'));
}

subtest 'a small file' => sub {
    my $mount = mount("rescue=$top/made/later");
    mkdir $mount->path('docs') or die "mkdir: $!";
    is(write_bytes($mount->path('plain'), 'x'), 1, 'a write');
    ok(!-e "$top/made", 'the directory is not made before it is needed');
    small_conflict($mount, 'docs/report.txt');
    my $saved = saved($mount, 1);
    like($mount->log_text, qr{changes saved path=docs/report\.txt reason=conflict file=}, 'the log names the file');
    like($saved, qr{^\Q$top\E/made/later/\d{8}T\d{6}Z-[0-9a-f]{8}-docs_report\.txt$}, 'and so does its name');
    is(read_bytes($saved), 'new text', 'it has the bytes');
    is(read_bytes("$saved.info"), "path docs/report.txt\nreason conflict\nsize 8\nrange 0 8\n", 'and a description');
    is(join(' ', map { mode_of($_) } "$top/made", "$top/made/later", $saved, "$saved.info"), '700 700 600 600', 'all are private');

    my $odd = 'docs/' . 'd' x 200 . '/' . "\xc3\xa9" x 60 . " -a\nb\\\$(x)\xff.odt";
    mkdir $mount->path($odd =~ s{/[^/]*$}{}r) or die "mkdir: $!";
    small_conflict($mount, $odd);
    $saved = saved($mount, 2);
    like($saved, qr/d_(\xc3\xa9){60}_-a_b___x__\.odt$/, 'a long and odd path gives a harmless name');
    is((run_command([ 'sh', '-c', 'printf %b "$(sed -n "s/^path //p" "$1")"', 'sh', "$saved.info" ]))[1], $odd, 'the description has all of it');

    link $mount->path('plain'), $mount->path('docs/link') and unlink $mount->path('plain') or die "link: $!";
    small_conflict($mount, 'docs/link');
    like(saved($mount, 3), qr/-docs_link$/, 'a hard link is saved under its name');
    $mount->unmount;
    $mount->mount;
    ok(wait_until('the reminder', sub { $mount->log_text =~ /saved files are waiting count=3 / }), 'the next mount reminds of them');
};

subtest 'a file in chunks' => sub {
    my $mount = mount();
    my $old   = join '', map { chr(97 + $_ % 26) x $MiB } 0 .. 39;
    my @edits = (2 * $MiB + 5, join('', map { chr(65 + $_) x $MiB } 0 .. 23), 40 * $MiB, 'end');
    my $new   = $old;
    substr $new, $edits[$_], length $edits[ $_ + 1 ], $edits[ $_ + 1 ] for 0, 2;
    is(write_bytes($rival->path($_), $old), 1, "$_ is stored") for qw(big copy);
    conflict($mount, 'big', @edits);
    my $saved = saved($mount, 1);
    like($saved, qr/-big\.partial$/, 'the name says that parts are missing');
    like(read_bytes("$saved.info"), qr/^size 41943043\nrange 2097152 26214400\nrange \d+ \d+\n\z/m, 'the description says which are real');
    my ($script) = read_bytes('docs/reference/mount.md') =~ /^(truncate .*?^done)$/ms;
    local @ENV{qw(saved target)} = ($saved, $mount->path('copy'));
    is((run_command([ 'sh', '-ec', $script ]))[0], 0, "the manual's commands run");
    ok(read_bytes($rival->path('copy')) eq $new, 'and apply every written byte, also those that were uploaded');
};

subtest 'a full directory' => sub {
    my $mount = mount('rescue_max=1MiB');
    small_conflict($mount, 'a', 'a' x 1_048_000);
    small_conflict($mount, 'b', 'b' x 700_000);
    my $first = saved($mount, 1);
    ok(wait_until('the error', sub { $mount->log_text =~ /changes not saved yet path=b .*rescue_max/ }), 'the newest version waits');
    is(length read_bytes($first), 1_048_000, 'the oldest stays, and may exceed the limit alone');
    unlink $first, "$first.info" or die "unlink: $!";
    ok(read_bytes(saved($mount, 2)) eq 'b' x 700_000, 'it is saved once there is room');
    small_conflict($mount, 'c', 'c' x 700_000);
    is($mount->unmount, 1, 'a mount that ends before that fails');
    like($mount->log_text, qr/changes lost path=c reason=conflict .*rescue_max/, 'and logs the loss');
};

subtest 'a directory that stays full' => sub {
    my $mount = mount('rescue_max=1MiB' . ($> == 0 ? ',allow_other' : ''));
    small_conflict($mount, 'filler', 'f' x 1_040_000);
    my $filler = saved($mount, 1);
    my $count = 0;
    small_conflict($mount, 'f' . ++$count, 'w' x 9000) while $count < 1000;
    ok(wait_until('the refusal', sub { $mount->log_text =~ /writes refused waiting=1000/ }), 'a thousand versions wait');
    open my $file, '>', $mount->path('more') or die "open: $!";
    ok(!defined syswrite($file, 'x') && $!{ENOSPC}, 'then write fails');
  SKIP: {
        skip 'another user needs root', 1 if $> != 0;
        write_bytes($mount->path('public'), '');
        chmod oct 666, $mount->path('public') or die "chmod: $!";
        open my $public, '>>', $mount->path('public') or die "open: $!";
        local $> = 65534;
        ok(syswrite($public, 'x') && close $public, 'but not for a user who has no waiting file');
    }
    my $drain = sub { unlink glob $filler =~ s{[^/]*$}{*}r; $mount->log_text =~ /changes saved path=f1000 / };
    ok(wait_until('the versions to be saved', $drain), 'all are saved once there is room');
    ok(wait_until('writes to work', sub { syswrite $file, 'x' }), 'and write works again');
    close $file;
    unlike($mount->log_text, qr/changes lost/, 'nothing was given up');
};

subtest 'unsafe directories' => sub {
    mkdir "$top/$_" or die "mkdir: $!" for qw(mnt open elsewhere);
    chmod oct 777, "$top/open" or die "chmod: $!";
    symlink "$top/mnt", "$top/alias" or die "symlink: $!";
    my %refusals = ("$top/mnt/saved" => 'inside the mount', "$top/alias/a/b" => 'inside the mount',
        "$top/open" => 'other users may write', '/dev/null/x' => 'Not a directory');
    if ($> == 0) {
        mkdir "$top/theirs", oct 700 and chown 65534, -1, "$top/theirs" or die "chown: $!";
        $refusals{"$top/theirs"} = 'belongs to another user';
    }
    for my $directory (sort keys %refusals) {
        my ($exit, undef, $error) = run_command([ bin('cairn-fuse'), '-o', "rescue=$directory", $cluster->endpoints, "$top/mnt" ]);
        like("$exit $error", qr/^1 .*rescue directory \Q$directory\E: .*$refusals{$directory}/, "refused: $refusals{$directory}");
        Cairn::Mount::detach("$top/mnt", 1) if $exit == 0;
    }

    my $mount = mount("rescue=$top/swapped");
    symlink "$top/elsewhere", "$top/swapped" or die "symlink: $!";
    small_conflict($mount, 'd');
    wait_until('an attempt', sub { $mount->log_text =~ /changes (not saved yet|saved) path=d / });
    is_deeply([ glob "$top/elsewhere/*" ], [], 'a symbolic link that appears later is not followed');
    unlink "$top/swapped" or die "unlink: $!";
    is(read_bytes(saved($mount, 1)), 'new text', 'the file is saved when it is gone');
};

done_testing();
