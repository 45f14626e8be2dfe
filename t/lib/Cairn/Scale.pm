package Cairn::Scale;

# Workloads for mounts that are distant or many, or whose cluster has lost partitions. The tests run
# them small and count, and bench/lib/Figures/Site.pm runs them at full size.
use strict;
use warnings;
use Exporter 'import';
use Cairn::Json qw(decode_json);
use List::Util qw(sum0);
use POSIX ();
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin scaled);
use Cairn::Mount qw(read_bytes write_bytes);

our @EXPORT_OK = qw(counter in_parallel make_tree make_homes recalls_per_file lose_two_nodes
    reachable_files);

# The sum of these counters of `cairn status NODE` over the running nodes.
sub counter {
    my ($cluster, @names) = @_;
    return sum0 map {
        my %status = $cluster->node_status($_) =~ /"(\w+)":\s*(\d+)/g;
        map { $status{$_} // die "a node reports no $_\n" } @names;
    } grep { $cluster->is_running($_) } $cluster->nodes;
}

# Calls the function for each item in a process of its own. Returns the items for which it is true.
sub in_parallel {
    my ($function, @items) = @_;
    my @pids = map {
        my $pid = fork // die "fork: $!";
        if ($pid == 0) {
            my $is_true = eval { $function->($_) };
            print STDERR $@;
            POSIX::_exit($is_true ? 0 : 1);
        }
        $pid;
    } @items;
    return @items[ grep { waitpid($pids[$_], 0) && $? == 0 } 0 .. $#items ];
}

# Makes the directories TOP/d1, TOP/d2 and so on, with files that contain their own paths. Returns
# those paths.
sub make_tree {
    my ($mount, $top, $directories, $files_each) = @_;
    my @directories = map {"$top/d$_"} 1 .. $directories;
    my @files       = map { my $in = $_; map {"$in/f$_"} 1 .. $files_each } @directories;
    mkdir $mount->path($_) or die "mkdir $_: $!" for $top, @directories;
    write_bytes($mount->path($_), $_) eq '1' or die "$_: $!" for @files;
    return @files;
}

# Gives each mount a directory in home/, which it has read from. Returns their paths.
sub make_homes {
    my (@mounts) = @_;
    make_tree($mounts[0], 'home', scalar @mounts, 1);
    my @homes = map { $mounts[$_]->path('home/d' . ($_ + 1)) } 0 .. $#mounts;
    read_bytes("$_/f1") =~ /^home/ or die "$_/f1: $!" for @homes;
    return @homes;
}

# Creates a file a second in each directory. Returns the number of recalls per file.
sub recalls_per_file {
    my ($cluster, $seconds, @homes) = @_;
    my ($before, $began) = (counter($cluster, 'holders_asked'), time);
    my @written = in_parallel(sub {
        my ($at) = @_;
        sleep $at / @homes;
        for (1 .. $seconds) {
            write_bytes("$homes[$at]/$began-$_", 'x') eq '1' or die "$homes[$at]: $!\n";
            sleep 1.05;    # a mount updates a directory's time at most once a second
        }
        return 1;
    }, 0 .. $#homes);
    @written == @homes or die "a mount could not create a file\n";
    return (counter($cluster, 'holders_asked') - $before) / ($seconds * @homes);
}

# Kills two nodes that share partitions, but no majority of the control group: those that share the
# fewest, or with $is_worst the most. Returns the number of lost partitions, and the two nodes.
sub lose_two_nodes {
    my ($cluster, $is_worst) = @_;
    my (%shared, %is_vital);
    for my $partition (@{ decode_json(($cluster->cairn(qw(partition list -o json)))[1]) }) {
        my @nodes = sort map { $_->{node} =~ s/^n//r } @{ $partition->{replicas} };
        for my $pair (@nodes == 3 ? map {"@nodes[@$_]"} [0, 1], [0, 2], [1, 2] : ()) {
            $partition->{group} ? $shared{$pair}++ : $is_vital{$pair}++;
        }
    }
    my @pairs = sort { $shared{$a} <=> $shared{$b} || $a cmp $b } grep { !$is_vital{$_} } keys %shared;
    my $pair  = $pairs[ $is_worst ? -1 : 0 ];
    $cluster->kill9($_) for split ' ', $pair;
    return ($shared{$pair}, split ' ', $pair);
}

# Returns the files whose keys, and the markers of whose directories, `cairn get` can read.
sub reachable_files {
    my ($cluster, @files) = @_;
    my %keys_of = map {
        my @parts = split m{/};
        ($_ => [$_, map { join('/', @parts[ 0 .. $_ ]) . '/' } 0 .. $#parts - 1]);
    } @files;
    my %keys  = map { $_ => 1 } map {@$_} values %keys_of;
    my %is_up = map { $_ => 1 } in_parallel(sub {
        open STDOUT, '>', '/dev/null' and open STDERR, '>&', \*STDOUT or return 0;
        exec bin('cairn'), '--endpoints', $cluster->endpoints, '--timeout', scaled(3) . 's', 'get', @_;
    }, keys %keys);
    return grep { !grep { !$is_up{$_} } @{ $keys_of{$_} } } @files;
}

1;
