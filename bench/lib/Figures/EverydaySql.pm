# The part of bench/figures that times the statements of applications on Figures::Testbed: Cairn with
# spread and with gathered primaries, beside postgres_fdw and native tables with one copy or three.
#
# Each system is a schema with the same tables. A system's `connection` has it as its search path.
package Figures::EverydaySql;
use strict;
use warnings;
use utf8;
use List::Util qw(min uniq);
use Time::HiRes qw(sleep);
use Bench::Process qw(cpu_of);
use Cairn::Cluster qw(wait_until);
use Figures::Common qw(chosen in_turn layouts progress wait_flushed);
use Figures::Pgbench;
use Figures::Results qw(number paragraph table times_table);
use Figures::Sql;
use Figures::Testbed qw(with_testbed $NETWORK $LOOPBACK);

my ($TURN_SECONDS, $WRITES_PER_SECOND) = (0.65, 300);
my $WRITER_START_SECONDS = 0.2;    # until it has connected, and caught up with its schedule

my ($FDW, $FDW_QUORUM, $NATIVE, $QUORUM) = my @PEERS =
    ('postgres_fdw', 'postgres_fdw, quorum', 'Native', 'Native, quorum');

# Statements pick :id from 1 to :ids. So $WRITER leaves the upper half of the jobs alone.
my %TABLES = (
    jobs => { columns => 'status text, pad text', rows => '2 * :ids', indexes => ['id', 'status, id'],
        values => "CASE i % 4 WHEN 0 THEN 'open' ELSE 'done' END, md5(i::text)" },
    users => { columns => 'email text, pad text', rows => ':ids', indexes => ['email'],
        values => "'user' || i, md5(i::text)" },
    accounts => { columns => 'balance int', rows => ':ids', values => 'i % 1000' },
    tellers  => { columns => 'balance int', rows => 1000,   values => 0 },
    branches => { columns => 'balance int', rows => 100,    values => 0 },
    history  => { columns => 'delta int',   key  => 'uuid' },
);

my $NEWEST = 'SELECT * FROM jobs ORDER BY id DESC LIMIT 20';
my $CLAIM  = "SELECT id FROM jobs WHERE status = 'open' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
my $JOIN   = 'SELECT * FROM accounts a JOIN tellers t ON t.id = a.balance % 1000 + 1 WHERE a.id = :id';
my $UPDATE = 'UPDATE accounts SET balance = balance + 1 WHERE id = :id';
my $WRITER = "UPDATE jobs SET pad = 'changed' WHERE id = :id";

# Each of the writer's four clients has five of the newest 20 jobs, so the clients do not conflict.
my $NEWEST_WRITER = join "\n", '\set job 2 * :ids - 4 * random(0, 4) - :client_id',
    "UPDATE jobs SET pad = 'changed ' || :id::int WHERE id = :job";

sub tpcb {
    my ($branches) = @_;
    my @totals = ('count(*) FROM history', map {"sum(balance) FROM $_"} qw(accounts tellers branches));
    return (totals => \@totals, sql => <<"END" . 'COMMIT');
\\set teller random(1, 10 * $branches)
\\set branch random(1, $branches)
BEGIN;
$UPDATE;
SELECT balance FROM accounts WHERE id = :id;
UPDATE tellers SET balance = balance + 1 WHERE id = :teller;
UPDATE branches SET balance = balance + 1 WHERE id = :branch;
INSERT INTO history VALUES (gen_random_uuid(), 1);
END
}

