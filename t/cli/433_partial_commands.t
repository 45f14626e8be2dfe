#!/usr/bin/perl
# Shows that a command fails if it would cover only a part of the keys that it was given.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(fails must);

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '30s', args => [qw(--partitions 4)]);
must($cluster, put => $_, 1) for qw(a/1 b/1 d/hidden d/seen/1);

like(fails($cluster, @$_), qr/only once/, "@$_")
    for [qw(del --prefix a/ --prefix b/)], [qw(scan --where x=1 --where y=2)], [qw(log --by ann --by bob)];
is(must($cluster, 'ls'), "a/\nb/\nd/\n", 'nothing was deleted');
is(must($cluster, qw(del --prefix a/ --prefix a/)), "1\n", 'the same value may be repeated');
is(must($cluster, qw(ls --limit 9 --limit 1)), "b/\n", 'the last value of another option counts');

my $token = $cluster->folder . '/token';
must($cluster, qw(user add root --admin --keep-open --save), $token);
$ENV{CAIRN_TOKEN_FILE} = $token;
must($cluster, qw(user add ann --write d/ --read d/seen/ --read b/ --write b/));
like(fails($cluster, qw(--user ann del --prefix), $_), qr{may remain under "d/".*ERR_DENIED}, "unlisted keys under $_")
    for qw(d/ d);
is(fails($cluster, qw(--user ann del --prefix), $_), '', "none under $_") for qw(d/seen/ b);
is(must($cluster, 'scan'), "d/hidden\t1\n", 'the listed keys are deleted');
done_testing;
