package Cairn::Timing;

# Upper bounds on elapsed time. A busy machine can exceed any of them, so they are no part of
# `make check` or `make check-full`. `make check-timing` sets CAIRN_TIMING and runs every test that
# uses this module.
#
#   timing_ok(time - $start, '<', 2, 'the cancel takes effect at once');
use strict;
use warnings;
use Exporter 'import';
use Test::More;

our @EXPORT_OK = qw(timing_ok);

# With CAIRN_TIMING this is cmp_ok. Without it, it only notes the value and returns true.
sub timing_ok {
    my ($got, $operator, $bound, $name) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    return cmp_ok($got, $operator, $bound, $name) if $ENV{CAIRN_TIMING};
    note "for make check-timing ($got $operator $bound): $name";
    return 1;
}

1;
