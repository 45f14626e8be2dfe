#!/usr/bin/perl
# Runs each fuzz target on its samples, without libFuzzer. It shows that the targets still work, that
# the valid samples get through their parsers, and that past faults stay fixed.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Short qw(must_run);

my $build     = $ENV{BUILD} // 'build';
my $generated = tempdir(CLEANUP => 1);
must_run([ $^X, 't/fuzz/samples.pl', $generated ]);

sub replay {
    my ($target, $sample) = @_;
    my ($status, $out, $err) = run_command([ "$build/t/fuzz/fuzz_$target", $sample ]);
    return $status ne '0' ? "failed: $err" : $out eq "accepted\n" ? 'accepted' : 'refused';
}

for my $target (map {/fuzz_(\w+)\.c$/} glob 't/fuzz/fuzz_*.c') {
    for my $sample (glob "$generated/$target/*") {
        my $name = $sample =~ s{.*/}{}r;
        is(replay($target, $sample), $name =~ /^bad_/ ? 'refused' : 'accepted', "$target: $name");
    }
    my @failures = grep {/^failed/} map { replay($target, $_) } glob 't/fuzz/{http,query}/*';
    is("@failures", '', "$target: its checks hold for the stored samples of all targets");
}

done_testing;
