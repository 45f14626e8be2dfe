package Cairn::Seed;

# Gives a test random numbers that depend only on SEED. Its default is 1, so every run of the gate
# makes the same choices. `make campaign-tests` runs the tests that use this module with a fresh seed.
#
# It replaces rand and srand in the file that uses it. Perl's own generator would not repeat a run,
# because File::Temp also draws from it, once for every command that a test polls with.
use strict;
use warnings;
use Exporter 'import';

our @EXPORT = qw(test_seed rand srand);

my $state;

sub test_seed : prototype() { return $ENV{SEED} // 1 }

# These two compute drand48(3), as Perl does.
sub srand : prototype($) { $state = ($_[0] & 0xffffffff) << 16 | 0x330e }

sub rand : prototype(;$) {
    { use integer; $state = ($state * 25214903917 + 11) & ((1 << 48) - 1) }
    return ($_[0] || 1) * ($state / 2**48);
}

Cairn::Seed::srand(test_seed);

1;
