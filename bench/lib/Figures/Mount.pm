# The mount part of bench/figures: runs the short form of bench/files and formats its results.
package Figures::Mount;
use strict;
use warnings;
use JSON::PP qw(decode_json);
use Figures::Results qw(number paragraph table);

sub measure {
    my ($run) = @_;
    open my $output, '-|', qw(timeout --foreground 600 bench/files --short --json --partitions 128),
        '--peers', '--also', 'writeback', '--programs', $run->{programs}, '--rounds', $run->{rounds},
        $run->{smoke} ? ('--files', 40) : ()
        or die "cannot run bench/files: $!\n";
    my $json = do { local $/; <$output> };
    close $output or die "bench/files failed\n";
    my $found = decode_json($json);
    return paragraph('All systems run with their default options, except in the last column.',
        'Cairn, MooseFS and GlusterFS keep three copies. Only Cairn with its defaults syncs every',
        'change before the call returns; a lone put took',
        number($found->{put_us} / 1000), "ms. Medians of $run->{rounds} rounds.")
        . table(1, ['Time, ms', @{ $found->{systems} }],
            map { [$_->{name}, map { number($_) } @{ $_->{ms} }] } @{ $found->{rows} });
}

1;
