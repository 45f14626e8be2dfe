# The part of bench/figures that measures queries on members: their time against a native table
# without an index, the nodes' CPU time per row, how time and memory grow with the table, and the
# latency of gets meanwhile. PUSHDOWN_ROWS sets the size of the table, whose tenth is the small one.
package Figures::Pushdown;
use strict;
use warnings;
use utf8;
use List::Util qw(sum);
use Bench::Process qw(anonymous_of free_port run_json spawn stop_children);
use Figures::Common qw(balanced_cairn in_turn median progress write_file);
use Figures::Results qw(number paragraph table);
use Figures::Sql;

my $COLUMNS = 'customer int, region text, status text, amount int, score bigint, note text';
my @QUERIES = (
    { name => 'selective filter', sql => 'SELECT * FROM TABLE WHERE customer = 4711 ORDER BY id' },
    { name => 'GROUP BY',
        sql => 'SELECT region, count(*), sum(amount) FROM TABLE GROUP BY region ORDER BY region' },
    { name => 'ORDER BY with LIMIT', sql => 'SELECT * FROM TABLE ORDER BY score DESC, id LIMIT 10' },
);
my @TABLES = (
    { name => 'Cairn',       table => 'orders' },
    { name => 'a tenth',     table => 'tenth' },
    { name => 'no pushdown', table => 'orders', setting => 'SET cairn.pushdown = off;', runs => 1 },
    { name => 'native',      table => 'native' },
);
my $RUNS = 5;

# A row is about 200 bytes of JSON. Each INSERT is its own transaction, within the size limit.
sub create_tables {
    my ($run, $endpoints, $rows) = @_;
    Figures::Sql::psql($run, <<END . join '', map { <<FOREIGN } qw(orders tenth));
CREATE EXTENSION cairn_fdw;
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints');
CREATE TABLE native (id int, $COLUMNS);
INSERT INTO native SELECT i, i % 10000, 'region-' || i % 20, (ARRAY['new', 'paid', 'sent'])[i % 3 + 1],
    i % 997, hashint4(i), repeat(md5(i::text), 3) || 'xxxxxx' FROM generate_series(1, $rows) i;
VACUUM ANALYZE native;
CHECKPOINT;
END
CREATE FOREIGN TABLE $_ (id int OPTIONS (key '1'), $COLUMNS)
    SERVER cairn OPTIONS (prefix '$_/', format 'json');
FOREIGN
    for my $part (0 .. 9) {
        my $select = "SELECT * FROM native WHERE (id - 1) / ($rows / 10) = $part";
        Figures::Sql::psql($run, join '', map {"INSERT INTO $_ $select;\n"} 'orders', $part == 0 ? 'tenth' : ());
    }
}

# Returns the CPU time of the processes' threads in nanoseconds. /proc/PID/stat is too coarse.
sub cpu_ns {
    return sum map { open my $file, '<', $_; $file ? (split ' ', <$file>)[0] : 0 }
        map { glob "/proc/$_/task/*/schedstat" } @_;
}

