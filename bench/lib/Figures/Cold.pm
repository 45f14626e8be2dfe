# The part of bench/figures whose stores are ten times the nodes' memory: what a client with cached
# keys notices while other work reads from the disk. bench/cold runs single rows of it.
#
# Beside the usual members, $run may have those of `settings`. The systems are in Cold/.
package Figures::Cold;
use strict;
use warnings;
use utf8;
use Fcntl qw(LOCK_EX);
use File::Path qw(make_path remove_tree);
use JSON::PP qw(decode_json);
use List::Util qw(sum0);
use Time::HiRes qw(sleep time);
use Bench::Process qw(reap run_text spawn);
use Cairn::Cluster qw(wait_until);
use Cold::Cairn;
use Cold::Etcd;
use Figures::Common qw(median output_of progress write_file);
use Figures::Results qw(number paragraph table);

my ($MIB, $READS, $PROBE_RATE) = (1 << 20, 3000, 500);

# A whole backup can take many minutes.
my $WHOLE_SECONDS = 45;

# `kind` names the method work_KIND of a system, which gets `order`.
our @ROWS = (
    { name => 'idle',          kind => 'idle',   title => 'nothing' },
    { name => 'backup',        kind => 'backup', title => 'a backup' },
    { name => 'scan',          kind => 'scan',   title => 'a scan, ordered',   order => 'ordered' },
    { name => 'scan-random',   kind => 'scan',   title => 'a scan, random',    order => 'random' },
    { name => 'filter',        kind => 'filter', title => 'a filter, ordered', order => 'ordered' },
    { name => 'filter-random', kind => 'filter', title => 'a filter, random',  order => 'random' },
    { name => 'large',         kind => 'large',  title => 'a large read' },
    { name => 'gets',          kind => 'gets',   title => 'gets',              order => 'random' },
    { name => 'gets-500',      kind => 'gets',   title => 'gets, 500 reads/s', order => 'random', reads => 500 },
    { name => 'index',         kind => 'index',  title => 'index lookups',     order => 'random' },
    { name => 'index-500',     kind => 'index',  title => 'index lookups, 500 reads/s', order => 'random', reads => 500 },
    { name => 'whole',         kind => 'backup', title => "a backup alone, up to $WHOLE_SECONDS s", is_whole => 1 },
    { name => 'scrub',         kind => 'scrub',  title => 'a scrub' },
    { name => 'repair',        kind => 'repair', title => 'a repair' },
);

# `keys` is the number of each order. With `alone`, no cached requests run beside the work.
sub settings {
    my ($run) = @_;
    return { rows => \@ROWS, etcd => 1, alone => 0, mib => 150, data => $ENV{COLD_DATA} || "$run->{scratch}/data",
        $run->{smoke} ? (keys => 10_000, large_mib => 9, seconds => 0.3) : (keys => 400_000, large_mib => 112, seconds => 3), %$run };
}

sub load_once {
    my ($system) = @_;
    my $mark = "$system->{home}/loaded";
    if (!-e $mark) {
        remove_tree($system->{home});
        make_path($system->{home});
        $system->load;
        write_file($mark, $system->{keys});
    }
    output_of($system, 'cat', $mark) eq $system->{keys} or die "$system->{home} has data of another size\n";
}

sub failures_in {
    my ($found) = @_;
    return sum0 $found->{not_found} // 0, ref $found->{errors} ? values %{ $found->{errors} } : $found->{errors};
}

# Runs the cached requests, and returns their p50 and p99 in ms, and the number that failed.
sub probe {
    my ($system, $seconds) = @_;
    my @command = $system->requests(undef, $seconds, qw(--prefix hot/ --read-share 0.8 --clients 16 --rate), $PROBE_RATE,
        '--keys', $Cold::System::HOT_KEYS);
    my (undef, $text, $errors) = run_text(\@command, scratch => $system->{scratch}, poll => sub { $system->poll });
    my $found = eval { decode_json($text) } or die "this command printed no results: @command\n$errors";

    # Only answers within the time count. If there were none, the requests took at least that long.
    return { failed => failures_in($found),
        map { $_ => $found->{ops} ? $found->{latency_us}{$_} / 1000 : 1000 * $seconds } qw(p50 p99) };
}

