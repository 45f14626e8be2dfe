# The part `rm` of bench/figures: `rm -r` on sshfs, and on mounts with and without -o defer_unlink.
package Figures::Removal;
use strict;
use warnings;
use File::Path qw(make_path);
use Time::HiRes qw(time);
use Bench::FilePeers;
use Bench::Process qw(at_end);
use Cairn::Mount qw(write_bytes);
use Figures::Common qw(balanced_cairn in_turn median);
use Figures::Results qw(number paragraph table);

my $DIRECTORIES = 40;    # the tree has the shape of that in bench/files

sub time_removal {
    my ($tree, $files) = @_;
    make_path(map {"$tree/d$_"} 1 .. $DIRECTORIES);
    for my $n (1 .. $files) {
        my $path = "$tree/d" . (1 + $n % $DIRECTORIES) . "/f$n.c";
        write_bytes($path, 'x' x 4000) eq '1' or die "cannot write $path: $!\n";
    }
    my $began = time;
    system(qw(timeout 60 rm -r), $tree) == 0 or die "cannot remove $tree\n";
    my $ms = 1000 * (time - $began);
    return ($ms, number($ms) . ' ms');
}

sub measure {
    my ($run) = @_;
    my $files = $run->{smoke} ? 80 : 1200;
    my $cairn = balanced_cairn($run);
    at_end(\&Bench::FilePeers::unmount_all);
    my @mounts = map { Cairn::Mount->new(source => $cairn->{endpoint}, options => $_) } '',
        'defer_unlink';
    my @systems = (
        Bench::FilePeers::start_sshfs("$run->{scratch}/sshfs"),
        { name => 'Cairn',                 root => $mounts[0]->path('default') },
        { name => 'Cairn -o defer_unlink', root => $mounts[1]->path('deferred') },
    );
    my $times = in_turn($run, [{ name => 'rm -r' }], \@systems,
        sub { time_removal("$_[1]{root}/tree$_[2]", $files) })->{'rm -r'};
    $_->unmount for @mounts;
    Bench::FilePeers::unmount_all();
    my @rows = map {
        my $ms = $times->{ $_->{name} };
        [$_->{name}, number(median(@$ms)),
            number(median(map { $times->{sshfs}[$_] / $ms->[$_] } 0 .. $#$ms))];
    } @systems;
    return paragraph('`rm -r` of', number($files), "files in $DIRECTORIES directories, which the",
        'same mount has just written. On both Cairn mounts, all deletes are durable when it exits.',
        "Medians of $run->{rounds} rounds.")
        . table(1, ['System', 'Time, ms', "Speed, to sshfs's"], @rows);
}

1;