# Runs the query in a new session, once untimed. Returns the median time, the nodes' CPU time per
# run, and the private memory of the backend and of the largest node afterwards.
sub measure_query {
    my ($run, $cairn, $query, $kind) = @_;
    my $runs   = $kind->{runs} // $RUNS;
    my $sql    = "$query->{sql};\n" =~ s/TABLE/$kind->{table}/r;
    my $before = cpu_ns(@{ $cairn->{pids} });
    my $output = Figures::Sql::psql($run, ($kind->{setting} // '') . "\n$sql\\timing on\n" . $sql x $runs
        . "\\timing off\nSELECT substring(pg_read_file('/proc/self/status') FROM 'VmData:\\s*\\d+');\n");
    my $cpu = (cpu_ns(@{ $cairn->{pids} }) - $before) / ($runs + 1);
    my ($result) = $output =~ /\A(.*?)^Time:/ms;
    die "$query->{name}: $kind->{name} returned\n${result}instead of\n$query->{result}"
        if $kind->{table} ne 'tenth' && $result ne ($query->{result} //= $result);
    my $ms = median($output =~ /^Time: ([\d.]+) ms/mg);
    return ({ ms => $ms, cpu_ns => $cpu, backend => ($output =~ /VmData:\s*(\d+)/)[0] / 1024,
        node => anonymous_of(@{ $cairn->{pids} }) / 2**20 }, number($ms) . ' ms');
}

# Measures the latency of gets, alone and while a session repeats a query.
sub measure_gets {
    my ($run, $cairn) = @_;
    my @loads = ({ name => 'alone' }, map { { name => "beside the filter on $_->[0]", table => $_->[1] } }
        ["Cairn's table", 'orders'], ['the native table', 'native']);
    $cairn->{preload}->(1000);
    my @clients = map { { name => $_ } } 1, 50;
    my $results = in_turn($run, \@loads, \@clients, sub {
        my ($load, $clients) = @_;
        my @session = !$load->{table} ? () : spawn("$run->{scratch}/pgbench.log", qw(pgbench -n -T 60 -f),
            write_file("$run->{scratch}/loop.sql", $QUERIES[0]{sql} =~ s/TABLE/$load->{table}/r));
        my $latency = run_json([@{ $cairn->{cairn} }, qw(bench --keys 1000 --read-share 1 --warmup 300ms),
            '--clients', $clients->{name}, '--duration', $run->{smoke} ? '200ms' : '1500ms'], scratch => $run->{scratch})->{get_latency_us};
        stop_children(@session);
        return ($latency, "p50 $latency->{p50} µs, p99 $latency->{p99} µs");
    });
    my @rows;
    for my $count (map { $_->{name} } @clients) {
        my $of = sub { my ($load, $key) = @_; median(map { $_->{$key} } @{ $results->{ $load->{name} }{$count} }) };
        push @rows, map { [$_->{name}, $count, map { number($_) } $of->($_, 'p50'), $of->($_, 'p99'),
            $of->($_, 'p99') / $of->($loads[0], 'p99')] } @loads;
    }
    return table(1, ['Gets', 'Clients', 'p50, µs', 'p99, µs', 'p99 ÷ alone'], @rows);
}

sub measure {
    my ($run) = @_;
    my $rows = $ENV{PUSHDOWN_ROWS} // ($run->{smoke} ? 5000 : 500_000);
    progress("starting Cairn and PostgreSQL, storing $rows rows");
    my $cairn = balanced_cairn($run);
    local %ENV = ((map { $_ => $ENV{$_} } grep { !/^PG(?!_)/ } keys %ENV), LC_ALL => 'C.UTF-8',
        PGHOST => "$run->{scratch}/pg", PGPORT => free_port(), PGUSER => 'postgres');
    my $destroy = Figures::Sql::start_postgres($run, $ENV{PGPORT});
    create_tables($run, $cairn->{endpoint}, $rows);
    sleep 5 if !$run->{smoke};    # the nodes flush the load
    my $results = in_turn($run, \@QUERIES, \@TABLES, sub { measure_query($run, $cairn, @_[0, 1]) });
    my $gets = measure_gets($run, $cairn);
    $destroy->();

    my (@times, @growth);
    for my $query (@QUERIES) {
        my $of = sub { median(map { $_->{ $_[1] } } @{ $results->{ $query->{name} }{ $_[0] } }) };
        my ($ms, $native) = ($of->('Cairn', 'ms'), $of->('native', 'ms'));
        push @times, [$query->{name}, map { number($_) } $ms, $of->('no pushdown', 'ms'), $native,
            $ms / $native, $of->('Cairn', 'cpu_ns') / 1000 / $rows];
        push @growth, [$query->{name}, number($ms / $of->('a tenth', 'ms')),
            map { number($of->('a tenth', $_)) . ' → ' . number($of->('Cairn', $_)) } qw(backend node)];
    }
    return paragraph('Queries on members of', number($rows), 'rows of 200 bytes, on three nodes. The native',
        "table has no index and may use parallel workers. Medians of $run->{rounds} rounds.")
        . table(1, ['Milliseconds', 'Cairn', 'Pushdown off', 'Native table', 'Cairn ÷ native',
            "Nodes' CPU per row, µs"], @times)
        . table(1, ['From a tenth of the rows to all', 'Time grows by', 'Backend, MiB', 'Node, MiB'], @growth)
        . $gets;
}

1;