# Starts the work. Returns a function that waits for its end, and returns its amount and failures.
sub start_work {
    my ($system, $work, $is_whole) = @_;
    my ($output, $log) = map {"$system->{scratch}/work.$_"} qw(out log);
    my $script  = $work->{script} // 'sleep 60';
    my @limit   = (qw(-s KILL), $is_whole ? $WHOLE_SECONDS : $system->{seconds});
    my @command = $work->{command} ? @{ $work->{command} }
        : ('bash', '-c', 'exec 3>&1 2>>"$0"; timeout "$@" | wc -lc', $log, @limit, 'bash', '-c',
            $is_whole ? "$script || echo failed >&3" : "while :; do $script || echo failed >&3; done");
    unlink $output;
    my $pid = spawn($output, @command);
    return sub {
        until (reap($pid)) {
            $system->poll;
            sleep 0.02;
        }
        my $text = output_of($system, 'cat', $output);
        if ($work->{command}) {
            my $found = decode_json($text =~ /^(\{.*)/m ? $1 : die "this command printed no results: @command\n$text");
            return ($found->{ops}, failures_in($found));
        }
        return ($work->{amount} ? $work->{amount}->($text =~ /(\d+) +(\d+)$/) : 0, scalar(() = $text =~ /failed/g));
    };
}

# On the data of another release, the nodes first rebuild their indexes in the background.
sub start_quietly {
    my ($system) = @_;
    $system->start;
    my $reads = sub { +{ $system->counts }->{reads} };
    wait_until('the disk to be idle', sub { my $before = $reads->(); sleep 0.5; $reads->() == $before }, 120);
}

sub measure_row {
    my ($system, $row) = @_;
    my ($method, $limit) = ("work_$row->{kind}", $row->{reads} // $READS);
    my $is_probed = !$row->{is_whole} && !$system->{alone};
    start_quietly($system) if !@{ $system->{pids} } && $row->{kind} !~ /scrub|repair/;
    my $work = $system->$method($row->{order});
    for my $group (@{ $system->{groups} }) {
        $group->limit_reads(0);
        $group->drop_cache;
    }
    $system->warm;
    my $idle = probe($system, $system->{seconds} / 5);
    push @{ $system->{idle} }, $idle->{p50} if !$work->{is_running};
    $_->limit_reads($limit) for @{ $system->{groups} };
    $work->{begin}->() if $work->{begin};

    my $progress = $work->{progress} // sub {0};
    my ($elections, $done) = ($system->elections($row->{kind}), $progress->());
    my ($began, %before)   = (time, $system->counts);
    my $finish = start_work($system, $work, $row->{is_whole});
    my $result = $is_probed ? probe($system, $system->{seconds}) : {};
    my ($amount, $failed) = $finish->();
    my ($elapsed, %after) = (time - $began, $system->counts);
    $amount += $progress->() - $done;
    $_->limit_reads(0) for @{ $system->{groups} };

    $result->{failed} += $failed;
    $result->{elections} = $system->elections($row->{kind}) - $elections;
    $result->{faults}    = $after{faults} - $before{faults} if defined $after{faults};
    $result->{share}     = ($after{reads} - $before{reads}) / $elapsed / (3 * $limit);
    $result->{read_mib}  = ($after{bytes} - $before{bytes}) / $elapsed / $MIB;
    my $seconds = $row->{is_whole} || $work->{is_running} ? $elapsed : $system->{seconds};
    $result->{rate} = number($amount / $seconds) . " $work->{unit}" if $work->{unit};
    $work->{end}->() if $work->{end};
    return $result;
}

sub cells {
    my ($system, $result) = @_;
    return ('did not finish', ('') x 8) if !$result;
    my $ratio = $result->{p50} && $system->{idle} ? $result->{p50} / median(@{ $system->{idle} }) : undef;
    return ((map { defined ? number($_) : '' } $result->{p50}, $ratio, $result->{p99}),
        (map { $_ // '' } @$result{qw(faults elections failed rate)}),
        sprintf('%.0f%%', 100 * $result->{share}), sprintf('%.0f', $result->{read_mib}));
}

# A peer that fails in a row is started again for the next. A failure of this build ends the run.
sub measure_system {
    my ($system) = @_;
    for my $row (grep { $system->can("work_$_->{kind}") } @{ $system->{rows} }) {
        my $result = $system->{results}{ $row->{name} } = eval { measure_row($system, $row) };
        if (!$result) {
            my $problem = "$system->{name}, $row->{name}: $@";
            $system->stop;
            remove_tree("$system->{data}/repair");
            $system->{name} eq 'Cairn' ? die $problem : warn $problem;
        }
        progress(sprintf '%-14s %-9s %s', $row->{name}, $system->{name}, join ' | ', cells($system, $result));
    }
    $system->stop;
}

sub measure {
    my $run = settings(@_);
    make_path($run->{data});
    open my $lock, '>', "$run->{data}/lock" or die "cannot create $run->{data}/lock: $!\n";
    flock $lock, LOCK_EX or die "cannot lock $run->{data}: $!\n";
    my @cairn   = ($run, home => "$run->{data}/cairn");
    my @systems = (Cold::Cairn->new(@cairn, name => 'Cairn'),
        $run->{previous} ? Cold::Cairn->new(@cairn, name => 'Previous', programs => $run->{previous}) : (),
        $run->{etcd} ? Cold::Etcd->new($run, name => 'etcd', home => "$run->{data}/etcd") : ());
    load_once($_) for @systems;
    my @sizes = map { number($_->store_bytes / $MIB) . " MiB in $_->{name}" } grep { $_->{name} ne 'Previous' } @systems;
    measure_system($_) for @systems;

    my @lines;
    for my $row (@{ $run->{rows} }) {
        push @lines, map { [$row->{title}, $_->{name}, cells($_, $_->{results}{ $row->{name} })] }
            grep { exists $_->{results}{ $row->{name} } } @systems;
    }
    return paragraph("The latency of one client's cached keys beside work that reads from the disk. Each of three nodes has",
        "$run->{mib} MiB of memory,", number($READS), 'disk reads a second, and a store of', join(' and ', @sizes) . '.',
        number($run->{keys}), "values of $Cold::System::VALUE_BYTES bytes were loaded in key order, and as many in random order.",
        "One run of $run->{seconds} seconds for each row.")
        . table(2, ['Beside', 'System', 'p50, ms', 'p50 ÷ idle', 'p99, ms', 'Faults', 'Elections', 'Failed', 'Work per second',
            'Disk limit used', 'Read, MiB/s'], @lines);
}

1;
