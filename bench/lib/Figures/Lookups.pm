# The part of bench/figures that times short reads of one client: a range of integer keys, and four
# statements that use indexes. postgres_fdw reads native tables with the same indexes. LOOKUP_ROWS
# sets the size of the indexed table, and LOOKUP_PARTITIONS the cluster's partitions.
package Figures::Lookups;
use strict;
use warnings;
use utf8;
use List::Util qw(min);
use Bench::Process qw(free_port);
use Figures::Common qw(balanced_cairn in_turn median output_of progress write_file);
use Figures::Results qw(number paragraph table);
use Figures::Sql;

my @KINDS = ({ name => 'Cairn', suffix => 'cairn' }, { name => 'postgres_fdw', suffix => 'remote' });
my @INDEXES = ('email', 'id', 'status, id');

# postgres_fdw does not send SKIP LOCKED, which makes no difference for one client.
my @STATEMENTS = (
    { name => 'range of 1,000 keys', mode => 'simple',
        sql => 'SELECT sum(v) FROM items_KIND WHERE id BETWEEN 1001 AND 2000' },
    { name => 'indexed lookup', sql => "SELECT * FROM jobs_KIND WHERE email = 'user' || :id::int" },
    { name => 'the newest 20',  sql => 'SELECT * FROM jobs_KIND ORDER BY id DESC LIMIT 20' },
    { name => 'a page by key', sql => 'SELECT * FROM jobs_KIND WHERE id > :id ORDER BY id LIMIT 20' },
    { name => "a queue's claim", sql => "SELECT * FROM jobs_KIND WHERE status = 'open' "
        . 'ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED' },
);

# One job in ten is open. Each INSERT is its own transaction, within the size limit.
sub create_jobs {
    my ($run, $rows) = @_;
    my $columns = 'email text, status text, pad text';
    my $insert  = sub {
        return "INSERT INTO $_[0] SELECT i, 'user' || i, CASE i % 10 WHEN 0 THEN 'open' ELSE 'done' "
            . "END, md5(i::text) FROM generate_series($_[1], $_[2]) i;\n";
    };
    Figures::Sql::psql($run, <<"END");
CREATE FOREIGN TABLE jobs_cairn (id int OPTIONS (key '1'), $columns)
    SERVER cairn OPTIONS (prefix 'jobs/', format 'json');
CREATE FOREIGN TABLE jobs_remote (id int, $columns) SERVER remote OPTIONS (table_name 'jobs');
\\connect remote
CREATE TABLE jobs (id int, $columns);
@{[ $insert->('jobs', 1, $rows), map {"CREATE INDEX ON jobs ($_);"} @INDEXES ]}
VACUUM ANALYZE jobs;
END
    for (my $first = 1; $first <= $rows; $first += 100_000) {
        Figures::Sql::psql($run, $insert->('jobs_cairn', $first, min($first + 99_999, $rows)));
    }
    Figures::Sql::psql($run, "CREATE INDEX ON jobs_cairn ($_)") for @INDEXES;
    Figures::Sql::psql($run, 'ANALYZE jobs_cairn, jobs_remote');
    return;
}

# Checks that both kinds return the same rows. Returns how many Cairn's nodes examine.
sub rows_examined {
    my ($run, $statement, $id) = @_;
    my ($ours, $theirs) = map { $statement->{sql} =~ s/KIND/$_->{suffix}/r =~ s/:id/$id/r } @KINDS;
    Figures::Sql::psql($run, $ours) eq Figures::Sql::psql($run, $theirs)
        or die "$statement->{name}: the results differ\n";
    my $plan = Figures::Sql::psql($run, "EXPLAIN ANALYZE $ours");
    return ($plan =~ /Rows Examined: ([1-9]\d*)/ || $plan =~ /Keys Read: (\d+)/) ? $1 : 0;
}

sub measure {
    my ($run) = @_;
    my $rows       = $ENV{LOOKUP_ROWS}       // ($run->{smoke} ? 2000 : 100_000);
    my $partitions = $ENV{LOOKUP_PARTITIONS} // 128;
    my $items      = $run->{smoke} ? 2000 : 50_000;
    progress("starting Cairn and PostgreSQL, storing $items and $rows rows");
    my $cairn = balanced_cairn($run, 'Cairn', partitions => $partitions);
    local %ENV = ((map { $_ => $ENV{$_} } grep { !/^PG(?!_)/ } keys %ENV), LC_ALL => 'C.UTF-8',
        PGHOST => "$run->{scratch}/pg", PGPORT => free_port(), PGUSER => 'postgres');
    my $destroy = Figures::Sql::start_postgres($run, $ENV{PGPORT});
    Figures::Sql::create_tables($run, $cairn->{endpoint}, $items);
    create_jobs($run, $rows);
    my %examined = map { $_->{name} => rows_examined($run, $_, int($rows / 2)) } @STATEMENTS;
    my $results  = in_turn($run, \@STATEMENTS, \@KINDS, sub {
        my ($statement, $kind) = @_;
        my $script = write_file("$run->{scratch}/pgbench.sql",
            "\\set id random(1, $rows)\n$statement->{sql};\n" =~ s/KIND/$kind->{suffix}/r);
        my $output = output_of($run, qw(pgbench -n -M), $statement->{mode} // 'prepared',
            '-f', $script, $run->{smoke} ? ('-t', 10) : ('-T', 1));
        my $ms = 1000 / (Figures::Sql::rate_of($output))[0];
        return ($ms, number($ms) . ' ms');
    });
    $destroy->();

    my @lines;
    for my $name (map { $_->{name} } @STATEMENTS) {
        my @ms = map { median(@{ $results->{$name}{ $_->{name} } }) } @KINDS;
        push @lines, [ $name, (map { number($_) } @ms, $ms[1] / $ms[0]), $examined{$name} ];
    }
    return paragraph("One client, and three nodes with $partitions partitions. The range is one of",
        number($items), 'rows, and the indexed table has', number($rows) . '.',
        "Nothing is written meanwhile. Medians of $run->{rounds} rounds.")
        . table(1, [ 'Time, ms', (map { $_->{name} } @KINDS), "Cairn's speed ÷ postgres_fdw's",
            'Rows examined' ], @lines);
}

1;
