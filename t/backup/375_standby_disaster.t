#!/usr/bin/perl
# Shows that a standby survives the loss of its source. Money moves through SQL and through files,
# beside hard links, a large file and TTLs, while nodes, `backup --follow` and `restore --follow` are
# killed at random. Then the whole source is killed, and the first attempt at promotion too. The
# promoted standby must equal the source at the newest layer's instant, and restores of random layers
# at theirs.
#
# The source keeps the history of all keys. After the promotion the test starts it again, only to
# read what it held at those instants.
#
# By default it runs one short round. STANDBY_ROUNDS=20 runs 20 rounds with 20 restores each. With
# STANDBY_CALM=60, both commands run undisturbed for the last minute, at the default interval.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use List::Util qw(sum0);
use POSIX ();
use Time::HiRes qw(time sleep);
use Time::Local qw(timegm);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Standby qw(must state_of);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(pick);

my $rounds   = $ENV{STANDBY_ROUNDS} // 1;
my $restores = $ENV{STANDBY_RESTORES} // ($ENV{STANDBY_ROUNDS} ? 20 : 3);
my $calm     = $ENV{STANDBY_CALM} // 0;
my @every    = $calm ? () : qw(--every 1s);
my ($accounts, $coins, $kills) = (20, 10, 8);
my $postgres = Cairn::Postgres->new(endpoints => '127.0.0.1:1', options => "timeout '5s'");

sub seconds_of {
    my ($year, $month, $day, $hour, $minute, $second) = $_[0] =~ /^(\d+)-(\d+)-(\d+)T(\d+):(\d+):([\d.]+)Z$/ or die "not a time: $_[0]";
    return timegm(0, $minute, $hour, $day, $month - 1, $year) + $second;
}

# --- The workloads. Each repeats a step until it is killed, and ignores errors.
my %workers;
my ($owner, $scratch) = ($$, tempdir(CLEANUP => 1));
END { kill 'KILL', keys %workers if $$ == $owner }

sub repeat {
    my ($step) = @_;
    my $seed = int rand 1e9;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        srand $seed;
        $ENV{TMPDIR} = $scratch;    # a worker that is killed leaves files
        $SIG{INT} = $SIG{TERM} = 'DEFAULT';
        for (my $count = 0; getppid == $owner; $count++) { eval { $step->($count) }; sleep 0.1 }
        POSIX::_exit(0);
    }
    $workers{$pid} = 1;
}

sub transfer_rows {
    my $change = "UPDATE kv SET value = (value::int + %d)::text WHERE key = 'bank/%d';";
    $postgres->run(join "\n", map {
        my $amount = 1 + int rand 9;
        sprintf "BEGIN; $change $change COMMIT;", -$amount, rand $accounts, $amount, rand $accounts;
    } 1 .. 5);
}

sub change_files {
    my ($mount, $count) = @_;
    my ($coin, $name) = (int rand $coins, 'link' . int rand 4);
    my ($from, $to) = map { $mount->path($_, $coin) } -e $mount->path('left', $coin) ? qw(left right) : qw(right left);
    rename $from, $to;
    unlink $mount->path($name) or link $to, $mount->path($name);
    write_bytes($to, "moved $count", O_WRONLY);
    write_bytes($mount->path('log'), "line $count\n", O_WRONLY | O_APPEND);
    if ($count % 4 == 0 && sysopen my $log, $mount->path('log'), O_WRONLY) {
        sysseek $log, int rand 9_000_000, 0;
        syswrite $log, "edit $count";
    }
}

# --- Comparing

