#!/usr/bin/perl
# Shows that no call reports a file as complete while its bytes are not stored. A rename of the file
# or of its directory, an fsync through another descriptor, and the removal of a lock file first
# store them, or fail. Each case runs with and without a second hard link.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use IO::Handle;
use POSIX qw(EDQUOT strerror);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(can_mount error_of read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $EDQUOT = strerror(EDQUOT);
my ($H, $T);
my @kinds = qw(single linked);

sub make_file {
    my ($name) = @_;
    write_bytes("$T/$name", 'old') eq '1' or die "cannot write $name";
    if ($name =~ /linked/) {
        link "$T/$name", "$T/" . $name =~ tr{/}{-}r . '.link' or die "link: $!";
    }
    return;
}

sub opened {
    my ($name, $flags, $bytes) = @_;
    sysopen my $file, "$H/$name", $flags or die "$name: $!";
    !defined $bytes or syswrite $file, $bytes or die "write: $!";
    return $file;
}

sub rename_error {
    my ($name) = @_;
    return error_of(sub { rename "$H/$name", "$H/$name.done" });
}

# As `sync FILE` does.
sub sync_error {
    my ($name) = @_;
    my $file = opened($name, O_RDONLY);
    return error_of(sub { $file->sync });
}

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
($H, $T) = map { $_->root } $here, $there;

for my $kind (@kinds) {
    for my $flags (O_WRONLY | O_TRUNC, O_WRONLY) {
        make_file("$kind$flags");
        my $file = opened("$kind$flags", $flags, 'new');
        rename "$H/$kind$flags", "$H/$kind$flags.done" or die "rename: $!";
        is(read_bytes("$T/$kind$flags.done"), 'new', "$kind: a rename stores its caller's writes");
    }
}

# As in a script that begins with `exec >report`, and ends with `sync report`.
for my $kind (@kinds) {
    make_file("$kind-report");
    my $file = opened("$kind-report", O_WRONLY | O_TRUNC, 'new');
    is(system('sync', "$H/$kind-report"), 0,     "$kind: a writer's child syncs the file by name");
    is(read_bytes("$T/$kind-report"),     'new', "$kind: which stores the rewrite");
    syswrite $file, 'er' and close $file or die "write: $!";
    is(read_bytes("$T/$kind-report"), 'newer', "$kind: the writer can continue");
}

make_file('sparse');
my $sparse = opened('sparse', O_WRONLY | O_TRUNC, 'new');
is(error_of(sub { truncate $sparse, 1 << 39 }), 'EFBIG', 'a rewrite cannot get its size');
is(error_of(sub { close $sparse }),             'EFBIG', 'so its close fails');
is(read_bytes("$T/sparse"),                     'old',   'and the old file remains');
$sparse = opened('sparse', O_WRONLY | O_TRUNC, 'new');
truncate $sparse, 1 << 39;
ok(truncate($sparse, 4) && close $sparse, 'unless the program settles for another size');

mkdir "$H/dumps" or die "mkdir: $!";
make_file('dumps/f');
my $dump = opened('dumps/f', O_WRONLY | O_TRUNC, 'new');
sysseek $dump, 1 << 41, 0;
is(error_of(sub { syswrite $dump, 'x' }), 'EFBIG', 'a rewrite passes the largest size');
close $dump;
wait_until('its end', sub { $here->log_text =~ m{incomplete file not stored path=dumps/f} });
ok(rename("$H/dumps", "$H/archive"), 'its directory can be renamed');
is(rename_error('archive/f'),  'EIO', 'but the file cannot');
is(read_bytes("$T/archive/f"), 'old', 'it has its old contents');
unlike($here->log_text, qr/changes saved/, 'and the fragment is not saved');

# The writes are accepted before the quota is exceeded.
mkdir "$T/$_" or die "mkdir: $!" for 'q', map {"q/$_"} @kinds;
make_file($_) for 'q/first', map { ("q/$_/f", "$_-lock") } @kinds;
write_bytes("$T/q/filler", 'x' x 30_000);
my %files = map { $_ => opened("q/$_/f", O_WRONLY | O_TRUNC, 'new contents') } @kinds;
my $first = opened('q/first', O_WRONLY | O_TRUNC, 'new contents');
my %locks = map { $_ => opened("$_-lock", O_RDONLY) } @kinds;
flock $_, LOCK_EX or die "flock: $!" for values %locks;
($cluster->cairn(qw(quota set q/ --bytes 20000)))[0] == 0 or die 'no quota';
my $probes = 0;
wait_until('the nodes to refuse', sub { ($cluster->cairn('put', 'q/probe' . $probes++, 'x'))[0] != 0 });

is(error_of(sub { close $first }), $EDQUOT, 'a closed file waits for room');
unlink "$H/single-lock" or die "unlink: $!";
ok(eval { wait_until('the save', sub { $here->log_text =~ m{changes saved path=q/first} }) },
    'the removal of a lock file ends that wait');

for my $kind (@kinds) {
    is(error_of(sub { close $files{$kind} }), $EDQUOT, "$kind: the close of a rewrite fails");
    is(sync_error("q/$kind/f"),               $EDQUOT, "$kind: so does an fsync by a reader");
    is(rename_error("q/$kind/f"),             $EDQUOT, "$kind: its rename");
    is(rename_error("q/$kind"),               $EDQUOT, "$kind: and that of its directory");
}

unlink "$H/linked-lock" or die "unlink: $!";
ok(eval { wait_until('the saves', sub { 3 == (() = $here->log_text =~ /changes saved path=q/g) }) },
    'the removal of a lock file with hard links ends the wait for room');
close $_ for values %locks;
($cluster->cairn(qw(quota remove q/)))[0] == 0 or die 'the quota stays';

for my $kind (@kinds) {
    is(sync_error("q/$kind/f"),   'EIO', "$kind: a file that was saved cannot be synced");
    is(rename_error("q/$kind/f"), 'EIO', "$kind: nor renamed");
    is(rename_error("q/$kind"),   'EIO', "$kind: nor can its directory");
    wait_until('room', sub { write_bytes("$H/q/$kind/f", 'again') eq '1' });
    ok(opened("q/$kind/f", O_RDONLY)->sync && rename("$H/q/$kind", "$H/$kind.done"), "$kind: until it is written again");
}

mkdir "$H/tree" or die "mkdir: $!";
my $file = opened('tree/f', O_WRONLY | O_CREAT | O_EXCL, 'first');
$file->sync or die "fsync: $!";
write_bytes("$T/tree/f", 'F', O_WRONLY);
syswrite $file, ', second';
is(error_of(sub { close $file }), 'ESTALE', 'a new file loses its end in a conflict');
is(rename_error('tree'),          'EIO',    'so its directory cannot be renamed');

done_testing;
