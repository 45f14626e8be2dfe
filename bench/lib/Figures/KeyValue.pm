# The parts of bench/figures that compare Cairn with etcd, Redis and its previous release: puts and
# gets, transactions, and large values.
package Figures::KeyValue;
use strict;
use warnings;
use utf8;
use Time::HiRes qw(time);
use Bench::Process qw(cpu_of run_json settle);
use Bench::Systems qw(start_system);
use Figures::Common qw(balanced_cairn in_turn median output_of previous_cairn progress);
use Figures::Results qw(number paragraph range table);

my $MIB = 1 << 20;

# etcd runs with GOGC=400, which makes it faster than its default does.
my %SYSTEM_ID = (etcd => 'etcd-gogc400', Redis => 'redis');

# Starts Cairn and the named peers. Cairn is the first of the systems returned.
sub start {
    my ($run, @peers) = @_;
    progress('starting ' . join ', ', 'Cairn', @peers);
    return (balanced_cairn($run),
        map { +{ %{ start_system($run, $SYSTEM_ID{$_}) }, name => $_ } } @peers);
}

# The data is not needed again, and an etcd leader takes seconds to shut down in an orderly way.
sub stop { kill KILL => map { @{ $_->{pids} } } @_ }

# Waits a few seconds at most for background writes, which would slow down the next system.
sub wait_for_disk {
    my ($run, $systems) = @_;
    settle($systems, scratch => $run->{scratch}, at_most => 3, quiet => 1) if !$run->{smoke};
}

sub with_one_retry {
    my ($attempt) = @_;
    return eval { $attempt->() } // do { progress("trying again after: $@"); $attempt->() };
}

sub preload {
    my ($run, $systems, $keys, $size) = @_;
    for my $system (@$systems) {
        progress("storing $keys keys in $system->{name}");
        with_one_retry(sub { $system->{preload}->($keys, $size) });
    }
    wait_for_disk($run, $systems);
}

sub key_load {
    my ($system, $workload, $seconds) = @_;
    return $system->{load}->({ %$workload, pipeline => 1 }, $seconds, 0, 0.5);
}

# Measures every workload on every system. $load->(system, workload, seconds) returns the JSON of a
# load generator. A measurement in which a request failed is repeated once.
sub compare {
    my ($run, $workloads, $systems, $load) = @_;
    return in_turn($run, $workloads, $systems, sub {
        my ($workload, $system) = @_;
        my $found = with_one_retry(sub {
            my $found = $load->($system, $workload, $run->{smoke} ? 0.5 : $workload->{seconds});
            die "$system->{name}, $workload->{name}: requests failed, or none was answered\n"
                if $found->{errors} || $found->{not_found} || $found->{ops_per_s} == 0;
            return $found;
        });
        wait_for_disk($run, $systems) if !$workload->{reads};
        return ({ rate => $found->{ops_per_s}, %{ $found->{latency_us} } },
            number($found->{ops_per_s}) . '/s');
    });
}

# Formats the results of `compare`. Each rate is multiplied by $factor to give $unit.
sub comparison_table {
    my ($results, $workloads, $systems, $unit, $factor) = @_;
    my @rows;
    for my $workload (map { $_->{name} } @$workloads) {
        my $cairn_rate;
        for my $system (map { $_->{name} } @$systems) {
            my $rounds = $results->{$workload}{$system};
            my @rates  = map { $_->{rate} * $factor } @$rounds;
            my @ms     = map { my $p = $_; median(map { $_->{$p} / 1000 } @$rounds) } qw(p50 p99);
            push @rows, [$workload, $system, number(median(@rates)), range(@rates),
                (map { number($_) } @ms), $cairn_rate ? number($cairn_rate / median(@rates)) : ''];
            $cairn_rate //= median(@rates);
        }
    }
    return table(2, ['Workload', 'System', $unit, 'Range of rounds', 'p50, ms', 'p99, ms',
        "Cairn's rate ÷ this"], @rows);
}

