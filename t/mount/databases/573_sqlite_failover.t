#!/usr/bin/perl
# Shows that a service with SQLite in WAL mode survives its host. Three hosts have a mount each, and
# run the service under flock, by the script in the manual. Each also has a reader that opens,
# reads and closes the database (t/lib/sqlite_service.py). Meanwhile hosts and nodes are killed,
# paused and cut off, and named snapshots and a continuous backup are taken.
#
#   sound     the final database, each snapshot and each backup layer pass integrity_check
#   complete  each of them has all commits that were acknowledged before it
#   fresh     so has each read that was not refused
#   errors    no program gets an error that means damage
#   serving   after each fault, some host commits again
#   steady    the service and the backup run on through the faults of nodes and of other hosts
#
# By default this inflicts four faults. FAULTS=n draws n from all kinds, and CLUSTERS=n spreads them
# over that many clusters, which run at once with the seeds from SEED on (`make failovers`).
# DATABASE_MIB sets the size of the database. A failed seed keeps its events, logs and copies.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(make_path remove_tree);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use List::Util qw(max sum0);
use POSIX qw(WNOHANG ceil);
use Time::HiRes qw(time sleep);
use Time::Local qw(timegm);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(pick);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $PAGE          = 'docs/reference/mount.md';
my $LAYER_SECONDS = 5;

my @hosts  = qw(a b c);
my %number = (a => 1, b => 2, c => 3);
my $json   = JSON::PP->new->canonical;

my ($run, $cluster, $backup_start, %mounts);
my %groups;    # "HOST serve", "HOST read", "backup" or "snapshots" => a process group
my %result = (violations => { steady => [] }, takeovers => []);

sub shuffled {
    my @items = @_;
    return map { splice @items, rand @items, 1 } 1 .. @items;
}

# --- Processes

sub start {
    my ($name, @command) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        setpgrp;
        open STDOUT, '>>', "$run/$name.log" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT         or POSIX::_exit(126);
        exec @command or POSIX::_exit(127);
    }
    setpgrp $pid, $pid;
    $groups{$name} = $pid;
}

sub stop {
    my ($signal, @names) = @_;
    my @pids = delete @groups{@names};
    kill $signal, map { -$_ } @pids;
    wait_until("@names to end", sub { waitpid($_, WNOHANG) != 0 }, 60) for @pids;
}

END { kill 'KILL', map { -$_ } values %groups }

sub program {
    my ($command, $host, @arguments) = @_;
    return (qw(python3 -BSE t/lib/sqlite_service.py),
        $command, $run, $host, int rand 1e9, @arguments);
}

sub database { return $mounts{ $_[0] }->path('app/app.db') }

# The loop stands for systemd's Restart=always.
sub start_service {
    my ($host) = @_;
    start("$host serve", 'sh', '-c', 'while :; do sh "$@"; sleep 1; done', 'sh', "$run/with-lock",
        $mounts{$host}->path('app/service.lock'), program(serve => $host, database($host)));
}

sub start_host {
    my ($host) = @_;
    start_service($host);
    start("$host read", program(read => $host, database($host)));
}

sub signal_host {
    my ($signal, $host) = @_;
    $mounts{$host}->signal($signal);
    kill $signal, map { -$groups{"$host $_"} } qw(serve read);
}

# Waits for a commit that has begun after this call, and returns its event.
sub next_commit {
    my $since = time;
    open my $events, '<', "$run/events" or die "events: $!";
    seek $events, 0, 2;
    return wait_until('a commit', sub {
        seek $events, 0, 1;
        while (my $line = <$events>) {
            my $event = eval { decode_json($line) } // next;
            return $event if $event->{event} eq 'commit' && $event->{begin} > $since;
        }
        return 0;
    }, 90);
}

# --- Faults

sub cut_host { $cluster->host_link($number{ $_[0] }, is_cut => $_[1]) }

# Nobody is told, and what the host has sent last arrives only after it has restarted.
sub host_dies {
    my ($host, $meanwhile) = @_;
    my $mount = $mounts{$host};
    cut_host($host, 1);
    signal_host(STOP => $host);
    $mount->signal('KILL');
    $mount->reap eq 'signal 9' or die "mount $host had ended by itself\n";
    stop(KILL => "$host serve", "$host read");
    Cairn::Mount::detach($mount->root, 1);
    $meanwhile->();
    cut_host($host, 0);
    $mount->mount;
    start_host($host);
}

sub kill_node {
    my $node = pick($cluster->nodes);
    $cluster->kill9($node);
    sleep 0.5 + rand 3;
    $cluster->start($node);
    $cluster->wait_back($node);
}

# A long fault outlasts the 12 seconds after which another host takes the lock.
sub lasts { sleep $_[0] eq 'long' ? 13 + rand 2 : 1 + rand 10 }

