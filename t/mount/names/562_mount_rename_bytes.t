#!/usr/bin/perl
# Shows that an ordinary user renames a directory whose records exceed 64 MiB, under a history rule
# and an exceeded quota. The files that are converted to chunks keep their metadata and their
# unstored changes, the latest release's programs can use them, and an undo moves them back.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock :seek);
use IO::Handle;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes xattr);
use Cairn::Upgrade qw(released_build);
use Cairn::Short qw(opened);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
my $released = released_build() . '/bin';
my $cluster  = Cairn::Cluster->new(nodes => 1, timeout => '60s', args => [qw(--partitions 16)]);
my %token    = map { $_ => $cluster->folder . "/$_.token" } qw(root ann);

sub as {
    my ($user, @words) = @_;
    my ($exit, $out, $err) = $cluster->cairn('--token-file', $token{$user}, @words);
    die "cairn @words: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub mount_as {
    my ($user, @more) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints . '/ann',
        options => "timeout=60s,credentials=$token{$user}", @more);
}

sub write_at {
    my ($file, $offset, $bytes) = @_;
    sysseek $file, $offset, SEEK_SET or die "seek: $!";
    return syswrite($file, $bytes) // die "write: $!";
}

$cluster->cairn(qw(user add root --admin --save), $token{root});
as(qw(root user add ann --read ann/ --write ann/ --save), $token{ann});
as(qw(root user remove anonymous));
my ($here, $there) = map { mount_as('ann') } 1, 2;
my $old = mount_as('ann', program => "$released/cairn-fuse");
my ($H, $T, $O) = map { $_->root } $here, $there, $old;

# --- The directory. The oldest and largest records are converted first.
my %bytes = map { $_ => substr "$_ 0123456789\n" x 100_000, 0, 1_000_000 }
    qw(attributes plain own-log log own-edit edit locked linked old-log);
mkdir "$H/a" or die "mkdir: $!";
write_bytes("$H/a/$_", $bytes{$_}) for grep { $_ ne 'plain' } sort keys %bytes;
as(qw(ann put ann/a/plain --ttl 1h), { input => $bytes{plain} });
link "$H/a/linked", "$H/link" or die "link: $!";
symlink 'x' x 4000, "$H/a/symlink" or die "symlink: $!";
chmod 0640, "$H/a/attributes";
utime 1e9, 1e9, "$H/a/attributes";
run_command([ qw(python3 -c), 'import os, sys; os.setxattr(sys.argv[1], "user.a", b"b")',
    "$H/a/attributes" ]);

# A tail after a part of a chunk, and then tails that alone exceed the limit.
$bytes{tail} = 'c' x ((9 << 20) + 100_000);
write_bytes("$H/a/tail", $bytes{tail});
write_bytes("$H/a/tail", 't' x 65_000, O_WRONLY | O_APPEND);
$bytes{tail} .= 't' x 65_000;
write_at(opened("$H/a/sparse$_", O_WRONLY | O_CREAT), 9 << 20, sprintf '%62000d', $_) for 1 .. 1100;

as(qw(root history keep ann/ --for 1h));
my @watched = qw(attributes plain sparse1);

sub metadata_of {
    my ($path) = @_;
    my @attributes = map { scalar xattr($path, $_) } qw(user.a user.cairn.expires);
    return [ (stat $path)[ 1 .. 5, 7, 9, 10 ], @attributes ];
}
my $before = [ map { metadata_of("$T/a/$_") } @watched ];
ok($before->[0][-2] && $before->[1][-1], 'one file has an extended attribute, and one expires');

# --- Open files with unstored changes
my %open = (
    'own-log' => opened("$H/a/own-log", O_WRONLY | O_APPEND),
    'log'     => opened("$T/a/log",     O_WRONLY | O_APPEND),
    'old-log' => opened("$O/a/old-log", O_WRONLY | O_APPEND),
    (map { $_ => opened("$T/a/$_", O_RDWR) } qw(edit locked tail)),
    'own-edit' => opened("$H/a/own-edit", O_RDWR),
);
flock $open{locked}, LOCK_EX or die "flock: $!";

sub change_open_files {
    my ($text, $offset) = @_;
    for my $name (keys %open) {
        write_at($open{$name}, $offset, $text);
        substr $bytes{$name}, $name =~ /log/ ? length $bytes{$name} : $offset, length $text, $text;
    }
    return;
}
change_open_files('before', 100);

ok(rename("$H/a", "$H/b"), 'an ordinary user renames the directory') or diag $!, $here->log_text;
change_open_files('after', 200);
is(error_of(sub { flock opened("$H/b/locked", O_RDWR), LOCK_EX | LOCK_NB }), 'EAGAIN',
    'a lock stays');
ok(close $open{$_}, "$_ is stored") or diag $! for sort keys %open;

my %changes;
$changes{$_}++ for as(qw(ann log -o json ann/a/)) =~ /"key": ?"([^"]+)"/g;
is_deeply([ grep { $changes{"ann/a/$_"} < 2 } qw(attributes plain edit tail sparse1) ], [],
    'old files were converted');
is($changes{"ann/a/$_"}, 1, "$_ was not") for qw(sparse1100 symlink linked);
is_deeply([ map { metadata_of("$T/b/$_") } @watched ], $before,
    'they keep their ids, modes, times, attributes and expiry');
is((stat "$T/b/linked")[3], 2, 'a hard link stays one');
ok(read_bytes("$T/b/$_") eq $bytes{$_}, "$_ has its bytes") for sort keys %bytes;
ok(read_bytes("$O/b/$_") eq $bytes{$_}, "$_ also on the released mount") for qw(plain tail);
ok(read_bytes("$O/b/sparse1") eq "\0" x (9 << 20) . sprintf('%62000d', 1), 'and so has sparse1');
my @client = ("$released/cairn", '--endpoints', $cluster->endpoints, '--token-file', $token{ann});
ok((run_command([ @client, qw(get ann/b/plain) ]))[1] eq $bytes{plain},
    'the released client reads a converted value');

# --- An undo moves the references back, and so needs no space.
sub replaced {
    return decode_json(as(qw(root du -o json --depth 0 ann/)))->[0]{replaced_bytes} // die;
}
ok(rename("$H/b", "$H/c"), 'a second rename works') or diag $!;
my $replaced = replaced();
as(qw(ann undo --last ann/c/));
ok(!-e "$T/c", 'an undo takes it back');
is(replaced(), $replaced, 'without copying a value');
ok(read_bytes("$T/b/$_") eq $bytes{$_}, "$_ has its bytes again") for qw(attributes plain tail);
is(xattr("$T/b/attributes", 'user.a'), 'b', 'and the attribute');

# --- A quota that is exceeded does not refuse a conversion.
as(qw(ann put), "ann/q/a/$_", { input => $_ x (8 << 20) }) for 1 .. 9;
as(qw(root quota set ann/q/ --bytes 70MiB));
wait_until('the quota to refuse writes',
    sub { write_bytes("$H/q/more", 'x', O_WRONLY | O_CREAT | O_APPEND) ne '1' });
ok(rename("$H/q/a", "$H/q/b"), 'a directory is renamed under an exceeded quota') or diag $!;
ok(read_bytes("$T/q/b/1") eq '1' x (8 << 20), 'with its bytes');

done_testing;
