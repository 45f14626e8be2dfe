#!/usr/bin/perl
# Shows that a lock stays with its file: a reader's first lock through renames and links, and a lock
# on a removed file whose number the host has never seen, be it derived or random.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use File::Temp qw(tempdir);
use Math::BigInt;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $no_locks = 'No locks available';
my $tokens  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, timeout => '30s');

sub admin {
    my ($exit, $out, $err) = $cluster->cairn('--token-file', "$tokens/root", @_);
    die "cairn @_: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub mount_as {
    my ($user, @options) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints,
        options => join ',', 'timeout=30s', "credentials=$tokens/$user", @options);
}

sub opened { sysopen my $file, $_[0], $_[1] // O_RDONLY or die "$_[0]: $!"; return $file }
sub attempt { my ($file) = @_; return error_of(sub { flock $file, LOCK_EX | LOCK_NB }) }

sub hold {
    my $file = opened(@_);
    flock $file, LOCK_EX or die "flock $_[0]: $!";
    return $file;
}

# The key of the list whose number inode_derive_number computes from this file's id.
sub derived_list {
    my ($path) = @_;
    my $all   = Math::BigInt->new(2)**64 - 1;
    my $value = (Math::BigInt->from_hex('9E3779B97F4A7C15') + (stat $path)[1]) & $all;
    for my $step ([ 30, 'BF58476D1CE4E5B9' ], [ 27, '94D049BB133111EB' ], [ 31, '1' ]) {
        $value = (($value ^ ($value >> $step->[0])) * Math::BigInt->from_hex($step->[1])) & $all;
    }
    return sprintf '.cairn-xattrs/%08x/', ($value & 0xfffffffc)->numify;
}

$cluster->cairn(qw(user add root --admin --save), "$tokens/root");
admin(qw(user add writer --read a/ --write a/ --save), "$tokens/writer");
admin(qw(user add reader --read a/ --save), "$tokens/reader");
admin(qw(user remove anonymous));
my ($root, $writer) = map { mount_as($_) } qw(root writer);
my %readers = (grant => mount_as('reader'), ro => mount_as('root', 'ro'));
mkdir $writer->path('a') or die "mkdir: $!";

for my $kind (sort keys %readers) {
    my ($reader, $old, $new) = ($readers{$kind}, "a/$kind", "a/$kind.moved");
    admin('put', "$old/plain", 'x');
    write_bytes($writer->path("$old/$_"), 'old') for qw(file linked edited);
    link $writer->path("$old/linked"), $writer->path("$old/link") or die "link: $!";
    my $editor = opened($writer->path("$old/edited"), O_RDWR);
    syswrite $editor, 'n' or die "write: $!";
    my $mtime = (stat $writer->path("$old/file"))[9];
    my %held  = map { $_ => hold($reader->path("$old/$_")) } qw(plain file linked edited);
    ok(close $editor, "$kind: a reader's first lock is no conflict for a writer");
    is(read_bytes($root->path("$old/edited")), 'nld', 'whose edit is stored');
    is((stat $writer->path("$old/file"))[9], $mtime, 'it keeps the modification time');

    rename $writer->path($old), $writer->path($new) or die "rename: $!";
    is(attempt(opened($writer->path("$new/$_"))), 'EAGAIN', "the lock on $_ follows its directory")
        for qw(plain file link);
    ok(rename($writer->path("$new/file"), $writer->path("$new/file.2")), 'the file can be renamed');
    ok(link($writer->path("$new/file.2"), $writer->path("$new/file.3")), 'and linked');
    my $rival = opened($writer->path("$new/file.3"));
    is(attempt($rival), 'EAGAIN', 'and stays locked');
    flock $held{file}, LOCK_UN or die "unlock: $!";
    is(attempt($rival), 'none', 'until the reader unlocks');
}

# --- Removed files. Without a grant on the internal keys, no record is left to prove a right.
for my $case ([ $readers{ro}, 'EAGAIN' ], [ $readers{grant}, $no_locks ]) {
    my ($mount, $error) = @$case;
    write_bytes($writer->path('a/removed'), '');
    my $late = opened($mount->path('a/removed'));
    my $held = hold($writer->path('a/removed'));
    unlink $writer->path('a/removed') or die "unlink: $!";
    is(attempt($late), $error, "a host that opened the file before its first lock gets $error");
}

my %mounts = (%readers, writer => $writer);
for my $name (sort keys %mounts) {
    write_bytes($writer->path('a/private'), '');
    my ($own, $other) = map { opened($_->path('a/private')) } $mounts{$name}, $root;
    unlink $writer->path('a/private') or die "unlink: $!";
    is(attempt($own),   'none',   "$name: a file that was removed before any lock can be locked");
    is(attempt($other), 'EAGAIN', 'by one host at a time');
}

# --- Random numbers. Returns a new file's key, after taking the number that its id yields.
sub colliding {
    my ($key) = @_;
    write_bytes($writer->path($key), '');
    admin('put', derived_list($writer->path($key)), '');
    return $key;
}

for my $name (sort keys %mounts) {
    my $key  = colliding("a/collides.$name");
    my $late = opened($root->path($key));
    my $held = hold($mounts{$name}->path($key));
    my $told = opened(($name eq 'ro' ? $writer : $readers{ro})->path($key));
    unlink $writer->path($key) or die "unlink: $!";
    is(attempt($late), $no_locks, "$name: a host that has not seen a random number is refused");
    is(attempt($told), $name eq 'ro' ? $no_locks : 'EAGAIN', 'and no other gets the lock');
}

{
    my $key  = colliding('a/guessed');
    my $late = opened($readers{ro}->path($key));
    my ($path, $name, $value) = ($writer->path($key), 'user.a', 'b');
    syscall(188, $path, $name, $value, 1, 0) == 0 or die "setxattr: $!";
    my $told = opened($root->path($key));
    unlink $writer->path($key) or die "unlink: $!";
    is(attempt($late), 'none', 'a file that nobody has locked can be locked under a guess');
    is(attempt($told), $no_locks, 'which keeps out a host that knows its random number');
}

# --- The id of a key that no mount has created can be guessed, so it must not yield the number.
admin('put', "a/$_", 'x') for qw(guessable unlocked);
{
    my $late = opened($readers{ro}->path('a/guessable'));
    my $held = hold($root->path('a/guessable'));
    is(admin('ls', derived_list($root->path('a/guessable'))), '',
        'the number of a plain key is not derived from its id');
    unlink $writer->path('a/guessable') or die "unlink: $!";
    is(attempt($late), $no_locks, 'a host that has not seen it is refused');

    my ($own, $other) = map { opened($_->path('a/unlocked')) } $writer, $root;
    unlink $writer->path('a/unlocked') or die "unlink: $!";
    is(attempt($own),   'none',    'the host that removes a plain key can lock it');
    is(attempt($other), $no_locks, 'and no other');
}

admin('put', 'a/full', 'x');
admin(qw(quota set a/ --keys 1));
my $puts = 0;
wait_until('the quota',
    sub { ($cluster->cairn('--token-file', "$tokens/root", 'put', 'a/' . $puts++, 'x'))[0] ne '0' });
is(attempt(opened($readers{grant}->path('a/full'))), 'none', 'a quota does not refuse a first lock');
done_testing;
