package Cairn::Origin;

# Gives a test's cluster a past, so that ordinary tests show whether it works as a new one does.
# Cairn::Cluster calls this for a test's first cluster, if CAIRN_TEST_ORIGIN is set:
#
#   recovered   `cairnd recover` has formed it from some nodes of a larger cluster, and partitions
#               were lost entirely
#   restored    a backup of another cluster was restored into it
#   promoted    it was the standby of another cluster
#
# The keys of that past are deleted afterwards, because the tests expect an empty cluster.
use strict;
use warnings;
use Carp;
use File::Path qw(remove_tree);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Standby;

my @patient = qw(--timeout 60s);

sub fill {
    my ($cluster) = @_;
    must($cluster, @patient, 'mput', { input => join '', map {"origin/$_\tvalue\n"} 1 .. 300 });
    return;
}

sub start_all {
    my ($cluster) = @_;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    return;
}

# Returns a directory with the backup of another cluster.
sub backup_for {
    my ($cluster) = @_;
    my $source    = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my $directory = $cluster->folder . '/origin';
    fill($source);
    must($source, @patient, 'backup', $directory);
    $source->destroy;
    return $directory;
}

sub restored {
    my ($cluster) = @_;
    start_all($cluster);
    must($cluster, @patient, 'restore', backup_for($cluster));
    return;
}

sub promoted {
    my ($cluster) = @_;
    my $directory = backup_for($cluster);
    start_all($cluster);
    my $follower = Cairn::Standby->start($cluster, @patient, 'restore', $directory, '--follow');
    wait_until('the first layer', sub { defined $follower->result || $follower->output =~ /^applied/m }, 120);
    $follower->stop('TERM') eq '0' or croak $follower->output;
    must($cluster, @patient, 'restore', $directory, '--promote');
    return;
}

# Returns whether a partition has lost all its replicas.
sub lose_and_recover {
    my ($cluster) = @_;
    my @survivors = $cluster->nodes;
    my $replicas  = @survivors < 3 ? @survivors : 3;
    {
        local $cluster->{count} = @survivors + 2 * $replicas;
        local $cluster->{ports} = [ @{ $cluster->{ports} }, free_ports(2 * $replicas) ];
        $cluster->{how} = [ '--bootstrap', $cluster->bootstrap, '--replicas', $replicas ];
        start_all($cluster);
        fill($cluster);
        $cluster->kill9($_) for reverse $cluster->nodes;
    }
    my ($exit, $out, $err) =
        run_command([ bin('cairnd'), 'recover', '--accept-loss', map { $cluster->folder($_) } @survivors ]);
    croak "the recovery failed: $exit $out$err" if $exit ne '0';
    return scalar $out =~ /keys are LOST/;
}

# The placement differs from cluster to cluster, and now and then every partition has a survivor.
sub recovered {
    my ($cluster) = @_;
    for (my $attempt = 1; !lose_and_recover($cluster); $attempt++) {
        croak "no partition was lost in $attempt clusters" if $attempt == 5;
        remove_tree(grep {-d} glob $cluster->folder . '/n[0-9]*');
    }
    start_all($cluster);
    $cluster->wait_healthy(180);
    return;
}

sub start {
    my ($cluster, $origin) = @_;
    my %starts = (recovered => \&recovered, restored => \&restored, promoted => \&promoted);
    ($starts{$origin} // croak "CAIRN_TEST_ORIGIN: unknown origin $origin")->($cluster);
    must($cluster, @patient, qw(del --prefix origin/));
    return;
}

1;
