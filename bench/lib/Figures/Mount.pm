# The mount part of bench/figures: runs the short form of bench/files and formats its results.
package Figures::Mount;
use strict;
use warnings;
use JSON::PP qw(decode_json);
use Figures::Results qw(number paragraph table);

sub measure {
    my ($run) = @_;
    open my $output, '-|', qw(timeout --foreground 300 bench/files --short --json --partitions 128),
        '--also', 'ac', '--programs', $run->{programs}, '--rounds', $run->{rounds},
        $run->{smoke} ? ('--files', 40) : ()
        or die "cannot run bench/files: $!\n";
    my $json = do { local $/; <$output> };
    close $output or die "bench/files failed\n";
    my $found = decode_json($json);
    return paragraph('Cairn syncs every change on a majority of three nodes. The local disk and',
        'sshfs do not wait for the disk. `-o ac` turns on caching in the mount.',
        "Medians of $run->{rounds} rounds.")
        . table(1, ['Time, ms', @{ $found->{systems} }],
            map { [$_->{name}, map { number($_) } @{ $_->{ms} }] } @{ $found->{rows} });
}

1;
