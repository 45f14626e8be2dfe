#!/usr/bin/perl
# Shows that the tests exercise the mount that users get: at least four fifths of those that mount
# turn no default off. It reads the tests, and runs none.
#
# Tier: check, always
use strict;
use warnings;
use Test::More;
use List::Util qw(any);
use Cairn::Changes qw(files_of text_of);

my $MOUNTS    = qr/\bCairn::(?:Mount|Crashes)->new\b/;
my $TURNS_OFF = qr/['",](?:soft|norecover)['",]/;

my @mounting = grep {
    any { text_of($_) =~ $MOUNTS } grep { !m{/Cairn/Mount\.pm$} } files_of($_)
} grep { !m{^t/(?:boot|matrix|source)/} } glob 't/*/*.t t/*/*/*.t';
my @others = grep { text_of($_) =~ $TURNS_OFF } @mounting;

note "turns a default off: $_" for @others;
cmp_ok(scalar @mounting, '>', 200, 'the tests that mount are found');
cmp_ok(scalar @others, '>', 0, 'and so are those that turn a default off');
cmp_ok(5 * @others, '<=', scalar @mounting, 'which are at most a fifth');

done_testing;
