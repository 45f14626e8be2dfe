package Soak::Memory;

# Gives each live node a control group with less memory than data, and judges that the nodes read
# from their disks. The data is the archive (programs/archive.py), of which a node has about half or
# more. The short form cannot afford that much, so it evicts the nodes' caches before each round.
use strict;
use warnings;
use List::Util qw(sum0);
use Cairn::Cgroup;
use Cairn::Cluster qw(data_root);
use Cairn::Upgrade qw(counters_of);
use Soak::Disks qw(must_run);

my %LONG  = (limit_mib => 256, archive_mib => 640, images => '/var/tmp');
my %SHORT = (limit_mib => 1024, archive_mib => 4, images => data_root());

sub new {
    my ($class, $is_long) = @_;
    my $lack
        = !Cairn::Cgroup::is_available()   ? 'control groups'
        : !Soak::Disks::has_loop_devices() ? 'loop devices'
        : $is_long && must_run(qw(stat -fc %T), $LONG{images}) eq 'tmpfs' ? "a disk at $LONG{images}"
        :                                    undef;
    die "a long soak must limit the nodes' memory, but this machine lacks $lack\n" if $lack && $is_long;
    return bless { $is_long ? %LONG : %SHORT, lack => $lack, groups => {}, rounds => [] }, $class;
}

sub lack        { return $_[0]{lack} }
sub archive_mib { return $_[0]{archive_mib} }

# Gives a node its disk and its group, before its first start.
sub confine {
    my ($self, $cluster, $n, $disks) = @_;
    $self->{cluster} = $cluster;
    return $disks->add_tmpfs($cluster->folder($n)) if $self->lack;
    $disks->add_ext4($cluster->folder($n), $self->{images});
    $self->{groups}{$n} = Cairn::Cgroup->new(bytes => $self->{limit_mib} << 20);
    $cluster->launcher($n, $self->{groups}{$n}->launcher);
}

# A node is paused meanwhile, because the kernel would go on for as long as it reads pages back.
sub evict {
    my ($self, @nodes) = @_;
    for my $n (grep { $self->{groups}{$_} } @nodes) {
        $self->{cluster}->pause($n);
        $self->{groups}{$n}->drop_cache;
        $self->{cluster}->resume($n);
    }
}

sub nodes_that_fit {
    my ($self) = @_;
    return grep { counters_of($self->{cluster}, $_)->{store_used_bytes} <= $self->{limit_mib} << 20 }
        $self->{cluster}->nodes;
}

# Counts the cold reads since the last call. A node's counter restarts with its process.
sub sample {
    my ($self) = @_;
    my ($cluster, $before) = @$self{qw(cluster fetches)};
    my %now = map { $cluster->pid($_) => counters_of($cluster, $_)->{store_fetches} } $cluster->nodes;
    push @{ $self->{rounds} }, sum0 map { $now{$_} - ($before->{$_} // 0) } keys %now if $before;
    $self->{fetches} = \%now;
}

# Returns a summary, or dies unless most rounds had cold reads.
sub judge {
    my @rounds  = @{ $_[0]{rounds} };
    my $cold    = grep {$_} @rounds;
    my $summary = sprintf '%d cold reads, in %d of %d rounds', sum0(@rounds), $cold, scalar @rounds;
    return $cold > @rounds / 2 ? $summary : die "cold\tthe nodes had only $summary\n";
}

# The nodes must have ended.
sub destroy { $_[0]{groups} = {} }

1;