# The ratios are to the first of `peers`. A read must return the native table's rows, so the reads
# come first. If the writer changes those rows, only the `stable` columns are compared, and no other
# read may follow. A write has `totals`, which each of its transactions must raise by one.
my @NETWORK_ROWS = (
    { name => 'the newest 20', peers => [$FDW], sql => $NEWEST },
    { name => 'a page by key', peers => [$FDW],
        sql => 'SELECT * FROM jobs WHERE id > :id ORDER BY id LIMIT 20' },
    { name => 'a join of two rows', peers => [$FDW], sql => $JOIN },
    { name => 'a claim that only locks', peers => [$FDW_QUORUM, $FDW], sql => $CLAIM },
    { name => 'the newest 20, beside a writer', peers => [$FDW], sql => $NEWEST, beside => $WRITER },
    { name => 'the first 20 by an indexed member, beside a writer', peers => [$FDW], beside => $WRITER,
        sql => 'SELECT * FROM jobs ORDER BY status DESC, id DESC LIMIT 20' },
    { name => 'the join, beside a writer',      peers => [$FDW], sql => $JOIN,   beside => $WRITER },
    { name => 'the newest 20, while a writer changes them', peers => [$FDW], sql => $NEWEST,
        beside => $NEWEST_WRITER, stable => 'id, status' },
    { name => 'a claim that updates, 4 clients', peers => [$QUORUM], clients => 4,
        sql    => "UPDATE jobs SET status = 'done' WHERE id = ($CLAIM)",
        totals => ["count(*) FROM jobs WHERE status = 'done'"] },
    { name => 'UPDATE by key', peers => [uniq $FDW_QUORUM, @PEERS], sql => $UPDATE,
        totals => ['sum(balance) FROM accounts'] },
    { name => 'TPC-B, 1 client', peers => [uniq $QUORUM, @PEERS], tpcb(1) },
    { name => 'TPC-B, 8 clients, 1 branch',     peers => [$QUORUM, $NATIVE], clients => 8, tpcb(1) },
    { name => 'TPC-B, 8 clients, 100 branches', peers => [$QUORUM, $NATIVE], clients => 8, tpcb(100) },
);
my @LOOPBACK_ROWS = (
    { name => 'the newest 20, on loopback', peers => [$FDW], sql => $NEWEST },
    { name => 'an indexed lookup, on loopback', peers => [$FDW],
        sql => "SELECT * FROM users WHERE email = 'user' || :id::int" },
    { name => 'a range of 1,000 keys, on loopback', peers => [$FDW],
        sql => 'SELECT sum(balance) FROM accounts WHERE id BETWEEN 1001 AND 2000' },
);

sub ids { return $_[0]{smoke} ? 2000 : 50_000 }

sub psql {
    my ($run, $system, $sql) = @_;
    return Figures::Sql::psql($run, $sql, '-d', $system->{connection},
        map { ('-v', "$_=" . ids($run)) } qw(id ids));
}

# --- The systems

sub add_schema {
    my ($run, $server, $system) = @_;
    $system->{schema}     = 'of_' . lc $system->{name} =~ s/\W+/_/gr;
    $system->{connection} = "$server->{local} options=-csearch_path=$system->{schema}";
    psql($run, $system, "CREATE SCHEMA $system->{schema}");
    return $system;
}

sub create_table {
    my ($run, $system, $name) = @_;
    my %table = (key => 'int', indexes => [], %{ $TABLES{$name} });
    psql($run, $system, join ";\n",
        $system->{cluster}
            ? "CREATE FOREIGN TABLE $name (id $table{key} OPTIONS (key '1'), $table{columns}) "
                . "SERVER $system->{schema} OPTIONS (prefix '$name/', format 'json')"
            : "CREATE TABLE $name (id $table{key} PRIMARY KEY, $table{columns})",
        $table{rows}
            ? "INSERT INTO $name SELECT i, $table{values} FROM generate_series(1, $table{rows}) i" : (),
        (map {"CREATE INDEX ON $name ($_)"} grep { $system->{cluster} || $_ ne 'id' } @{ $table{indexes} }),
        $system->{cluster} ? "ANALYZE $name" : "VACUUM ANALYZE $name");
}

