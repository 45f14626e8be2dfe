#!/usr/bin/perl
# Shows that a lock has one holder, and that a mount keeps what it accepted, through faults. Programs
# on three mounts use locks and files (t/lib/lock_programs.py). Meanwhile all nodes stop, a link is
# cut or slow, a quota is exceeded, and mounts are paused and killed. t/lib/lock_judge.py has the
# rules by which the programs' records are judged. One mount has -o soft,norecover.
#
# SEEDS=n runs n seeds from SEED on, each in about 90 seconds. A failed seed keeps its events, the
# mounts' logs and the saved files.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use POSIX qw(WNOHANG);
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC sleep);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Seed;
use Cairn::Short qw(pick);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my @hosts  = qw(a b c);
my %number = (a => 1, b => 2, c => 3);
my $json   = JSON::PP->new->canonical;
my @python = qw(python3 -BSE);
# BUILD may name a release without -o rescue or the guides' options, to see which rules it breaks.
my $has_rescue = (run_command([ bin('cairn-fuse'), '--help' ]))[1] =~ /\brescue=/;

my ($seed, $run, $cluster, %mounts, %links, %running);

sub shuffled {
    my @items = @_;
    return map { splice @items, rand @items, 1 } 1 .. @items;
}

sub start_programs {
    my ($command, $host) = @_;
    my $settings = $json->encode({ run => $run, host => $host, seed => $seed,
        name => $command eq 'work' ? $host : "$host-$command", directory => $mounts{$host}->path('work') });
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        setpgrp;
        exec @python, 't/lib/lock_programs.py', $command, $settings or POSIX::_exit(127);
    }
    $running{$pid} = "$command on $host";
}

sub programs_end {
    my ($name) = @_;
    my @problems;
    my $have_ended = sub {
        for my $pid (keys %running) {
            next if waitpid($pid, WNOHANG) != $pid;
            push @problems, "$running{$pid}: status $?" if $?;
            delete $running{$pid};
        }
        return !%running;
    };
    eval { wait_until('the programs', $have_ended, 120) } or push @problems, map {"$_ hangs"} values %running;
    kill 'KILL', map { -$_ } keys %running;
    %running = ();
    is("@problems", '', $name);
}

END { kill 'KILL', map { -$_ } keys %running }

sub announce {
    my ($text) = @_;
    symlink $text, "$run/next" and rename "$run/next", "$run/trouble" or die "trouble: $!";
}

# Runs the code, and records its time as a fault of that host.
sub fault {
    my ($kind, $host, $code) = @_;
    my $begin = clock_gettime(CLOCK_MONOTONIC);
    $code->();
    my $event = { event => 'fault', kind => $kind, host => $host, begin => $begin, at => clock_gettime(CLOCK_MONOTONIC) };
    open my $file, '>>', "$run/events" or die "events: $!";
    syswrite $file, $json->encode($event) . "\n";
    note sprintf '%s of %s for %.1f s', $kind, $host, $event->{at} - $begin;
}

