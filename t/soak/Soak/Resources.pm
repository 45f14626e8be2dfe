package Soak::Resources;

# Samples the memory, descriptors and disk use of the site, and judges whether they level off.
#
# A series has levelled off if the median of its last quarter exceeds the maximum of its second
# quarter by at most a tenth and a small slack. The first quarter is left out, because logs, history
# and backups fill up then. Every sample must also stay below a ceiling, however short the run.
use strict;
use warnings;
use List::Util qw(max sum0);
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes);
use Cairn::Upgrade qw(counters_of);

use constant SECONDS_TO_LEVEL => 720;

# In MiB, or as a count. A node returns freed memory only every 15 seconds, so its resident size is
# that of a recent peak. Its `memory` is therefore what it has allocated.
my %SLACK   = (memory => 6,   resident => 48,  descriptors => 12,  disk => 16,  log => 64);
my %CEILING = (memory => 400, resident => 400, descriptors => 500, disk => 1200, log => 400);

sub new { return bless { site => $_[1], series => {} }, $_[0] }

# The clean pages of a mapped store are left out, because the kernel can drop them.
sub memory_of { return sum0(read_bytes("/proc/$_[0]/status") =~ /^(?:RssAnon|VmSwap):\s*(\d+)/mg) / 1024 }
sub disk_of   { return ((run_command([ 'du', '-sk', @_ ]))[1] =~ /^(\d+)/)[0] / 1024 }

# PostgreSQL keeps the files of its own tables open once it has read them. After a restart its
# buffers are empty, so a backend has about 30 more of those.
sub descriptors_of {
    my ($pid) = @_;
    return scalar grep { (readlink($_) // '') !~ m{/data/(?:base/\d+|global)/\d} } glob "/proc/$pid/fd/*";
}

sub sample {
    my ($self) = @_;
    my $site = $self->{site};
    my %pids = (
        (map { ("n$_" => [ $site->live->pid($_) ]) } $site->live->nodes),
        (map { ("mount-$_" => [ $site->mount($_)->pid ]) } @Soak::Site::HOSTS),
        (map { ("postgres-$_" => [ $site->backends($_) ]) } 0, 1),
        (map { ($_ => [ $site->processes->pid($_) ]) } qw(backup follower)),
        standby => [ $site->standby->pid(1) ],
    );
    my %counters = map { $_ => counters_of($site->live, $_) } $site->live->nodes;
    for my $name (sort keys %pids) {
        my ($n) = $name =~ /^n(\d)$/;
        my @snapshots = $n ? $counters{$n}{read_snapshot_bytes} / 2**20 : ();
        $self->add(memory => $name, read_bytes($site->heap_file($n)) / 2**20, @snapshots) if $n;
        $self->add($n ? 'resident' : 'memory', $name, max(0, map { memory_of($_) } @{ $pids{$name} }), @snapshots);
        $self->add(descriptors => $name, max 0, map { descriptors_of($_) } @{ $pids{$name} });
    }
    $self->sample_disks(values %counters);
}

# The archive's copies are left out, because a tenth of them would hide growth. Moves shift data
# between the nodes, and leave free pages until a compaction. So only the sum of what their stores
# use can level off.
sub sample_disks {
    my ($self, @counters) = @_;
    my $site    = $self->{site};
    my $archive = $site->memory->archive_mib;
    my $copies  = grep { ((-s $_) // 0) / 2**20 > 0.99 * $archive } glob $site->backup . '/*.values';
    my $stores  = sum0 map { $_->{store_used_bytes} / 2**20 } @counters;
    my $others  = sum0 map { disk_of(qw(--exclude=log --exclude=store), $site->live->folder($_)) } $site->live->nodes;
    $self->add(disk => nodes   => $stores + $others - 3 * $archive);
    $self->add(disk => backup  => disk_of($site->backup) - $copies * $archive);
    $self->add(disk => standby => disk_of('--exclude=log', $site->standby->folder(1)) - $archive);
    # A node's log grows by whole segments of 32 MiB.
    $self->add(log => "n$_", disk_of($site->live->folder($_) . '/log')) for $site->live->nodes;
    $self->add(log => 'standby', disk_of($site->standby->folder(1) . '/log'));
}

sub add {
    my ($self, $resource, $name, @values) = @_;
    push @{ $self->{series}{$resource}{$name} }, [ time, @values ];
    open my $file, '>>', $self->{site}->run . '/logs/resources' or die "resources: $!";
    printf $file "%.0f %s %s %s\n", time, $resource, $name, join ' ', map { sprintf '%.1f', $_ } @values;
}

# Takes samples as [time, value]. Returns the two figures that are compared, or nothing if the
# series is too short.
sub figures_of {
    my (@samples) = @_;
    my ($begin, $seconds) = ($samples[0][0], $samples[-1][0] - $samples[0][0]);
    my $quarter = sub { map { $_->[1] } grep { int(3.999 * ($_->[0] - $begin) / $seconds) == $_[0] } @samples };
    return if $seconds < SECONDS_TO_LEVEL;
    my @last = sort { $a <=> $b } $quarter->(3);
    return (max(0, $quarter->(1)), $last[ $#last / 2 ]);
}

# Returns what is wrong with a series, or nothing.
sub complaint_of {
    my ($resource, @samples) = @_;
    my $most = max map { $_->[1] } @samples;
    return sprintf 'has reached %.0f', $most if $most > $CEILING{$resource};
    my ($early, $late) = figures_of(@samples) or return;
    return $late > 1.1 * $early + $SLACK{$resource} ? sprintf 'has grown from %.0f to %.0f', $early, $late : ();
}

sub complaints {
    my ($self) = @_;
    my @complaints;
    for my $resource (sort keys %{ $self->{series} }) {
        my $series = $self->{series}{$resource};
        for my $name (sort keys %$series) {
            # Until the backup's first full merge, it has the archive in layers and in their merged copy.
            local $CEILING{disk} = $CEILING{disk} + ($name eq 'backup' ? 2 * $self->{site}->memory->archive_mib : 0);
            push @complaints, map {"$resource of $name $_"} complaint_of($resource, @{ $series->{$name} });
        }
    }
    return @complaints;
}

# Returns a line for each resource, with the compared figures or else the last sample.
sub summary {
    my ($self) = @_;
    return map {
        my $series = $self->{series}{$_};
        "$_: " . join ', ', map {
            my @figures = figures_of(@{ $series->{$_} });
            "$_ " . join ' to ', map { sprintf '%.0f', $_ } @figures ? @figures : $series->{$_}[-1][1];
        } sort keys %$series;
    } sort keys %{ $self->{series} };
}

1;