# Each fault gets the host that runs the service, and another one.
my %host_faults = (
    'death' => sub {
        my $begin = time;
        host_dies($_[0], sub { push @{ $result{takeovers} }, next_commit()->{at} - $begin });
    },
    'death with a node' => sub {
        host_dies($_[0], sub { sleep rand 12; kill_node(); next_commit() });
    },
    'reboot' => sub { host_dies($_[0], sub { sleep rand 3 }) },
    'crash'  => sub { stop(KILL => "$_[0] serve"); start_service($_[0]) },
    'stop'   => sub { stop(TERM => "$_[0] serve"); start_service($_[0]) },
    map {
        my $length = $_;
        "$length cut"   => sub { cut_host($_[0], 1); lasts($length); cut_host($_[0], 0) },
        "$length pause" => sub {
            signal_host(STOP => $_[0]);
            lasts($length);
            signal_host(CONT => $_[0]);
        },
    } qw(short long),
);

my %other_faults = (
    'death of a standby' => sub { host_dies($_[1], sub { sleep rand 3 }) },
    'node kill'          => \&kill_node,
    'node pause'         => sub {
        my $node = pick($cluster->nodes);
        $cluster->pause($node);
        sleep 1 + rand 4;
        $cluster->resume($node);
    },
    'node cut' => sub {    # all that the node sends or is sent arrives at the end
        my ($node, $end) = (pick($cluster->nodes), time + 1 + rand 4);
        $cluster->delay(2000 * max(0, $end - time), $node), sleep 0.1 while time < $end;
        $cluster->delay(0, $node);
    },
    'outage' => sub {
        my ($stop, $start) = @{ pick([qw(kill9 start)], [qw(pause resume)]) };
        my @nodes = (shuffled($cluster->nodes))[ 0 .. 1 + rand 2 ];
        $cluster->$stop($_) for @nodes;
        lasts('long');
        $cluster->$start($_) for @nodes;
        $cluster->wait_back;
    },
);

sub choose_faults {
    my ($count) = @_;
    return shuffled('death', pick('long cut', 'long pause'), 'crash', 'node kill') if !$count;
    my @kinds;
    push @kinds, shuffled(('death') x 3, sort(keys %host_faults, keys %other_faults))
        while @kinds < $count;
    return @kinds[ 0 .. $count - 1 ];
}

