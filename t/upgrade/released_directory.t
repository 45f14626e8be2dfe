#!/usr/bin/perl
# Shows that an ordinary user atomically renames a large directory that 0.2.0 has stored, while a
# log in it is written. A mount that is killed during the conversion loses nothing, and an undo
# takes the rename back.
#
# Tier: slow
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use IO::Handle;
use Cairn::Json qw(decode_json);
use POSIX qw(WNOHANG _exit);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(names read_bytes);
use Released qw(recording slurp);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Released::take_ports();    # may start this test again

my $release = recording('0.2.0');
my ($files, $size) = (160, 2**19 + 1);
my $cluster = Released::open_folder($release, 'directory', qw(--flush-idle-ms 100));
my %token   = map { $_ => $cluster->folder . "/$_.token" } qw(root ann);

sub as {
    my ($user, @words) = @_;
    my ($exit, $out, $err) =
        $cluster->cairn(qw(--timeout 60s --token-file), $token{$user}, @words, { timeout => 300 });
    die "cairn @words: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub new_mount {
    return Cairn::Mount->new(source => $cluster->endpoints . '/ann',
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

Released::wait_open($cluster);
is(as(qw(ann ls ann/a/)), slurp("$release/directory.keys"), 'the user has the files');
as(qw(root history keep ann/ --for 1h));
as(qw(root quota set ann/ --bytes), $files * $size + 2**20);

my $mount  = new_mount();
my $scans  = sub { decode_json(as(qw(root status n1 -o json)))->{counters}{scans} };
my $before = $scans->();
stat $mount->path("a/$_") or die "stat: $!" for 90 .. 99;
sleep 1;    # for the listing in the background
cmp_ok($scans->() - $before, '<', 4, 'a few lookups do not make the node verify all 80 MiB');
$mount->unmount;
$cluster->stop(1);    # a node remembers the values that it has verified
$cluster->start(1);
$cluster->wait_back(1);
$cluster->wait_ready;
$mount  = new_mount();
$before = $scans->();
names($mount->path('a'));
cmp_ok($scans->() - $before, '>=', 5, 'a page of metadata does not verify all 80 MiB at once');

# The checks after the kill hold whether or not the rename has ended by then.
my $renamer = start_rename($mount->root);
wait_until('the first conversion', sub {
    die 'the rename has failed: errno ', $? >> 8, "\n", $mount->log_text
        if waitpid($renamer, WNOHANG) == $renamer && $? != 0;
    return as(qw(ann log -n 1 ann/)) =~ m{ann/[ab]/\d};
}, 300);
$mount->destroy;
waitpid $renamer, 0;
my ($here, $there) = (new_mount(), new_mount());
like(my $name = names($there->root), qr/^[ab]$/, 'a killed mount leaves it one name');
is_deeply(wrong_files($there->path($name)), [], 'and all its bytes') or diag $there->log_text;
rename $here->path('b'), $here->path('a') if $name eq 'b';    # the kill came late

open my $log, '>>', $here->path('a/log') or die "log: $!";
$log->sync or die "fsync: $!";
my ($lines, $failed_syncs) = (0, 0);
$renamer = start_rename($here->root);
my ($seen, $ended);
wait_until('the rename', sub {
    $ended ||= waitpid($renamer, WNOHANG) == $renamer && [$?];
    $seen //= split / /, names($there->path('b')) if -d $there->path('b');
    syswrite $log, $lines++ . "\n";
    $failed_syncs++ if !$log->sync;
    return $ended;
}, 300);
is($ended->[0], 0, 'the user renames it') or diag $here->log_text;
is($failed_syncs, 0, 'an open log in it can be synced meanwhile');
close $log or die "close: $!";
is(read_bytes($there->path('b/log')), join('', map {"$_\n"} 0 .. $lines - 1), 'and loses no line');
is($seen, $files + 1, 'another host sees it complete at once');
is_deeply(wrong_files($there->path('b')), [], 'with all its bytes');

as(qw(ann undo --last ann/a/ --overwrite-conflicts));    # the log has grown since
is(names($there->root), 'a', 'an undo takes the rename back');
is_deeply(wrong_files($there->path('a')), [], 'with all bytes');

done_testing;
