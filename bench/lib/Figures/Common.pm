# Helpers for the parts of bench/figures: progress lines, commands, rounds and medians.
#
# A part receives a hash, $run, with these members: `programs` (the build that is measured),
# `previous` (that of the previous release), `build` (where the load generators are), `scratch` (an
# empty directory), `rounds`, `smoke`, and the options `rows` and `no_gather`.
package Figures::Common;
use strict;
use warnings;
use Exporter 'import';
use JSON::PP qw(decode_json);
use Time::HiRes qw(time);
use Bench::Process qw(run_text);
use Bench::Systems qw(start_cairn);
use Cairn::Cluster qw(wait_until);
use Figures::Results qw(median);

our @EXPORT_OK = qw(progress first_match output_of write_file median in_turn balanced_cairn
    previous_cairn chosen layouts leaders gather wait_flushed);

my $began = time;

sub progress {
    my $seconds = time - $began;
    printf "[%2d:%02d] %s\n", $seconds / 60, $seconds % 60, "@_";
}

# Returns what the pattern captures in the output of a shell command, or undef.
sub first_match {
    my ($command, $pattern) = @_;
    return `$command` =~ $pattern ? $1 : undef;
}

# Runs a command and returns its output. Dies if it fails. Notices its end within 2 ms.
sub output_of {
    my ($run, @command) = @_;
    my ($status, $output, $errors) =
        run_text(\@command, scratch => $run->{scratch}, timeout => 90, interval => 0.002);
    die "this command failed: @command\n$errors" if $status != 0;
    return $output;
}

sub write_file {
    my ($path, $bytes) = @_;
    open my $file, '>:raw', $path or die "cannot create $path: $!\n";
    print $file $bytes;
    close $file or die "cannot write $path: $!\n";
    return $path;
}

# Returns those of a part's rows that the option --row selects.
sub chosen {
    my ($run, @rows) = @_;
    my $texts  = $run->{row_texts} // return @rows;
    my @chosen = grep { my $name = $_->{name}; grep { index($name, $_) >= 0 } @$texts } @rows;
    return @chosen if @chosen;
    die "--row matches none of these rows:\n", map {"  $_->{name}\n"} @rows;
}

# Calls $measure->(workload, system, round) for every workload and system, round after round, so
# that a change in the machine's speed affects all systems alike. $measure returns a result and a
# summary for the progress line. Returns { workload name => { system name => [results] } }.
sub in_turn {
    my ($run, $workloads, $systems, $measure) = @_;
    my %results;
    for my $round (1 .. $run->{rounds}) {
        for my $workload (@$workloads) {
            for my $system (@$systems) {
                my ($result, $summary) = $measure->($workload, $system, $round);
                push @{ $results{ $workload->{name} }{ $system->{name} } }, $result;
                progress(sprintf 'round %d of %d  %-36s %-20s %s',
                    $round, $run->{rounds}, $workload->{name}, $system->{name}, $summary);
            }
        }
    }
    return \%results;
}

# Starts three nodes and waits until the primaries are spread evenly over them. The other arguments
# are those of start_cairn.
sub balanced_cairn {
    my ($run, $name, %with) = @_;
    my $cairn = start_cairn($run, $name // 'Cairn', %with);
    my $is_balanced = sub { Cairn::Cluster::is_settled($cairn->{endpoint}) };
    wait_until('the primaries to reach their preferred nodes', $is_balanced, 60);
    return $cairn;
}

# The same with the previous release, whose own client also generates the load.
sub previous_cairn {
    my ($run) = @_;
    return balanced_cairn({ %$run, programs => $run->{previous} }, 'Previous');
}

# Returns the two ways to place a cluster's primaries.
sub layouts {
    my ($run) = @_;
    return ({ name => 'Cairn' }, $run->{no_gather} ? () : { name => 'Cairn, gathered', is_gathered => 1 });
}

# Returns the names of the nodes that lead partitions, beginning with the one that leads the most.
sub leaders {
    my ($run, $endpoints) = @_;
    my $list = decode_json(
        output_of($run, "$run->{programs}/bin/cairn", '--endpoints', $endpoints, qw(partition list -o json)));
    my %led;
    $led{ $_->{primary} }++ for grep { $_->{group} && $_->{primary} } @$list;
    my @names = sort { $led{$b} <=> $led{$a} || $a cmp $b } keys %led;
    return @names;
}

sub gather {
    my ($run, $endpoints) = @_;
    output_of($run, "$run->{programs}/bin/cairn", '--endpoints', $endpoints, qw(topology gather));
    wait_until('one node to lead all partitions', sub { leaders($run, $endpoints) == 1 });
}

# Waits until the nodes of a Cairn::Cluster have written all changes to their stores.
sub wait_flushed {
    my ($cluster) = @_;
    for my $n ($cluster->nodes) {
        wait_until("n$n to flush", sub { $cluster->node_status($n) =~ /"store_overlay_bytes": ?0\b/ });
    }
}

1;