sub puts_and_gets {
    my ($run) = @_;
    my ($keys, $size) = ($run->{smoke} ? 1000 : 100_000, 256);
    my @workloads = map { +{ %$_, keys => $keys, size => $size } } (
        { name => 'put, 1 client',   clients => 1,  seconds => 2 },
        { name => 'get, 1 client',   clients => 1,  seconds => 2, reads => 1 },
        { name => 'get, 50 clients', clients => 50, seconds => 3, reads => 1 },
        { name => 'put, 50 clients', clients => 50, seconds => 6 },
    );
    my @systems = start($run, qw(etcd Redis));
    preload($run, \@systems, $keys, $size);
    my $results = compare($run, \@workloads, \@systems, \&key_load);
    stop(@systems);
    return paragraph('Three nodes per system,', number($keys), "keys, values of $size bytes.",
        'Gets are linearizable in Cairn and etcd, but not in Redis.',
        "Medians of $run->{rounds} rounds.")
        . comparison_table($results, \@workloads, \@systems, 'Requests/s', 1);
}

sub lease_reads {
    my ($run) = @_;
    my ($keys, $size) = ($run->{smoke} ? 1000 : 10_000, 256);
    my @workloads = map { +{ %$_, keys => $keys, size => $size, reads => 1, lease => 1 } } (
        { name => 'get, 1 client',   clients => 1,  seconds => 2 },
        { name => 'get, 50 clients', clients => 50, seconds => 2 },
    );
    my @systems = start($run, 'Redis');
    preload($run, \@systems, $keys, $size);
    my $results = compare($run, \@workloads, \@systems, \&key_load);
    stop(@systems);
    return paragraph('Gets with `--consistency lease`, which one node answers alone, as in Redis.',
        number($keys), "keys, values of $size bytes. Medians of $run->{rounds} rounds.")
        . comparison_table($results, \@workloads, \@systems, 'Requests/s', 1);
}

# Scans all keys again and again, and returns figures like a load generator's. A key is a request.
sub scan_load {
    my ($run, $system, $keys, $seconds) = @_;
    my ($began, $count) = (time, 0);
    while (time - $began < $seconds) {
        output_of($run, 'sh', '-c', 'exec "$@" >/dev/null', 'sh', @{ $system->{cairn} }, qw(-o raw scan bench/));
        $count += $keys;
    }
    return { ops => $count, answered => $count, ops_per_s => $count / (time - $began) };
}

# Returns the requests per second, and the nodes' CPU time for each.
sub rate_and_cost {
    my ($run, $system, $workload) = @_;
    my $before = cpu_of(@{ $system->{pids} });
    my $found  = $workload->{scanned} ? scan_load($run, $system, $workload->{scanned}, 0.6)
        : $system->{load}->($workload, 0.6, 0, 0.1);
    die "$system->{name}, $workload->{name}: requests failed, or none was answered\n"
        if $found->{errors} || $found->{not_found} || !$found->{ops};
    my $cost = (cpu_of(@{ $system->{pids} }) - $before) / $found->{answered};
    return { rate => $found->{ops_per_s}, cost => $cost };
}

# A difference of a few percent shows only in many short pairs, so each pair gives one ratio.
sub beside_previous {
    my ($run) = @_;
    my ($keys, $size, $pairs) = (10_000, 256, $run->{smoke} ? 1 : 8);
    my $scanned = $run->{smoke} ? $keys : 100_000;
    my @workloads = map { +{ %$_, keys => $keys, size => $size, pipeline => 1 } } (
        { name => 'get, 1 client',   clients => 1,  reads => 1 },
        { name => 'get, 50 clients', clients => 50, reads => 1 },
        { name => 'keys of a scan',  scanned => $scanned },
        { name => 'put, 1 client',   clients => 1 },
        { name => 'put, 50 clients', clients => 50 },
    );
    my @systems = (balanced_cairn($run), previous_cairn($run));
    preload($run, \@systems, $scanned, $size);
    my @rows;
    for my $workload (@workloads) {
        my @pairs = map { [] } 1 .. $pairs;
        for my $i (keys @pairs) {
            $pairs[$i][$_] = rate_and_cost($run, $systems[$_], $workload) for $i % 2 ? (1, 0) : (0, 1);
        }
        my @speeds = map { $_->[0]{rate} / $_->[1]{rate} } @pairs;
        my @rates  = map { my $which = $_; median(map { $_->[$which]{rate} } @pairs) } 0, 1;
        push @rows, [$workload->{name}, (map { number($_) } @rates, median(@speeds)),
            range(@speeds), number(median(map { $_->[0]{cost} / $_->[1]{cost} } @pairs))];
        progress("$workload->{name}: $rows[-1][3] times the previous rate");
    }
    stop(@systems);
    return paragraph('Three nodes per release,', number($keys), "keys, values of $size bytes.",
        'A scan reads', number($scanned), "keys. Medians of $pairs pairs, in alternating order.")
        . table(1, ['Requests/s', 'This release', 'Previous', 'Rate ÷ previous', 'Range of pairs',
            "Nodes' CPU per request ÷ previous"], @rows);
}

