# The part `recover` of bench/figures: what -o recover costs, and how long a recovery takes.
package Figures::Recover;
use strict;
use warnings;
use utf8;
use List::Util qw(sum0);
use Time::HiRes qw(time sleep);
use Cairn::Crashes ();
use Cairn::Mount qw(read_bytes write_bytes);
use Figures::Common qw(balanced_cairn chosen median output_of progress write_file);
use Figures::Mount;
use Figures::Results qw(number paragraph range table);

my $FILES_PER_DIRECTORY = 1000;
my $KILLS               = 3;    # the fifth in a minute would end the mount

sub speed {
    my ($run) = @_;
    my $pairs = 2 * $run->{rounds};
    my $found = Figures::Mount::run_files({ %$run, rounds => $pairs }, qw(--pair norecover),
        $run->{smoke} ? '--short' : ());
    my @rows  = map {
        my ($with, $without) = @{ $_->{rounds} };
        my @speeds = map { $without->[$_] / $with->[$_] } keys @$with;
        [$_->{name}, (map { number(median(@$_)) } $without, $with, \@speeds), range(@speeds)];
    } @{ $found->{rows} };
    return paragraph("Two mounts of one cluster differ in that one of them has `-o norecover`.",
        "Medians of $pairs pairs.")
        . table(1, ['Command', 'Without, ms', 'With, ms', 'Speed, with ÷ without', 'Range of pairs'], @rows);
}

sub path_of { return sprintf 'directory%04d/file%07d', $_[0] / $FILES_PER_DIRECTORY, $_[0] }

sub store_files {
    my ($run, $cairn, $count) = @_;
    for (my $first = 0; $first < $count; $first += 100_000) {
        my $csv = write_file("$run->{scratch}/files.csv", join '', "key,value\n",
            map { path_of($_) . ",x\n" } grep { $_ < $count } $first .. $first + 99_999);
        output_of($run, "$run->{programs}/bin/cairn", '--endpoints', $cairn->{endpoint}, 'import', $csv);
    }
}

sub resident_mib {
    my ($pid, $kind) = @_;
    return sum0(read_bytes("/proc/$pid/status") =~ /^Rss$kind:\s+(\d+)/m) / 1024;
}

# Returns the ms from the kill to the end of a read, and to the end of a write after it.
sub time_recovery {
    my ($mount) = @_;
    my ($worker, $path) = ($mount->worker, $mount->path(path_of(0)));
    my $began = time;
    kill 'KILL', $worker;
    until (read_bytes($path) eq 'x') {
        die "the mount has not recovered:\n", $mount->log_text if time > $began + 60;
        sleep 0.001;
    }
    my $read = time;
    write_bytes($path, 'x') eq '1' or die "cannot write $path: $!\n";
    my @ms = map { 1000 * ($_ - $began) } $read, time;
    $mount->await_successor($worker);
    return \@ms;
}

sub recovery_row {
    my ($cairn, $count) = @_;
    my $mount = Cairn::Crashes->new(source => $cairn->{endpoint});
    for my $n (0 .. $count - 1) {
        my $path = $mount->path(path_of($n));
        Cairn::Mount::names($path =~ s{/\w+$}{}r) if $n % $FILES_PER_DIRECTORY == 0;
        stat $path or die "cannot stat $path: $!\n";
    }
    my @memory = map { resident_mib($mount->worker, $_) } qw(Shmem Anon);
    my @times  = map { time_recovery($mount) } 1 .. $KILLS;
    $mount->unmount;
    progress("recovered with $count files");
    return [map { number($_) } $count, @memory, median(map { $_->[0] } @times), median(map { $_->[1] } @times)];
}

sub recovery {
    my ($run) = @_;
    my @counts = (1000, $run->{smoke} ? 5000 : 1_000_000);
    my $cairn  = balanced_cairn($run);
    store_files($run, $cairn, $counts[-1]);
    return paragraph('A program calls `stat` on every file, and then the worker is killed.',
        "The times count from the kill. Medians of $KILLS kills.")
        . table(0, ['Known files', 'Ledger, MiB', "Worker's other memory, MiB", 'First read, ms', 'First write, ms'],
            map { recovery_row($cairn, $_) } @counts);
}

sub measure {
    my ($run) = @_;
    return join '', map { $_->{measure}->($run) }
        chosen($run, { name => 'speed', measure => \&speed }, { name => 'recovery', measure => \&recovery });
}

1;
