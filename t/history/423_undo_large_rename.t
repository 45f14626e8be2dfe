#!/usr/bin/perl
# Shows that an undo moves a directory back to where it came from, also if it had no marker and too
# many keys for a forwarding note each.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp;
use Cairn::Mount;
use Cairn::Past;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep p/ --for 1h));
cairn(qw(put p/first 1));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');

sub count { return scalar grep { $_->{key} !~ m{/$} } @{ json('scan', $_[0]) }; }

for my $from (qw(p/kept unkept)) {
    my $to   = 'p/from-' . $from =~ s{/}{-}r;
    my $rows = File::Temp->new(SUFFIX => '.jsonl');
    print $rows qq({"key":"$from/$_","value":"$_"}\n) for 1 .. 1030;
    close $rows or die "close: $!";
    cairn('import', "$rows");
    my $point = last_transaction('p/');
    rename $mount->path($from), $mount->path($to) or die "rename: $!";
    cairn('undo', "$to/", '--to', $point);
    is(count("$from/") . ' ' . count("$to/"), '1030 0', "the keys return to $from");
}

is($mount->unmount, 0, 'unmounted');
done_testing;
