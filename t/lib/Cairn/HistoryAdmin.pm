package Cairn::HistoryAdmin;

# Shorthands for the tests of history rules and named snapshots. Each takes a Cairn::Cluster first.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use Cairn::Json qw(decode_json);
use POSIX qw(strftime);
use Cairn::Cluster qw(bin run_command wait_until);

our @EXPORT_OK = qw(must fails json_of counter total coordinator drive iso_date);

# Runs the command line, croaks if it fails, and returns its output.
sub must {
    my ($cluster, @words) = @_;
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '30s', @words);
    $exit eq '0' or croak "cairn @words: exit $exit: $err";
    return $out;
}

# Runs the command line, and returns its error message, or '' if it succeeded.
sub fails {
    my ($cluster, @words) = @_;
    my ($exit, undef, $err) = $cluster->cairn(@words);
    return $exit eq '0' ? '' : $err;
}

sub json_of { my ($cluster, @words) = @_; return decode_json(must($cluster, '-o', 'json', @words)) }

sub counter {
    my ($cluster, $n, $name) = @_;
    my $status = decode_json($cluster->node_status($n));
    return ($status->{nodes} ? $status->{nodes}[0] : $status)->{counters}{$name} // croak "no counter $name";
}

# The sum of a counter over the nodes that run.
sub total {
    my ($cluster, $name) = @_;
    my $sum = 0;
    $sum += counter($cluster, $_, $name) for grep { $cluster->pid($_) } $cluster->nodes;
    return $sum;
}

# The node that has the primary of the control group.
sub coordinator {
    my ($cluster) = @_;
    return wait_until('a coordinator', sub {
        my ($control) = grep { !$_->{group} } @{ json_of($cluster, 'partition', 'list') };
        return ($control->{primary} // '') =~ /^n(\d+)$/ && $cluster->pid($1) ? $1 : 0;
    });
}

# Runs t/lib/named_snapshots.c and returns its numbers as a hash.
sub drive {
    my ($cluster, @words) = @_;
    my ($exit, $out, $err) = run_command([ bin('../t/named_snapshots'), $cluster->endpoints, @words ], timeout => 300);
    $exit eq '0' or croak "named_snapshots @words: exit $exit: $err";
    print STDERR $err;
    return { $out =~ /(\w+)=(\d+)/g };
}

sub iso_date {
    my ($seconds) = @_;
    return strftime('%Y-%m-%dT%H:%M:%S', gmtime $seconds) . sprintf '.%06dZ', ($seconds - int $seconds) * 1e6;
}

1;
