#!/usr/bin/perl
# Shows what `cairn backup`, `verify` and `restore` preserve and what they refuse. Keys keep all
# their metadata, a later backup stores only the changes, and every flipped bit is detected. Runs
# may be killed or overlap. A version obtained before a restore never matches afterwards.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Seed;
use Cairn::Short qw(try_cairn);

my $folder  = tempdir(CLEANUP => 1);
my $backups = "$folder/backups";
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);

sub local_cairn { return run_command([bin('cairn'), @_]) }    # needs no cluster
sub backup {
    my ($exit, $out, $err) = try_cairn('backup', $backups, '-o', 'jsonl', @_);
    is($exit, 0, "backup @_") or diag $err;
    return $exit ? {} : decode_json($out);
}
sub bytes_of { my $all = 0; $all += -s for glob "$backups/*"; return $all }
sub dump_of {
    my ($from, @prefix) = @_;
    my ($exit, $out) = $from->cairn('scan', '-o', 'jsonl', @prefix);
    return { map { my $one = decode_json($_); ($one->{key} // $one->{key_b64} => $one) } split /\n/, $out };
}

# --- The test data: binary bytes, an empty value, a large value, a directory marker, and files with
#     a mode and an owner
try_cairn('mput', { input => join '', map { "k/$_\tvalue $_\n" } 1 .. 3000 });
try_cairn('mput', '--format', 'jsonl', { input => qq({"key_b64":"/wA=","value_b64":"AP8N"}\n{"key":"empty","value":""}\n) });
try_cairn('put', 'large', { input => generate { chr($_ * 7 % 256) } 150_000 });
is((try_cairn('import', '-', { input => <<'END' }))[0], 0, 'files with modes are there');
{"key":"files/","value":"","mode":"0750","uid":7,"gid":8,"directory":true}
{"key":"files/run","value":"#!/bin/sh","mode":"4755","uid":1000,"gid":100,"mtime":"1969-07-20T20:17:40.5Z"}
{"key":"files/link","value":"run","mode":"0777","type":"symlink"}
{"key":"session","value":"x","expires_at":"2100-01-01"}
END
my ($held) = (try_cairn('get', '--version', 'k/1'))[1] =~ /(\d+)/;

my $first = backup();
is($first->{keys}, $first->{changed}, 'the first one stores all');
my $bytes = bytes_of();
my $second = backup();
is("$second->{changed} $second->{gone} $second->{bytes_added}", '0 0 0', 'without changes nothing is stored');
cmp_ok(bytes_of() - $bytes, '<', 500, 'but that it was looked at');
try_cairn('put', 'k/2', 'two');
try_cairn('del', 'k/3', 'k/4', 'empty');
my $before = dump_of($cluster);
my $third = backup();
is("$third->{changed} $third->{gone} $third->{bytes_added}", '1 3 3', 'then what has changed');
try_cairn('put', 'k/1', 'of later');

# --- Two backups at once, and one that is killed
{
    open my $lock, '<', "$backups/lock" or die;
    flock $lock, 2 or die;
    my ($exit, undef, $err) = try_cairn('backup', $backups);
    is($exit, 5, 'a second one at the same time is refused');
    like($err, qr/in progress.*ERR_BUSY/, 'which it says');
}
my $deaths = 0;
for my $after (1 .. 20) {
    my $pid = fork // die;
    if ($pid == 0) {
        open STDOUT, '>', '/dev/null';
        exec bin('cairn'), '--endpoints', $cluster->endpoints, 'backup', '--full', $backups;
    }
    select undef, undef, undef, $after * 0.001;
    kill 'KILL', $pid;
    waitpid $pid, 0;
    $deaths += $? != 0;
}
cmp_ok($deaths, '>', 3, 'some runs died in the middle');
is((local_cairn('verify', $backups))[0], 0, 'the others are whole');
is(backup()->{keys}, $third->{keys}, 'and the next one goes on');

# --- Restoring into a cluster with different numbers of nodes and partitions
my $other = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 32)]);
my ($exit, $out, $err) = $other->cairn('restore', $backups, '--at', $third->{number});
is($exit, 0, 'restored into one node with twice the partitions') or diag $err;
like($other->log_text(1), qr/event=audit action=restore .*result=ok/, 'the audit trail has the restore');
is($out, "$third->{keys}\n", 'all keys');
my $after = dump_of($other);
is(join(' ', sort keys %$after), join(' ', sort keys %$before), 'the same keys');
my @differ = grep {
    my ($old, $new) = ($before->{$_}, $after->{$_});
    grep { ($old->{$_} // '') ne ($new->{$_} // '') } qw(value value_b64 mode type uid gid expires_at directory)
} keys %$before;
is("@differ", '', 'with values, modes and owners');
is(scalar(grep { ($before->{$_}{mtime} // $before->{$_}{modified_at}) ne $after->{$_}{mtime} } keys %$before), 0, 'and times');
cmp_ok((sort { $a <=> $b } map { $_->{version} } values %$after)[0], '>', 1e15, 'versions are above all from before');
is(($other->cairn('put', '--if-version', $held, 'k/1', 'x'))[0], 4, 'one that is held from before matches no more');
$other->cairn('put', "new/$_", 'x') for 1 .. 40;
is(scalar(grep { $_->{version} < 1e15 } values %{ dump_of($other, 'new/') }), 0, 'nor will it for new keys, in any partition');
$other->kill9(1);
$other->start(1);
$other->wait_ready;
$other->cairn('put', "new/$_", 'x') for 1 .. 40;
is(scalar(grep { $_->{version} < 1e15 } values %{ dump_of($other, 'new/') }), 0, 'or after a restart');

($exit, undef, $err) = $other->cairn('restore', $backups);
is($exit, 4, 'a cluster that holds keys is refused');
like($err, qr/--merge/, 'with the way');
is(($other->cairn('restore', $backups, 'k/3', '--merge', '--at', $first->{number}))[0], 0, 'some keys of an older moment');
is(($other->cairn('get', 'k/3'))[1], 'value 3', 'are back');
is(($other->cairn('get', 'new/1'))[1], 'x', 'others stay');
cmp_ok((local_cairn('restore', '--list', $backups))[1] =~ tr/\n//, '>=', 5, 'the list needs no cluster');
is((local_cairn('restore', $backups, '--at', 'last week'))[0], 2, 'no time');
is((local_cairn('restore', $backups, '--at', '1999-12-31'))[0], 3, 'nothing is as old');
($exit, undef, $err) = $other->cairn('backup', $backups);
is($exit, 1, 'another cluster is not mixed in');
like($err, qr/another cluster.*--full/, 'unless one wants it');

# --- Users
my $token = "$folder/root.token";
try_cairn('user', 'add', 'root', '--admin', '--save', $token);
is((try_cairn('--token-file', $token, 'user', 'add', 'alice', '--read', 'k/', '--save', "$folder/alice.token"))[0], 0, 'users are there');
is((try_cairn('--token-file', "$folder/alice.token", 'backup', "$folder/hers"))[0], 1, 'who sees a part makes no backup');
is((try_cairn('--token-file', $token, 'user', 'remove', 'anonymous'))[0], 0, 'nobody else is let in');
is((try_cairn('--token-file', $token, 'backup', '--keep', 2, $backups))[0], 0, 'an administrator does');
my $third_cluster = Cairn::Cluster->new(nodes => 1, standalone => 1);
is(($third_cluster->cairn('restore', $backups))[0], 0, 'restored');
is(($third_cluster->cairn('get', 'k/1'))[0], 1, 'who shows nothing is refused there, too');
is(($third_cluster->cairn('--token-file', "$folder/alice.token", 'get', 'k/1'))[1], 'of later', 'alice reads by her old token');
is(($third_cluster->cairn('--token-file', "$folder/alice.token", 'get', 'large'))[0], 1, 'what she may');

# --- Removing old backups
is((local_cairn('restore', '--list', $backups))[1] =~ tr/\n//, 3, 'two are kept');
is((local_cairn('verify', $backups))[0], 0, 'which are whole');
is(($third_cluster->cairn('--token-file', $token, 'restore', '--merge', '--at', ((local_cairn('restore', '--list', $backups))[1] =~ /^(\d+)/m)[0], $backups, 'k/2'))[1], "1111\n", 'the older one, too');

# --- Flipped bits. t/unit/tools/test_backup.c tries all of them.
my $small = "$folder/small";
my $tiny = Cairn::Cluster->new(nodes => 1, standalone => 1);
$tiny->cairn('put', 'a', 'some value');
$tiny->cairn('backup', $small);
$tiny->cairn('put', 'b', 'another');
$tiny->cairn('backup', $small);
is((local_cairn('verify', $small))[0], 0, 'a small backup is whole');
my ($flips, @unnoticed) = (0);
for my $file (grep { -s } glob "$small/0*") {
    open my $in, '+<:raw', $file or die;
    read $in, my $whole, -s $file;
    for my $at (map { int rand length $whole } 1 .. 12) {
        my $bit = 1 << ($at * 5 % 8);
        seek $in, $at, 0;
        syswrite $in, chr(ord(substr $whole, $at, 1) ^ $bit);
        sysseek $in, $at, 0;
        my ($status, undef, $said) = local_cairn('verify', $small);
        push @unnoticed, "$file $at" if $status ne '1' || index($said, $file) < 0;
        $flips++;
        sysseek $in, $at, 0;
        syswrite $in, substr $whole, $at, 1;
    }
    truncate $in, length($whole) - 1;
    is((local_cairn('verify', $small))[0], 1, 'a file that is cut');
    sysseek $in, length($whole) - 1, 0;
    syswrite $in, substr $whole, -1;
    rename $file, "$file.away";
    is((local_cairn('verify', $small))[0], 1, 'or missing');
    rename "$file.away", $file;
}
is($flips, 48, 'bits were flipped, one after the other');
is("@unnoticed[0 .. ($#unnoticed > 5 ? 5 : $#unnoticed)]", '', 'each was noticed, and the file named');
is((local_cairn('verify', $small))[0], 0, 'whole again');

# --- Which backups `verify` reports as good, and what it advises
sub verdict { my $said = decode_json((local_cairn('-o', 'json', 'verify', $small))[1]); return ($said->{whole} ? 'whole' : 'not whole') . " good @{ $said->{good} } damaged @{ $said->{damaged} }" }
is(verdict(), 'whole good 1 2 damaged ', 'verify speaks JSON');
rename "$small/000002.keys", "$small/keys.part";
is(verdict(), 'whole good 1 damaged ', 'what a run that has died leaves is no damage');
rename "$small/keys.part", "$folder/away";
is(verdict(), 'not whole good 1 damaged 2', 'values that have lost their keys are');
like(($tiny->cairn('restore', '--merge', $small))[2], qr/000002\.keys.*--at chooses an older/, 'restore takes no older backup in its place');
symlink '000002.keys', "$small/000002.keys" or die;    # even root cannot open a link to itself
is(join(' ', (local_cairn('verify', $small))[0, 1]), '1 ', 'what cannot be read gets no verdict');
rename "$folder/away", "$small/000002.keys";
truncate((glob "$small/000001-*")[0], 3);
like((local_cairn('verify', $small))[1], qr/^good backups: none\n.*: 1 to 2\nbackup 2 still has 1 key; .*\n.*: 1 to 2\n.*--skip-damaged .*\n.*keep them where they are: .*\n.*cairn backup (?:--cluster \w{8} )?--full /, 'what rests on damage is not good');
$tiny->cairn('backup', '--full', $small);
my ($needless) = (local_cairn('verify', $small))[1] =~ /^good backups: 3\n(?:.*\n)+.*older data: (.*)\n.* move them .*\n\z/;
is($needless, '000001* 000002*', 'after a full one it says what to move away');
unlink map { glob "$small/$_" } split ' ', $needless;
is(verdict(), 'whole good 3 damaged ', 'and that helps');

# --- What can be saved from a damaged backup
my $hurt = "$folder/hurt";
$tiny->cairn('mput', { input => join '', map { sprintf "v/%02d\t%s\n", $_, $_ x 10_000 } 10 .. 59 });
$tiny->cairn('backup', $hurt);
my ($values) = glob "$hurt/*.values";
open my $file, '+<:raw', $values or die;
sysseek $file, 300_000, 0;
sysread $file, my $byte, 1;
sysseek $file, 300_000, 0;
syswrite $file, chr(ord($byte) ^ 1);
close $file;
my $heir = Cairn::Cluster->new(nodes => 1, standalone => 1);
(my $status, $out, $err) = $heir->cairn('restore', $hurt);
is($status, 1, 'a damaged backup is refused');
like($err, qr/--skip-damaged/, '... and the error says how to get what is whole');
is(($heir->cairn('ls', '-r'))[1], '', 'nothing was restored');
($status, $out, $err) = $heir->cairn('restore', '--skip-damaged', $hurt);
is($status, 1, 'that ends with 1, too');
my @left_out = $err =~ m{left out: (v/\d\d): }g;
cmp_ok(scalar @left_out, '>=', 1, 'names what is lost');
cmp_ok(scalar @left_out, '<=', 5, '... which is what shared the damaged block');
my %there = map { $_ => 1 } split /\n/, ($heir->cairn('scan', '--keys-only', 'v/'))[1];
is(keys %there, 50 - @left_out, '... and restores the others');
ok(!grep({ $there{$_} } @left_out), 'nothing half');
is(($heir->cairn('restore', '--merge', $hurt, 'a'))[0], 1, 'a prefix alone is refused, too');
is(($heir->cairn('restore', '--merge', '--skip-damaged', $hurt, 'a'))[0], 0, '... unless one says so, and is whole then');
done_testing;
