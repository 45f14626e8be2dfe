#!/usr/bin/perl
# Shows that the soak's rule for resources tells growth from noise. The short form of the soak ends
# before that rule applies, so this gives it series of 40 minutes.
#
# Tier: short
use strict;
use warnings;
use lib 't/soak';
use Test::More;
use Soak::Resources;

# Takes the value, and optionally the part that read snapshots keep, as a function of the minute.
sub verdict {
    my ($resource, $value, $minutes) = @_;
    return join '', Soak::Resources::complaint_of($resource,
        map { [ 15 * $_, $value->($_ / 4) ] } 0 .. 4 * ($minutes // 40));
}

is(verdict(memory => sub {50}), '', 'a constant has levelled off');
is(verdict(memory => sub { $_[0] < 8 ? 10 * $_[0] : 80 }), '', 'so has a cache that fills at first');
is(verdict(disk => sub { 20 + 15 * ($_[0] % 7) }), '', 'and a store that grows between compactions');
is(verdict(memory => sub { $_[0] == 38 ? 200 : 50 }), '', 'one late peak is no growth');
like(verdict(memory => sub { 30 + $_[0] }), qr/^has grown from 50 to 65/, 'a MiB a minute is');
like(verdict(descriptors => sub { 20 + 2 * $_[0] }), qr/^has grown/, 'so are two descriptors a minute');
like(verdict(disk => sub { $_[0] < 25 ? 40 : 100 }), qr/^has grown/, 'and a late step that stays');
is(verdict(memory => sub { 30 + 10 * $_[0] }, 2), '', 'a short run may still be filling up');
like(verdict(memory => sub { 300 * $_[0] }, 2), qr/^has reached 600/, 'but not without a limit');
like(verdict(memory => sub { $_[0] < 30 ? (25, 0) : (85, 60) }), qr/^has grown/, 'memory that read snapshots keep counts too');
done_testing;