sub change_link {
    my ($host, %change) = @_;
    $links{$host} = { %{ $links{$host} // {} }, %change };
    $cluster->host_link($number{$host}, %{ $links{$host} });
}

sub quota {
    my (@words) = @_;
    wait_until("quota @words", sub {
        my ($exit, undef, $err) = $cluster->cairn('quota', @words);
        return $exit eq '0' || $err =~ /no quota/;
    }, 60);
}

# Each of these begins a fault, calls $lasts with its duration, and ends it.
my %faults = (
    outage => sub {
        my (undef, $lasts) = @_;
        my ($stop, $start) = @{ pick([qw(kill9 start)], [qw(pause resume)]) };
        $cluster->$stop($_) for $cluster->nodes;
        $lasts->(13 + rand 2);
        $cluster->$start($_) for $cluster->nodes;
        $cluster->wait_ready;
    },
    cut => sub {
        my ($host, $lasts) = @_;
        change_link($host, is_cut => 1);
        $lasts->(14 + rand 2);
        change_link($host, is_cut => 0);
    },
    pause => sub {
        my ($host, $lasts) = @_;
        kill 'STOP', $mounts{$host}->pid;
        $lasts->(14 + rand 2);
        kill 'CONT', $mounts{$host}->pid;
    },
    kill => sub {
        my ($host, $lasts) = @_;
        my $mount = $mounts{$host};
        $mount->signal('KILL');
        is($mount->reap, 'signal 9', "mount $host was alive until it was killed");
        Cairn::Mount::detach($mount->root, 1);
        $lasts->(0.5);
        $mount->mount;
    },
    quota => sub {
        my (undef, $lasts) = @_;
        quota(qw(set work/ --bytes 4MiB));
        $lasts->(3 + rand 2);
        quota(qw(remove work/));
    },
);

sub inflict {
    my ($kind) = @_;
    my $host = $kind =~ /outage|quota/ ? 'all' : pick(@hosts);
    announce("$host coming");
    sleep 1.5;
    fault($kind, $host, sub { $faults{$kind}->($host, sub { announce("$host on"); sleep $_[0] }) });
    unlink "$run/trouble";
    sleep 1 + rand 2;
}

# Runs the code while one host has 10 Mbit/s and a round trip of 20 ms.
sub with_slow_link {
    my ($code) = @_;
    my $host = pick(@hosts);
    fault(slow => $host, sub {
        change_link($host, ms => 20, bytes_per_second => 1_250_000);
        $code->();
        change_link($host, ms => 0, bytes_per_second => 0);
    });
}

sub mount_host {
    my ($host, $is_soft) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints, program => bin('cairn-fuse'),
        options  => join(',', $has_rescue ? "rescue=$run/rescue-$host" : (), $is_soft ? 'soft,norecover' : ()),
        launcher => $cluster->host_launcher($number{$host}));
}

sub check_seed {
    srand $seed;
    rand for 1 .. 3;    # the first numbers of neighbouring seeds are alike
    $run     = tempdir('cairn-checker-XXXXXX', DIR => '/tmp');
    $cluster = Cairn::Cluster->new(nodes => 3, delay => 0, args => [qw(--partitions 16)]);
    my $soft = pick(@hosts);
    note "mount $soft has -o soft,norecover";
    %mounts = map { $_ => mount_host($_, $_ eq $soft) } @hosts;
    start_programs(prepare => 'a');
    programs_end('the files are created');

    start_programs(work => $_) for @hosts;
    sleep 2;
    my @kinds = shuffled(sort keys %faults);
    inflict($_) for splice @kinds, 0, rand 3;
    with_slow_link(sub { inflict($_) for splice @kinds, 0, 3 });
    inflict($_) for @kinds;
    write_bytes("$run/stop", '');
    programs_end('all programs end after the faults');

    # The default timeout of 5 seconds would turn a stall of this machine into an error.
    $cluster->wait_ready;
    start_programs(once => pick(grep { $_ ne $soft } @hosts));
    programs_end('every lock can be taken again');
    for my $host (@hosts) {
        is($mounts{$host}->unmount, 0, "mount $host ends");
        write_bytes("$run/mount-$host.log", $mounts{$host}->log_text);
    }
    $mounts{new} = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s', program => bin('cairn-fuse'));
    start_programs(survey => 'new');
    programs_end('a new mount reads every file');
    $_->destroy for values %mounts;
    write_bytes("$run/node-$_.log", $cluster->log_text($_)) for $cluster->nodes;
    $cluster->destroy;

    my ($exit, $out, $err) = run_command([ @python, 't/lib/lock_judge.py', "$run/events" ]);
    $exit eq '0' or die "the judge failed: $err";
    my ($violations, $counts) = @{ decode_json($out) }{qw(violations counts)};
    note $json->encode($counts);
    for my $rule (sort keys %$violations) {
        my @found = @{ $violations->{$rule} };
        is(scalar @found, 0, "rule $rule") or diag join "\n", splice @found, 0, 5;
    }
    cmp_ok($counts->{holds}{$_} // 0, '>', 3, "$_ was locked") for qw(count.lock state.lock journal.lock data table);
    cmp_ok($counts->{changes}{$_} // 0, '>', 3, "there were changes by $_") for qw(rewrite publish append edit);
    Test::More->builder->is_passing ? remove_tree($run) : diag "SEED=$seed has left its records in $run";
}

for (test_seed .. test_seed + ($ENV{SEEDS} // 1) - 1) {
    $seed = $_;
    subtest "seed $seed" => \&check_seed;
}
done_testing;