sub add_cairn {
    my ($run, $front, $system, @tables) = @_;
    add_schema($run, $front, $system);
    psql($run, $system, "CREATE SERVER $system->{schema} FOREIGN DATA WRAPPER cairn_fdw "
        . "OPTIONS (endpoints '@{[ $system->{cluster}->endpoints ]}')");
    create_table($run, $system, $_) for @tables;
    return $system;
}

# Returns two systems: native tables in $server, and postgres_fdw from $front to those.
sub add_peers {
    my ($run, $front, $server, $names, @tables) = @_;
    my $native = add_schema($run, $server, { name => $names->[0] });
    my $fdw    = add_schema($run, $front,  { name => $names->[1], storage => $native });
    create_table($run, $native, $_) for @tables;
    psql($run, $fdw, <<"END");
CREATE SERVER $fdw->{schema} FOREIGN DATA WRAPPER postgres_fdw
    OPTIONS (host '127.0.0.1', port '$server->{port}', fetch_size '1000');
CREATE USER MAPPING FOR CURRENT_USER SERVER $fdw->{schema};
IMPORT FOREIGN SCHEMA $native->{schema} FROM SERVER $fdw->{schema} INTO $fdw->{schema};
ANALYZE @{[ join ', ', @tables ]};
END
    return ($native, $fdw);
}

sub start_quorum {
    my ($run, $testbed) = @_;
    my $primary = $testbed->postgres;
    my $ask     = sub { Figures::Sql::psql($run, $_[0], '-d', $primary->{local}) };
    $testbed->postgres($primary) for 1, 2;
    $ask->("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'; SELECT pg_reload_conf()");
    wait_until('two synchronous standbys',
        sub { $ask->("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") == 2 });
    return $primary;
}