sub inflict {
    my ($kind) = @_;
    sleep rand($ENV{FAULTS} ? 4 : 0.5);
    my $before = next_commit();    # the fault then meets the next commit of the burst
    sleep rand 0.01;
    my $begin = time;
    my $other = pick(grep { $_ ne $before->{host} } @hosts);
    ($host_faults{$kind} // $other_faults{$kind})->($before->{host}, $other);
    my $after = next_commit();
    my $story = sprintf '%s at %.3f for %.1f s: %s, then %s', $kind, $begin, time - $begin,
        $before->{service}, $after->{service};
    note $story;
    $result{faults}{$kind}++;
    push @{ $result{violations}{steady} }, $story
        if $other_faults{$kind} && $after->{service} ne $before->{service};
}

# --- Copies of the database

sub must {
    my ($exit, $out, $err) = @_;
    $exit eq '0' or die "a command failed with $exit: $err";
    return $out;
}

sub start_copying {
    my @cairn = (bin('cairn'), '--endpoints', $cluster->endpoints);
    $backup_start = time;
    start(backup => @cairn, backup => "$run/backup",
        qw(--follow --retain all:40min --every), "${LAYER_SECONDS}s");
    start(snapshots => 'sh', '-c',
        'while sleep 3; do "$@" snapshot create "s$(date +%s.%N)" app/; done', 'sh', @cairn);
}

sub fetch {
    my ($name, $begin, $source, $prefix, @options) = @_;
    make_path(my $copy = "$run/copies/$name");
    write_bytes("$copy/begin", $begin);
    for my $file (qw(app.db app.db-wal)) {
        my @result = $source->cairn(get => "$prefix$file", @options);
        write_bytes("$copy/$file", must(@result)) if $result[0] ne '3';
    }
    return $copy;
}

sub fetch_snapshots {
    my @names = must($cluster->cairn(qw(snapshot list))) =~ /^(s[\d.]+)\s/mg;
    $result{counts}{snapshots} = @names;
    return map { fetch($_, substr($_, 1), $cluster, 'app/', '--at', $_) } @names;
}

sub seconds_of {
    my ($year, $month, $day, $hour, $minute, $second) = split /[-T:Z]/, $_[0];
    return timegm(0, $minute, $hour, $day, $month - 1, $year) + $second;
}

# A layer's date is later than its snapshot. But its cycle has begun after the date of the layer
# before, and at least one interval after that layer's cycle.
sub fetch_layers {
    my $target = Cairn::Cluster->new(standalone => 1,
        args => [qw(--partitions 16)], timeout => '60s');
    my %dates  = must($target->cairn(qw(restore --list), "$run/backup")) =~ /^(\d+) +(\S+Z) /mg;
    my ($begin, @copies) = ($backup_start);
    for my $n (sort { $a <=> $b } keys %dates) {
        must($target->cairn(restore => "$run/backup", 'app/', '--at', $n, '--into', "$n/"));
        push @copies, fetch("layer$n", $begin, $target, "$n/");
        $begin = max($begin + $LAYER_SECONDS, seconds_of($dates{$n}));
    }
    $result{counts}{layers} = @copies;
    return @copies;
}

# --- One cluster

sub run_cluster {
    rand for 1 .. 3;    # the first numbers of neighbouring seeds are alike
    $run     = tempdir('cairn-failover-XXXXXX', DIR => '/tmp');
    $cluster = Cairn::Cluster->new(nodes => 3, delay => 0,
        args => [qw(--partitions 16)], timeout => '60s');
    $mounts{$_} = Cairn::Mount->new(source => $cluster->endpoints,
        options => "rescue=$run/rescue-$_",
        launcher => $cluster->host_launcher($number{$_})) for @hosts;
    mkdir $mounts{a}->path('app') or die "mkdir: $!";
    must(run_command([ program(prepare => 'a', database('a'), $ENV{DATABASE_MIB} // 0) ]));
    write_bytes("$run/events", '');
    my ($script) = read_bytes($PAGE) =~ /^(# usage: with-lock .*?)^END$/ms
        or die "$PAGE has no script";
    write_bytes("$run/with-lock", $script);
    start_host($_) for @hosts;
    start_copying();

    my $has_served = eval { inflict($_) for choose_faults($ENV{FAULTS}); 1 };
    $result{violations}{serving} = [ $has_served ? () : $@ ];
    push @{ $result{violations}{steady} }, 'the backup has ended'
        if waitpid $groups{backup}, WNOHANG;
    stop(KILL => keys %groups);
    write_bytes("$run/mount-$_.log", $mounts{$_}->log_text) for @hosts;
    write_bytes("$run/node-$_.log", $cluster->log_text($_)) for $cluster->nodes;
    $_->destroy for values %mounts;

    my @copies = (fetch('final', time, $cluster, 'app/'), fetch_snapshots(), fetch_layers());
    my $verdict =
        decode_json(must(run_command([ program(judge => 'none', @copies) ], timeout => 600)));
    $result{$_} = { %{ $result{$_} }, %{ $verdict->{$_} } } for qw(violations counts);
    $result{seed} = test_seed;
    (grep {@$_} values %{ $result{violations} }) ? ($result{kept} = $run) : remove_tree($run);
    return \%result;
}

# Runs this file once for each cluster. Each run prints its result as the last line.
sub run_clusters {
    my ($count) = @_;
    my @outputs = map {
        local @ENV{qw(SEED FAULTS CLUSTERS)} =
            (test_seed + $_, ceil(($ENV{FAULTS} // 0) / $count), 'part');
        open my $output, '-|', $^X, '-It/lib', $0 or die "$0: $!";
        $output;
    } 0 .. $count - 1;
    return map {
        my @lines = readline $_;
        close $_ or die "a cluster's run failed:\n", @lines;
        print @lines[ 0 .. $#lines - 1 ];
        decode_json($lines[-1]);
    } @outputs;
}

my $clusters = $ENV{CLUSTERS} // 1;
if ($clusters eq 'part') {
    print $json->encode(run_cluster()), "\n";
    exit 0;
}

my @results = $clusters > 1 ? run_clusters($clusters) : run_cluster();
for my $result (@results) {
    my ($seed, $violations, $counts) = @$result{qw(seed violations counts)};
    for my $rule (sort keys %$violations) {
        my @found = @{ $violations->{$rule} };
        is(scalar @found, 0, "seed $seed: rule $rule") or diag join "\n", splice @found, 0, 5;
    }
    cmp_ok($counts->{$_}, '>', 1, "seed $seed: there were $_") for sort keys %$counts;
    diag "SEED=$seed has left its records in $result->{kept}" if $result->{kept};
}

for my $part (qw(faults counts)) {
    my %totals;
    for my $numbers (map { $_->{$part} // {} } @results) {
        $totals{$_} += $numbers->{$_} for keys %$numbers;
    }
    note sum0(values %totals), " faults:" if $part eq 'faults';
    note $json->encode(\%totals);
}
if (my @seconds = sort { $a <=> $b } map { @{ $_->{takeovers} } } @results) {
    note sprintf "from a host's death to the successor's first commit, %d times: "
        . 'least %.1f s, median %.1f s, 90%% %.1f s, most %.1f s',
        scalar @seconds, map { $seconds[ $_ * $#seconds + 0.5 ] } 0, 0.5, 0.9, 1;
    timing_ok($seconds[-1], '<', 15, 'a successor serves within 15 seconds');
}
done_testing;
