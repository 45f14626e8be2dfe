#!/usr/bin/perl
# Shows that `cairn verify` advises deleting files only if a newer good backup of the same cluster
# does not need them, and that it names `restore --skip-damaged` only where that works.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Cairn::Cluster;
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
    my %patterns = (keep => qr/keep them: (.*)/, delete => qr/delete them: (.*)/, rescue => qr/--skip-damaged --at (\d+)/);
    my %found = map { $_ => ($out =~ $patterns{$_})[0] // '' } keys %patterns;
    is_deeply([ $exit, \%found ], [ 1, { keep => '', delete => '', rescue => '', %$expected } ], $name) or diag $out;
    unlike("$out$err", qr/delet|remov/i, 'no message speaks of deleting') if !$expected->{delete};
    my $deletable = decode_json(($cluster->cairn(qw(-o json verify), $directory))[1])->{deletable};
    is(join(' ', map { sprintf '%06d*', $_ } @$deletable), $found{delete}, 'JSON says the same');
    return $out;
}

my $only = "$top/only";
must($cluster, 'backup', $only) for 1, 2;
flip("$only/000001-*.values");
my $out = advises($only, { keep => '000001* 000002*', rescue => 2 }, 'the only copy is kept');
$other->cairn(qw(--timeout 60s), split ' ', ($out =~ /cairn (restore .*)/)[0] // '');
cmp_ok(must($other, qw(ls k/)) =~ tr/\n//, '>', 2000, 'the command that it names restores most keys');
must($cluster, qw(backup --full --at early), $only);
advises($only, { keep => '000001* 000002*', rescue => 2 }, 'a later backup of older data does not replace it');
must($cluster, qw(backup --full), $only) for 4, 5;
advises($only, { delete => '000001* 000002*' }, 'a newer good backup does');
flip("$only/000005-*.values");
advises($only, { delete => '000001* 000002*', keep => '000005*', rescue => 5 }, 'an older good one does not');

for my $offset (100_000, 30) {
    my $directory = "$top/keys$offset";
    must($cluster, 'backup', $directory) for 1, 2;
    flip("$directory/000001.keys", $offset);
    advises($directory, { keep => '000001* 000002*' }, "--skip-damaged is not offered for keys damaged at $offset");
    must($other, qw(backup --full), $directory);
    advises($directory, { keep => '000001* 000002*' }, 'a backup of another cluster replaces nothing');
}
done_testing;