# Starts what the rows need, and returns the systems by their names.
sub start_systems {
    my ($run, $testbed, @rows) = @_;
    my $text   = join ' ', map { ($_->{sql}, $_->{beside} // ()) } @rows;
    my @tables = grep { $text =~ /\b$_\b/ } sort keys %TABLES;
    progress("starting Cairn and PostgreSQL, filling @tables");
    my $front = $testbed->postgres;
    Figures::Sql::psql($run, 'CREATE EXTENSION cairn_fdw; CREATE EXTENSION postgres_fdw',
        '-d', $front->{local});
    my @ours  = map { add_cairn($run, $front, $_, @tables) } $testbed->cairn(layouts($run));
    my @peers = add_peers($run, $front, $front, [$NATIVE, $FDW], @tables);
    push @peers, add_peers($run, $front, start_quorum($run, $testbed), [$QUORUM, $FDW_QUORUM], @tables)
        if grep { $_ eq $QUORUM || $_ eq $FDW_QUORUM } map { @{ $_->{peers} } } @rows;
    wait_flushed($_->{cluster}) for @ours;
    return { map { $_->{name} => $_ } @ours, @peers };
}

# --- The measurement

sub script {
    my ($run, $sql) = @_;
    return join "\n", '\set ids ' . ids($run), '\set id random(1, :ids)', $sql;
}

sub read_result {
    my ($run, $system, $row) = @_;
    return psql($run, $system, $row->{stable} ? "SELECT $row->{stable} FROM ($row->{sql}) r" : $row->{sql});
}

# Returns the result of Figures::Pgbench, with the nodes' `cpu` seconds and the `writer_rate`.
sub take_turn {
    my ($run, $row, $system, $expected) = @_;
    my $writer = $row->{beside} && Figures::Pgbench->start($run, $system->{connection},
        script($run, $row->{beside}), qw(-c 4 -R), $WRITES_PER_SECOND);
    sleep $WRITER_START_SECONDS if $writer;
    if (defined $expected) {
        my $result = read_result($run, $system, $row);
        die "$row->{name}: $system->{name} returned\n${result}instead of\n$expected"
            if $result ne $expected;
    }
    my @nodes  = @{ $system->{pids} // [] };
    my $before = cpu_of(@nodes);
    my $found  = Figures::Pgbench->measure($run, $system->{connection}, script($run, $row->{sql}),
        $TURN_SECONDS, '-c', $row->{clients} // 1);
    return { %$found, cpu => cpu_of(@nodes) - $before, writer_rate => $writer && $writer->finish->{rate} };
}

sub totals {
    my ($run, $row, $system) = @_;
    return split ' ', psql($run, $system, join '', map {"SELECT $_;"} @{ $row->{totals} });
}

# Returns the row with its `ms`, as for times_table, and with the `writer_rates` of its turns.
sub measure_row {
    my ($run, $systems, $row) = @_;
    my @systems  = @$systems{ (map { $_->{name} } layouts($run)), @{ $row->{peers} } };
    my @written  = $row->{totals} ? uniq map { $_->{storage} // $_ } @systems : ();
    my %totals   = map { $_->{name} => [totals($run, $row, $_)] } @written;
    my $expected = $row->{totals} ? undef : read_result($run, $systems->{$NATIVE}, $row);
    my @writer_rates;
    my $ms = in_turn($run, [$row], \@systems, sub {
        my (undef, $system) = @_;
        my $found = take_turn($run, $row, $system, $expected);
        $_ += $found->{count} for @{ $totals{ ($system->{storage} // $system)->{name} } };
        push @writer_rates, $found->{writer_rate} // ();
        my $cost = sprintf ", nodes' CPU %.0f µs", 1e6 * $found->{cpu} / $found->{count};
        return (1000 / $found->{rate}, number(1000 / $found->{rate}) . ' ms' . ($system->{pids} ? $cost : ''));
    })->{ $row->{name} };
    for my $system (@written) {
        my ($found, $wanted) = map {"@$_"} [totals($run, $row, $system)], $totals{ $system->{name} };
        die "$row->{name}: $system->{name} has the totals $found instead of $wanted\n" if $found ne $wanted;
    }
    return { %$row, ms => $ms, writer_rates => \@writer_rates };
}

sub rows_examined {
    my ($run, $system, $row) = @_;
    return psql($run, $system, "EXPLAIN ANALYZE $row->{sql}") =~ /Rows Examined: ([1-9]\d*)/ ? $1 : ();
}

sub measure {
    my ($run) = @_;
    local %ENV = ((map { $_ => $ENV{$_} } grep { !/^PG(?!_)/ } keys %ENV), LC_ALL => 'C.UTF-8');
    my %is_chosen = map { $_ => 1 } chosen($run, @NETWORK_ROWS, @LOOPBACK_ROWS);
    my @ours      = map { $_->{name} } layouts($run);
    my (@measured, @examined, %is_explained);
    for ([$NETWORK, @NETWORK_ROWS], [$LOOPBACK, @LOOPBACK_ROWS]) {
        my $delays = shift @$_;
        my @rows   = grep { $is_chosen{$_} } @$_ or next;
        with_testbed($run, $delays, sub {
            my $systems = start_systems($run, $_[0], @rows);
            for my $row (grep { $_->{sql} =~ /^SELECT.*LIMIT/ && !$is_explained{ $_->{sql} }++ } @rows) {
                push @examined, [$row->{name}, map { rows_examined($run, $_, $row) // '' } @$systems{@ours}];
            }
            return push @measured, map { measure_row($run, $systems, $_) } @rows;
        });
    }
    my $slowest = min map { @{ $_->{writer_rates} } } @measured;
    return paragraph(Figures::Testbed::describe($NETWORK), 'The rows on loopback have neither delay.',
        'There are', number(2 * ids($run)), 'jobs and', number(ids($run)), 'accounts.',
        defined $slowest ? ("The writer aims at $WRITES_PER_SECOND updates of jobs a second, and reached",
            number($slowest), 'in its slowest turn.') : (),
        "Medians of $run->{rounds} rounds of $TURN_SECONDS s.")
        . times_table(\@ours, \@PEERS, @measured)
        . (@examined ? table(1, ['Rows examined', @ours], @examined) : '');
}

1;