# A restore renumbers linked files, so each gets the list of its names. A key whose TTL has ended by
# $now may or may not have been removed yet.
sub comparable {
    my ($state, $now) = @_;
    my %names;
    push @{ $names{ $state->{$_}{link} } }, $_ for grep { $state->{$_}{link} } sort keys %$state;
    for my $key (keys %$state) {
        my $row = $state->{$key};
        my @names = @{ $names{ delete $row->{link} // '' } // [] };
        $row->{names} = "@names" if @names > 1;
        delete $state->{$key} if $row->{expires_at} && seconds_of($row->{expires_at}) <= $now + 5;
    }
    return $state;
}

sub equals_source {
    my ($state, $source, $instant, $name) = @_;
    my ($expected, $now) = (state_of($source, '--at', $instant), time);
    is(sum0(map { $state->{$_}{value} } grep {m{^bank/}} keys %$state), 100 * $accounts, "$name has all the money");
    is(scalar(grep {m{^files/(left|right)/\d}} keys %$state), $coins, 'and each coin once');
    is_deeply(comparable($state, $now), comparable($expected, $now), "and equals the source at $instant");
}

sub run_round {
    my $directory = tempdir(CLEANUP => 1) . '/backup';
    my $source    = Cairn::Cluster->new(args => [qw(--partitions 16)]);
    # The standby frees replaced chunks soon, so the comparison would notice one that is still needed.
    my $standby = Cairn::Cluster->new(args => [qw(--partitions 32 --keep-replaced 1s)]);
    must($source, qw(history keep), '', qw(--for 1d));
    must($source, 'txn', { input => join '', map {"put bank/$_ 100\n"} 0 .. $accounts - 1 });
    must($source, qw(put files/log), { input => 'x' x 9_500_000 });
    $postgres->value("ALTER SERVER cairn OPTIONS (SET endpoints '${\ $source->endpoints}')");
    my $mount = Cairn::Mount->new(source => $source->endpoints . '/files');
    mkdir $mount->path($_) for qw(left right);
    write_bytes($mount->path('left', $_), 'new') for 0 .. $coins - 1;

    my %start = (
        backup  => sub { Cairn::Standby->start($source,  'backup',  $directory, '--follow', @every) },
        restore => sub { Cairn::Standby->start($standby, 'restore', $directory, '--follow', '--max-keys', pick(10, 100_000)) },
    );
    my %command = map { $_ => $start{$_}->() } sort keys %start;
    $command{restore}->wait_applied('\d+');
    repeat(\&transfer_rows);
    repeat(sub { change_files($mount, @_) });
    repeat(sub { $source->cairn('put', '--ttl', pick(qw(1s 3s 1h)), 'session/' . int rand 10, @_) });

    my @totals;
    for my $victim (map { pick($source, $standby, qw(backup restore)) } 1 .. $kills) {
        sleep rand 1.5;
        if (ref $victim) {
            my $n = pick($victim->nodes);
            $victim->kill9($n);
            sleep rand 0.5;
            $victim->start($n);
            $victim->wait_back($n);
        } else {
            is($command{$victim}->stop('KILL'), 'signal 9', "$victim ran until it was killed") or diag $command{$victim}->output;
            $command{$victim} = $start{$victim}->();
        }
        my ($exit, $out) = $standby->cairn(qw(--timeout 2s scan --snapshot -o jsonl bank/));
        push @totals, sum0(map { decode_json($_)->{value} } split /\n/, $out) if $exit eq '0';
    }
    is(join(' ', grep { $_ != 100 * $accounts } @totals), '', scalar(@totals) . ' reads of the standby saw whole layers');

    # The standby has caught up when it shows a write from after the last kill.
    wait_until('money to move', sub { must($source, qw(scan -o jsonl bank/)) =~ /"value":"(?!100")/ }, 120);
    must($source, qw(put calm yes));
    sleep $calm;
    wait_until('the standby to catch up', sub { ($standby->cairn(qw(get calm)))[0] eq '0' }, 120);
    my $list = sub { decode_json(must($standby, qw(restore --list -o json), $directory)) };
    wait_until('enough layers', sub { @{ $list->() } >= $restores }, 300);
    sleep rand($calm ? 10 : 1);

    my $lost_at = time;
    $source->signal($_, 'KILL') for $source->nodes;
    $source->reap($_) for $source->nodes;
    is($command{backup}->stop('KILL'), 'signal 9', 'the backup ran until the disaster') or diag $command{backup}->output;
    my $interrupted = Cairn::Standby->start($standby, 'restore', $directory, '--promote');
    sleep rand 0.5;
    $interrupted->stop('KILL');
    must($standby, 'restore', $directory, '--promote', { timeout => 120 });
    must($standby, qw(put after disaster));
    timing_ok(time - $lost_at, '<', 60, 'seconds until the standby serves');
    my @layers = @{ $list->() };
    timing_ok($lost_at - seconds_of($layers[-1]{moment}), '<=', 15, 'seconds of lost work');
    is($command{restore}->stop, 0, 'the follower ends') or diag $command{restore}->output;
    like(must($standby, qw(log after)), qr/after/, 'the history rule has recorded the first write');
    must($standby, qw(del after));
    my $state = state_of($standby);
    $standby->destroy;

    kill 'KILL', keys %workers;
    $source->start($_) for $source->nodes;
    $source->wait_ready;
    waitpid $_, 0 for keys %workers;
    %workers = ();
    $mount->destroy;
    ok(scalar(grep { m{^bank/} && $state->{$_}{value} != 100 } keys %$state), 'money has moved');
    equals_source($state, $source, $layers[-1]{point}, 'the promoted standby');

    for my $layer (map { splice @layers, rand @layers, 1 } 1 .. $restores) {
        my $fresh = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
        must($fresh, 'restore', '--at', $layer->{number}, $directory);
        equals_source(state_of($fresh), $source, $layer->{point}, "a restore of layer $layer->{number}");
        $fresh->destroy;
    }
    $source->destroy;
}

subtest("round $_", \&run_round) for 1 .. $rounds;
done_testing;
