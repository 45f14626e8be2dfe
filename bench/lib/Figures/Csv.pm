# The CSV part of bench/figures. One private PostgreSQL server reads the same file of 500 MB through
# cairn_fdw from three nodes, and through file_fdw from the page cache.
package Figures::Csv;
use strict;
use warnings;
use utf8;
use Digest::MD5 qw(md5_hex);
use Bench::Process qw(free_port);
use Figures::Common qw(balanced_cairn in_turn median output_of progress);
use Figures::Results qw(number paragraph table);
use Figures::Sql;

my @KINDS = ({ name => 'Cairn', table => 'in_cairn' }, { name => 'file_fdw', table => 'on_disk' });
my $COLUMNS = 'id bigint, at timestamptz, host text, status int, price numeric, note text';
my @QUERIES = (
    { name => 'all columns', select => 'sum(id), max(at), count(host), sum(status), sum(price), count(note)' },
    { name => 'one column',  select => 'sum(status)' },
);

# Writes copies of a block of 10,000 records. Returns the number of records.
sub write_csv {
    my ($path, $bytes) = @_;
    my $records = 10_000;
    my $block   = join '', map {
        sprintf qq{%d,2026-01-%02d 12:%02d:%02d+00,web%d,%d,%d.%02d,"%s, %s"\n},
            1_000_000 + $_, 1 + $_ % 28, $_ / 60 % 60, $_ % 60, $_ % 9, $_ % 50 ? 200 : 500,
            $_ % 1000, $_ % 100, md5_hex($_), 'the ""usual"" order'
    } 1 .. $records;
    my $copies = 1 + int($bytes / length $block);
    open my $file, '>:raw', $path or die "cannot create $path: $!\n";
    print $file $block for 1 .. $copies;
    close $file or die "cannot write $path: $!\n";
    return $copies * $records;
}

# Runs the query in a new backend. Returns its result, its time and the backend's CPU time in
# seconds, and the backend's peak resident memory in MiB.
sub measure_query {
    my ($run, $query) = @_;
    my $output = Figures::Sql::psql($run, <<END);
\\timing on
$query;
\\timing off
SELECT pg_read_file('/proc/self/schedstat'), pg_read_file('/proc/self/status');
END
    my ($result, $ms, $cpu_ns, $peak_kb) = $output =~ /\A(.*?)\nTime: ([\d.]+) ms.*?\n(\d+) .*VmHWM:\s*(\d+)/s
        or die "unexpected output of psql:\n$output";
    return { result => $result, seconds => $ms / 1000, cpu => $cpu_ns / 1e9, peak => $peak_kb / 1024 };
}

sub measure {
    my ($run) = @_;
    local $run->{rounds} = $run->{smoke} ? 1 : 2;    # each reads the file four times
    my $path = "$run->{scratch}/file.csv";
    my $rows = write_csv($path, $run->{smoke} ? 20e6 : 500e6);
    my $megabytes = (-s $path) / 1e6;

    progress('starting Cairn and PostgreSQL, storing ' . number($megabytes) . ' MB');
    my $cairn = balanced_cairn($run);
    output_of($run, 'sh', '-c', 'file=$1; shift; exec "$@" <"$file"', 'sh', $path,
        @{ $cairn->{cairn} }, 'put', 'csv/file.csv');
    local %ENV = ((map { $_ => $ENV{$_} } grep { !/^PG(?!_)/ } keys %ENV), LC_ALL => 'C.UTF-8',
        PGHOST => "$run->{scratch}/pg", PGPORT => free_port(), PGUSER => 'postgres');
    my $destroy = Figures::Sql::start_postgres($run, $ENV{PGPORT});
    Figures::Sql::psql($run, <<END);
CREATE EXTENSION cairn_fdw;
CREATE EXTENSION file_fdw;
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$cairn->{endpoint}');
CREATE SERVER disk FOREIGN DATA WRAPPER file_fdw;
CREATE FOREIGN TABLE in_cairn ($COLUMNS) SERVER cairn OPTIONS (prefix 'csv/', format 'csv');
CREATE FOREIGN TABLE on_disk ($COLUMNS) SERVER disk OPTIONS (filename '$path', format 'csv');
ALTER DATABASE postgres SET jit = off;
END
    my %expected;
    my $results = in_turn($run, \@QUERIES, \@KINDS, sub {
        my ($query, $kind) = @_;
        my $found = measure_query($run, "SELECT $query->{select} FROM $kind->{table}");
        $found->{result} eq ($expected{ $query->{name} } //= $found->{result})
            or die "$query->{name}: $kind->{name} returned $found->{result}\n";
        return ($found, sprintf '%.2f s, %.2f s of CPU, %.0f MiB', @$found{qw(seconds cpu peak)});
    });
    $destroy->();

    return paragraph('A file of', number($megabytes), 'MB with', number($rows), 'records of six fields.',
        "Medians of $run->{rounds} rounds. Memory is the peak resident size of the backend.")
        . table(1, ['Query', (map {"$_->{name}, MB/s"} @KINDS), "Cairn's speed ÷ file_fdw's",
            map {"$_->{name}, MiB"} @KINDS], map {
            my @rounds = @{ $results->{ $_->{name} } }{ map { $_->{name} } @KINDS };
            my @speeds = map { $megabytes / median(map { $_->{seconds} } @$_) } @rounds;
            my @peaks  = map { median(map { $_->{peak} } @$_) } @rounds;
            [$_->{name}, map { number($_) } @speeds, $speeds[0] / $speeds[1], @peaks];
        } @QUERIES);
}

1;
