package Cairn::Slices;

# What the tests of slices share: a large value, and a measure of what reading it costs.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use List::Util qw(sum);
use Test::More;
use Cairn::Bytes qw(generate);

our @EXPORT_OK = qw($MIB $VALUE costs);
our $MIB       = 1 << 20;
our $VALUE     = generate { pack('N', $_) x 63 . 'line' } 12 * $MIB / 256;

sub sent_bytes {
    my ($pid) = @_;
    open my $file, '<', "/proc/$pid/net/dev" or croak "net/dev: $!";
    return sum map { /:(?:\s*\d+){8}\s+(\d+)/ ? $1 : 0 } <$file>;
}

# Checks that the code returns $expected, while the network namespace of that process sends at most
# so many MiB. A stall makes clients and TCP send again, so the best of three attempts counts.
sub costs {
    my ($pid, $mib_max, $name, $expected, $code) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my $mib;
    for (1 .. 3) {
        my $before = sent_bytes($pid);
        $code->() eq $expected or return fail("$name: wrong bytes");
        $mib = (sent_bytes($pid) - $before) / $MIB;
        last if $mib <= $mib_max;
    }
    return cmp_ok($mib, '<=', $mib_max, sprintf '%s: %.2f MiB', $name, $mib);
}

1;
