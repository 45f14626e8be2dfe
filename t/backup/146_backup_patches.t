#!/usr/bin/perl
# Shows that `backup --follow` stores only the changed blocks of an inline value, and that a restore
# and a standby get every byte, also after the value has shrunk, grown or changed its form, and
# after a merge.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Cairn::Cluster qw(wait_until);
use Cairn::Follow qw(one_cycle);
use Cairn::Standby qw(must);

my ($source, $standby, $restored) =
    map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1 .. 3;
my $directory = $source->folder . '/backup';
my $bytes     = join '', map { sprintf "%-63s\n", "line $_" } 1 .. 16_384;    # 1 MiB

sub digest_of { return md5_hex(($_[0]->cairn(qw(get -o raw), $_[1]))[1]) }

sub put { return must($source, qw(put db -), { input => $bytes }) }

sub append {
    $bytes .= $_[0];
    return must($source, qw(append db), { input => $_[0] });
}

put();
one_cycle($source, $directory);
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied(1);

my @changes = (
    [ 'two small writes', 10_000, sub { substr $bytes, $_, 3, 'new' for 5000, 900_000; put() } ],
    [ 'into chunks',      2000,   sub { append('x' x 100) } ],
    [ 'inline again',     2000,   \&put ],
    [ 'a truncation',     2000,   sub { $bytes = substr $bytes, 0, 700_001; put() } ],
    [ 'an append',        12_000, sub { append("\0" x 10_000) } ],
    [ 'the last byte',    6000,   sub { substr $bytes, -1, 1, 'z'; put() } ],
);
for my $change (@changes) {
    my ($name, $bytes_max, $edit) = @$change;
    $edit->();
    my $layer = one_cycle($source, $directory);
    cmp_ok($layer->{bytes_written}, '<', $bytes_max, "$name: the layer is small");
    $restored->cairn(qw(--timeout 60s restore), $directory, '--into', "$name/");
    is(digest_of($restored, "$name/db"), md5_hex($bytes), "$name: it is restored")
        or die 'the standby would wait for ever';
    $follower->wait_applied($layer->{number});
    is(digest_of($standby, 'db'), md5_hex($bytes), "$name: the standby has every byte");
}
$follower->stop('TERM');

my $backup = Cairn::Follow->start($source, $directory, qw(--every 1s --retain all:1s));
wait_until('the patches to be merged', sub { !-e "$directory/000002.keys" }, 120);
is($backup->stop('TERM'), 0, 'the patches are merged');
must($restored, 'restore', $directory, qw(--into merged/));
is(digest_of($restored, 'merged/db'), md5_hex($bytes), 'and still give the value');
done_testing;
