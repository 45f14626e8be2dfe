# The TPC-B part of bench/figures: pgbench's built-in script at scale 1, with eight clients and no
# retries. One PostgreSQL server has a database for each of two clusters, and one with native tables.
package Figures::Tpcb;
use strict;
use warnings;
use utf8;
use Bench::Process qw(free_port);
use Bench::Systems qw(start_cairn);
use Cairn::Cluster qw(wait_until);
use Figures::Common qw(in_turn median output_of progress);
use Figures::Results qw(number paragraph table);
use Figures::Sql;

my @CLUSTERS = (
    { name => 'Cairn, 128 partitions', database => 'many', partitions => 128 },
    { name => 'Cairn, 1 partition',    database => 'one',  partitions => 1 },
);
my $NATIVE   = { name => 'Native tables', database => 'postgres' };
my $WORKLOAD = 'TPC-B, scale 1, 8 clients';

sub create_cluster {
    my ($run, $kind) = @_;
    my $endpoints =
        start_cairn($run, $kind->{database}, partitions => $kind->{partitions})->{endpoint};
    wait_until('the primaries to reach their preferred nodes',
        sub { Cairn::Cluster::is_settled($endpoints) }, 60);
    Figures::Sql::psql($run, <<"END");
CREATE DATABASE $kind->{database};
\\connect $kind->{database}
CREATE EXTENSION cairn_fdw;
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints');
\\i pgext/tpcb.sql
END
    return;
}

sub measure {
    my ($run) = @_;
    progress('starting two clusters and PostgreSQL');
    local %ENV = ((map { $_ => $ENV{$_} } grep { !/^PG(?!_)/ } keys %ENV), LC_ALL => 'C.UTF-8',
        PGHOST => "$run->{scratch}/pg", PGPORT => free_port(), PGUSER => 'postgres');
    my $destroy = Figures::Sql::start_postgres($run, $ENV{PGPORT});
    create_cluster($run, $_) for @CLUSTERS;
    output_of($run, qw(pgbench -i -q), $NATIVE->{database});
    my $rounds = in_turn($run, [ { name => $WORKLOAD } ], [ @CLUSTERS, $NATIVE ], sub {
        my (undef, $kind) = @_;
        my $output = output_of($run, qw(pgbench -n -M prepared -c 8),
            $run->{smoke} ? ('-t', 10) : ('-T', 3), $kind->{database});
        $output =~ /failed transactions: 0 / or die "TPC-B had failures:\n$output";
        return Figures::Sql::rate_of($output);
    })->{$WORKLOAD};
    for my $kind (@CLUSTERS) {
        Figures::Sql::psql($run, "\\connect $kind->{database}\nTABLE balanced") =~ /^t$/
            or die "$kind->{name}: the balances of TPC-B differ\n";
    }
    $destroy->();

    my %rate = map { $_ => median(@{ $rounds->{$_} }) } keys %$rounds;
    return paragraph("$WORKLOAD. Cairn keeps three copies of each row, and native tables one.",
        "Medians of $run->{rounds} rounds.")
        . table(1, [ 'Tables', 'Transactions/s', 'Speed ÷ native' ],
        map { [ $_, number($rate{$_}), number($rate{$_} / $rate{ $NATIVE->{name} }) ] }
        map { $_->{name} } @CLUSTERS, $NATIVE);
}

1;
