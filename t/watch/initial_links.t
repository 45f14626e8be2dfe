#!/usr/bin/perl
# Shows that a watch with --initial, and so `cairn sync`, reports the deletion of a key that was a
# hard link in the initial listing.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Short qw(cairn);
use Cairn::Standby;

my $out     = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2)]);
cairn(qw(import -), { input => join '', map {qq({"key":"app/$_","value":"x","link":"00000000000000aa"}\n)} qw(a b) });

my $watch = Cairn::Standby->start($cluster, qw(watch --initial app/));
my $sync  = Cairn::Standby->start($cluster, qw(sync app/), $out);
wait_until('the listings', sub { $watch->output =~ m{app/b} && -e "$out/b" });
cairn(qw(del app/a));
ok(wait_until('the change',  sub { $watch->output =~ m{^delete\tapp/a}m }), 'the watch reports the deletion');
ok(wait_until('the removal', sub { !-e "$out/a" }),                         'sync removes the file');
$_->stop('TERM') for $watch, $sync;

done_testing;
