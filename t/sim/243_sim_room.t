#!/usr/bin/perl
# Shows that moves stop no writes on small disks, that redundancy returns if the data fits, and that
# the advice of `cairn health` works. world/world_room.c has the rules.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

my $out = sim_passes('sim', 'seeds run without a violation', qw(--bias room --first 1 --seeds 20));
my %count = reverse(($out =~ /^room checked: (.*)/m)[0] =~ /(\d+) ([a-z ]+)/g);
cmp_ok($count{$_}, '>=', 1, "checked $count{$_} times: $_") for 'short', 'once full', 'busy', 'disks enlarged';
sim_passes('sim', 'a move that would fill disks', qw(--bias room --first 32 --seeds 1));
sim_passes('sim', 'also with cold reads', qw(--bias room --cold --first 1 --seeds 7));
sim_passes('sim', 'a move that fragments the store', qw(--bias room --cold --first 2320000248 --seeds 1));
sim_passes('sim', 'a move into scattered free pages', qw(--bias room --cold --first 2330000109 --seeds 1));

done_testing;
