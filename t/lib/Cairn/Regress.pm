package Cairn::Regress;

# Runs the pg_regress suite of the foreign data wrapper (sql/regress) in a private PostgreSQL, against
# an empty standalone node.
use strict;
use warnings;
use Exporter 'import';
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw(regress);

# Takes the node's `program`, if it is not this build's. Returns the exit code, standard output and
# standard error.
sub regress {
    my (%options) = @_;
    my $cluster = Cairn::Cluster->new(standalone => 1, start => 0);
    $cluster->program(1, $options{program}) if $options{program};
    $cluster->start(1);
    $cluster->wait_ready;
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    my $build = $ENV{BUILD} // 'build';
    return run_command([ 't/lib/pg-regress', tempdir(CLEANUP => 1), "$build/pgext" ], timeout => 300);
}

1;