sub transactions {
    my ($run) = @_;
    my @workloads = (
        { name => 'transfer, 1 client',   clients => 1,  seconds => 2 },
        { name => 'transfer, 50 clients', clients => 50, seconds => 3 },
    );
    my @systems = start($run, 'etcd');
    my $results = compare($run, \@workloads, \@systems, sub {
        my ($system, $workload, $seconds) = @_;
        my ($endpoints, $clients, $warmup) = ($system->{endpoint}, $workload->{clients}, 1);
        my @command = $system->{name} eq 'Cairn'
            ? ("$run->{build}/bench/transfer", $endpoints, $clients, $seconds, $warmup)
            : ("$run->{build}/bench/load", qw(--driver etcd --transfers --endpoints), $endpoints,
                '--clients', $clients, '--duration', $seconds, '--warmup', $warmup);
        return run_json(\@command, scratch => $run->{scratch}, timeout => 60);
    });
    stop(@systems);
    return paragraph('A transfer is one transaction that checks the values of two keys and writes',
        "both. Clients do not conflict with each other. Medians of $run->{rounds} rounds.")
        . comparison_table($results, \@workloads, \@systems, 'Transactions/s', 1);
}

# Writes and reads one value of $mib MiB with the command line client, and returns the table.
sub streamed_value {
    my ($run, $cairn, $mib) = @_;
    my $file  = "$run->{scratch}/value";
    my @cairn = (@{ $cairn->{cairn} }, '--timeout', '30s');
    output_of($run, qw(dd if=/dev/urandom bs=1M iflag=fullblock conv=fsync), "of=$file",
        "count=$mib");
    my @workloads = (
        { name => "`cairn put --file`, $mib MiB", command => [@cairn, 'put', '--file', $file] },
        { name => "`cairn get`, $mib MiB",
            command => ['sh', '-c', 'exec "$@" >/dev/null', 'sh', @cairn, 'get'] },
    );
    my $results = in_turn($run, \@workloads, [$cairn], sub {
        my ($workload, undef, $round) = @_;
        my $began = time;
        output_of($run, @{ $workload->{command} }, "large/$round");
        my $rate = $mib * $MIB / 1e6 / (time - $began);
        wait_for_disk($run, [$cairn]);
        return ($rate, number($rate) . ' MB/s');
    });
    output_of($run, 'sh', '-c', '"$@" | cmp - "$0"', $file, @cairn, 'get', 'large/1');
    return table(1, ['Cairn alone, 1 client', 'MB/s', 'Range of rounds'], map {
        my $rates = $results->{ $_->{name} }{Cairn};
        [$_->{name}, number(median(@$rates)), range(@$rates)];
    } @workloads);
}

sub large_values {
    my ($run) = @_;
    my $keys = $run->{smoke} ? 4 : 16;    # all are preloaded at once, and etcd may time out on more
    my @workloads = map { +{ %$_, keys => $keys, size => $MIB, clients => 4, seconds => 2 } } (
        { name => 'put 1 MiB, 4 clients' },
        { name => 'get 1 MiB, 4 clients', reads => 1 },
    );
    my ($cairn, $etcd) = my @systems = start($run, 'etcd');
    preload($run, \@systems, $keys, $MIB);
    my $results = compare($run, \@workloads, \@systems, \&key_load);
    stop($etcd);
    my $streamed = streamed_value($run, $cairn, $run->{smoke} ? 16 : 256);
    stop($cairn);
    return paragraph("Values of random bytes; the first table uses $keys keys. MB/s counts the",
        "client's bytes, in millions. Medians of $run->{rounds} rounds.")
        . comparison_table($results, \@workloads, \@systems, 'MB/s', $MIB / 1e6) . $streamed;
}

1;
