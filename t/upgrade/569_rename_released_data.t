#!/usr/bin/perl
# Shows that an ordinary user atomically renames a large directory that 0.3.0 has stored, while a
# log in it is written. A mount that is killed during the conversion loses nothing, and an undo
# takes the rename back.
#
# RENAME_MIB and RENAME_FILES give the directory's size. The full case needs about 20 GiB of disk:
#
#   RENAME_MIB=2048 RENAME_FILES=5000 prove -vIt/lib t/upgrade/569_rename_released_data.t
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use IO::Handle;
use Cairn::Json qw(decode_json);
use POSIX qw(WNOHANG _exit);
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin known_level wait_until);
use Cairn::Mount qw(error_of names read_bytes write_bytes);
use Cairn::Upgrade qw(released_build wait_level);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
my $released = released_build('0.3.0') . '/bin';
my $files    = $ENV{RENAME_FILES} // 160;
my $size     = 1 + int(($ENV{RENAME_MIB} // 80) * 2**20 / $files);
my $cluster  = Cairn::Cluster->new(nodes => $ENV{RENAME_MIB} ? 3 : 1, start => 0, timeout => '60s',
    args => $ENV{RENAME_MIB} ? [] : [qw(--partitions 16 --flush-idle-ms 100)]);
my %token = map { $_ => $cluster->folder . "/$_.token" } qw(root ann);

sub as {
    my ($user, @words) = @_;
    my ($exit, $out, $err) =
        $cluster->cairn('--token-file', $token{$user}, @words, { timeout => 900 });
    die "cairn @words: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

# In the full case, the rename takes longer than this timeout.
sub mount_with {
    return Cairn::Mount->new(source => $cluster->endpoints . '/ann', program => $_[0],
        options => "credentials=$token{ann},timeout=30s");
}

sub bytes_of { return substr "file $_[0]\n" x ($size / 7 + 1), 0, $size }

sub wrong_files {
    my ($top) = @_;
    return [ map {
        my $got = read_bytes("$top/$_");
        $got eq bytes_of($_) ? () : sprintf '%s: %d bytes: %.60s', $_, length $got, $got;
    } 1 .. $files ];
}

sub start_rename {
    my ($top) = @_;
    my $pid = fork // die "fork: $!";
    _exit(rename("$top/a", "$top/b") ? 0 : $! + 0) if $pid == 0;
    return $pid;
}

$cluster->program($_, "$released/cairnd"), $cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
$cluster->cairn(qw(user add root --admin --keep-open --save), $token{root});
as(qw(root user add ann --read ann/ --write ann/ --save), $token{ann});
my $old = mount_with("$released/cairn-fuse");
mkdir $old->path('a') or die "mkdir: $!";
write_bytes($old->path("a/$_"), bytes_of($_)) eq '1' or die "cannot write file $_" for 1 .. $files;
$old->unmount;

if (!$ENV{RENAME_MIB}) {
    my $early = mount_with();
    is(error_of(sub { rename $early->path('a'), $early->path('b') }), 'EXDEV',
        'nodes of 0.3.0 cannot rename it');
    $early->unmount;
}
for my $node ($cluster->nodes) {
    $cluster->stop($node);
    $cluster->program($node, bin('cairnd'));
    $cluster->start($node);
    $cluster->wait_back($node);
}
wait_level($cluster, known_level());
$cluster->wait_ready;
as(qw(root history keep ann/ --for 1h));
as(qw(root quota set ann/ --bytes), $files * $size + 2**20);

my $mount = mount_with();
if (!$ENV{RENAME_MIB}) {
    my $counters = sub { decode_json(as(qw(root status n1 -o json)))->{counters} };
    my $scans    = sub { $counters->()->{scans} };
    # Only flushed values are verified.
    wait_until('the flush', sub { $counters->()->{store_overlay_bytes} < $size });
    my $before = $scans->();
    stat $mount->path("a/$_") or die "stat: $!" for 90 .. 99;
    sleep 1;    # for the listing in the background
    cmp_ok($scans->() - $before, '<', 4, 'a few lookups do not make the nodes verify all 80 MiB');
    $mount->unmount;
    for my $node ($cluster->nodes) {    # a node remembers the values that it has verified
        $cluster->stop($node);
        $cluster->start($node);
        $cluster->wait_back($node);
    }
    $cluster->wait_ready;
    $mount  = mount_with();
    $before = $scans->();
    names($mount->path('a'));
    cmp_ok($scans->() - $before, '>=', 5, 'a page of metadata does not verify all 80 MiB at once');
}

# The checks after the kill hold whether or not the rename has ended by then.
my $renamer = start_rename($mount->root);
wait_until('the first conversion', sub {
    die 'the rename has failed: errno ', $? >> 8, "\n", $mount->log_text
        if waitpid($renamer, WNOHANG) == $renamer && $? != 0;
    sleep 1 if $ENV{RENAME_MIB};    # each look asks 128 partitions
    return as(qw(ann log -n 1 ann/)) =~ m{ann/[ab]/\d};
}, 300);
$mount->destroy;
waitpid $renamer, 0;
my ($here, $there) = (mount_with(), mount_with());
like(my $name = names($there->root), qr/^[ab]$/, 'a killed mount leaves it one name');
is_deeply(wrong_files($there->path($name)), [], 'and all its bytes') or diag $there->log_text;
rename $here->path('b'), $here->path('a') if $name eq 'b';    # the kill came late

open my $log, '>>', $here->path('a/log') or die "log: $!";
$log->sync or die "fsync: $!";
my ($start, $lines, $failed_syncs) = (time, 0, 0);
$renamer = start_rename($here->root);
my ($seen, $ended);
wait_until('the rename', sub {
    $ended ||= waitpid($renamer, WNOHANG) == $renamer && [$?];
    $seen //= split / /, names($there->path('b')) if -d $there->path('b');
    sleep 1 if $ENV{RENAME_MIB};
    syswrite $log, $lines++ . "\n";
    $failed_syncs++ if !$log->sync;
    return $ended;
}, 1800);
is($ended->[0], 0, 'the user renames it') or diag $here->log_text;
note sprintf 'the rename took %.1f s', time - $start;
is($failed_syncs, 0, 'an open log in it can be synced meanwhile');
close $log or die "close: $!";
is(read_bytes($there->path('b/log')), join('', map {"$_\n"} 0 .. $lines - 1), 'and loses no line');
is($seen, $files + 1, 'another host sees it complete at once');
is_deeply(wrong_files($there->path('b')), [], 'with all its bytes');

$start = time;
as(qw(ann undo --last ann/a/ --overwrite-conflicts));    # the log has grown since
note sprintf 'the undo took %.1f s', time - $start;
is(names($there->root), 'a', 'an undo takes the rename back');
is_deeply(wrong_files($there->path('a')), [], 'with all bytes');

done_testing;
