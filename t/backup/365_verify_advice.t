#!/usr/bin/perl
# Shows that `cairn verify` never advises deleting files, and names every backup for which
# `restore --skip-damaged` works. `backup` does not remove what may be the only copy of some data:
# values that have lost their keys file, or the backups of another cluster.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::FileShim qw(start_held);
use Cairn::Follow;
use Cairn::Standby qw(must);

my $top = tempdir(CLEANUP => 1);
my ($cluster, $other) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;
must($cluster, qw(put old 1));
must($cluster, qw(snapshot create early));
must($cluster, 'mput', { input => join '', map { "k/$_\t" . 'v' x 100 . "\n" } 1 .. 3000 });

# Changes a bit in a block that is neither the first nor the last, unless there is an offset.
sub flip {
    my ($pattern, $offset) = @_;
    open my $file, '+<:raw', (glob $pattern)[0] or die "$pattern: $!";
    sysseek $file, $offset // 100_000, 0;
    sysread $file, my $byte, 1 or die "$pattern is too short";
    sysseek $file, -1, 1;
    syswrite $file, $byte ^ "\1";
}

sub advises {
    my ($directory, $expected, $name) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($exit, $out, $err) = $cluster->cairn('verify', $directory);
    my %patterns = (keep => qr/where they are: (.*)/, move => qr/older data: (.*)\n.*move them/, rescue => qr/can be restored: (.*)/);
    my %found = map { $_ => ($out =~ $patterns{$_})[0] // '' } keys %patterns;
    is_deeply([ $exit, \%found ], [ 1, { keep => '', move => '', rescue => '', %$expected } ], $name) or diag $out;
    unlike("$out$err", qr/delet(?!ed)|remov/i, 'no message speaks of deleting');
    return $out;
}

sub good { return "@{ decode_json(($cluster->cairn(qw(-o json verify), $_[0]))[1])->{good} }" }
sub files { return join ' ', map { s{.*/}{}r =~ s/-[0-9a-f]{16}//r } grep { !m{/(?:lock|series)\z} } glob "$_[0]/*" }

my $only = "$top/only";
must($cluster, 'backup', $only) for 1, 2;
flip("$only/000001-*.values");
my %both = (rescue => '1 to 2');
my $out = advises($only, { %both, keep => '000001* 000002*' }, 'the only copy is kept');
$other->cairn(qw(--timeout 60s), split ' ', (($out =~ /cairn (restore .*)/)[0] // '') =~ s/NUMBER/1/r);
cmp_ok(must($other, qw(ls k/)) =~ tr/\n//, '>', 2000, 'the command that it names restores most keys');
must($cluster, qw(backup --full --at early), $only);
advises($only, { %both, keep => '000001* 000002*' }, 'a later backup of older data changes nothing');
must($cluster, qw(backup --full), $only) for 4, 5;
advises($only, { %both, move => '000001* 000002*' }, 'after a newer good backup the files can be moved');
flip("$only/000005-*.values");
advises($only, { move => '000001* 000002*', keep => '000005*', rescue => '1 to 2, 5' }, 'but not after an older one');

for my $offset (100_000, 30) {
    my $directory = "$top/keys$offset";
    must($cluster, 'backup', $directory) for 1, 2;
    flip("$directory/000001.keys", $offset);
    advises($directory, { %both, keep => '000001* 000002*' }, "--skip-damaged is offered for keys damaged at $offset");
    must($other, qw(backup --full --keep 1), $directory) for 3, 4;
    advises($directory, { %both, move => '000001* 000002*' }, 'neither verify nor --keep gives them up for another cluster');
}

# --- --keep counts and removes only the backups of its own cluster.
my $shared = "$top/shared";
must($cluster, 'backup', $shared) for 1 .. 3;
must($other, qw(backup --full --keep 2), $shared);
is(good($shared), '1 2 3 4', '--keep does not count the backups of another cluster');
must($other, qw(backup --keep 2), $shared) for 5 .. 7;
is(good($shared), '1 2 3 6 7', 'and removes only its own');

# --- Values without a keys file
for my $case ([ 1, 'backup' ], [ 2, 'backup' ], [ 2, '--follow' ]) {
    my ($last, $how) = @$case;
    my $directory = "$top/lost$last$how";
    must($cluster, 'backup', $directory) for 1 .. $last;
    rename "$directory/00000$last.keys", "$top/away" or die "rename: $!";
    if ($how eq 'backup') {
        must($cluster, 'backup', $directory);
    } else {
        my $follower = Cairn::Follow->start($cluster, $directory, qw(--every 1h));
        wait_until('a backup', sub { $follower->count > 0 }, 120);
        $follower->stop('TERM');
    }
    is(must($other, qw(restore --merge), $directory, 'old'), "1\n", "$how works after layer $last has lost its keys");
    rename "$top/away", "$directory/00000$last.keys" or die "rename: $!";
    is(good($directory), join(' ', 1 .. $last + 1), 'and keeps its values and its number');
}

# What a crash leaves before a commit, or in the middle of a removal, is removed.
for my $part (qw(keys.part merge.part remove.part)) {
    my $directory = "$top/$part";
    must($cluster, qw(backup --full), $directory) for 1, 2;
    rename "$directory/000002.keys", "$directory/$part" or die "rename: $!";
    must($cluster, 'backup', $directory);
    is(files($directory), '000001.values 000001.keys 000002.values 000002.keys', "values with the id of $part are removed");
}
my $killed = "$top/killed";
start_held($cluster, '*.values', 100_000, 'backup', $killed)->stop('KILL');
must($cluster, 'backup', $killed);
is(files($killed), '000001.values 000001.keys', 'so are the unfinished values of a killed run');
must($cluster, 'backup', $killed) for 2, 3;
link +(glob "$killed/000002-*.values")[0], "$killed/000003-0123456789abcdef.values" or die "link: $!";
must($cluster, 'backup', $killed);
is(files($killed), join(' ', map {"00000$_.values 00000$_.keys"} 1 .. 4), 'and the old values of a layer that 0.3.0 rewrote');
my $foreign = "$top/foreign";
must($cluster, 'backup', $foreign);
rename "$foreign/000001.keys", "$top/away" or die "rename: $!";
system('cp', "$shared/000001.keys", "$foreign/keys.part") == 0 or die 'cp failed';
must($cluster, 'backup', $foreign);
is(files($foreign), '000001.values 000002.values 000002.keys', 'values with another id stay');
done_testing;
