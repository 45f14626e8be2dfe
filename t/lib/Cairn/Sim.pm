# Runs the simulators, and reads their files of recorded seeds (t/sim/README.md).
package Cairn::Sim;
use strict;
use warnings;
use Exporter qw(import);
use Test::More;
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw(recorded_seeds recorded_seeds_pass sim_passes);

# Runs build/t/$program as one test, which passes if it exits with 0. Returns its output.
sub sim_passes {
    my ($program, $name, @arguments) = @_;
    my $binary = ($ENV{BUILD} // 'build') . "/t/$program";
    -x $binary or die "$binary is not built: make $binary\n";
    my ($exit, $out, $err) = run_command([ $binary, @arguments ], timeout => 1200);
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    is($exit, 0, $name) or diag grep({ !/^ok / } split /^/, $out), $err;
    return $out;
}

my $OPTION = qr/--(?:damage|recover|twice|hard|soft)|--(?:trouble|least|like|calendar) \d+|--bias [a-z]+/;

# Returns { arguments, note } for each line "SEED [OPTION...] NOTE" of a file. Dies on any other
# line that is no comment, because a seed without its options is a different run.
sub recorded_seeds {
    my ($path) = @_;
    open my $in, '<', $path or die "cannot read $path: $!\n";
    my @seeds;
    while (my $line = <$in>) {
        next if $line =~ /^(#|$)/;
        my ($run, $note) = $line =~ /^(\d+(?: (?:$OPTION)(?= ))*+) ([^-\s].*)$/
          or die "$path:$.: expected a seed, its options and a note: $line";
        push @seeds, { arguments => [ '--seed', split ' ', $run ], note => $note };
    }
    @seeds or die "$path has no seeds\n";
    return @seeds;
}

# Runs each recorded seed as one test.
sub recorded_seeds_pass {
    my ($program, $path) = @_;
    for my $seed (recorded_seeds($path)) {
        sim_passes($program, "@{ $seed->{arguments} }: $seed->{note}", @{ $seed->{arguments} });
    }
}

1;
