#!/usr/bin/perl
# Shows that a COMMIT of several keys is atomic. Several sessions transfer money between accounts in
# different partitions while each node in turn is killed. The test also covers a COMMIT that is
# cancelled while no node answers, large transactions, and a COMMIT that fails between two servers.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time sleep);

my ($accounts, $each, $seconds) = (40, 100, 12);
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '5s', commit_timeout '5s'");
is($postgres->value(<<SQL), '', 'tables');
CREATE FOREIGN TABLE accounts (id int OPTIONS (key '1') NOT NULL, v int NOT NULL) SERVER cairn OPTIONS (prefix 'accounts/', format 'json');
INSERT INTO accounts SELECT g, $each FROM generate_series(1, $accounts) g;
SQL

# Reads all accounts atomically, in the `else` branch of a condition that is never true.
sub sum {
    my ($exit, $text, $why) = $cluster->cairn('--timeout', '10s', 'txn', { input => "if nobody present\n" . join '', map { "else accounts/$_\n" } 1 .. $accounts });
    return "exit $exit: $why" if $exit ne '4';
    my $sum = 0;
    $sum += $_ for $text =~ /"v":(-?\d+)/g;
    return $sum;
}

subtest 'transfers while nodes are killed' => sub {
    my (@children, %seen);
    for my $seed (1 .. 4) {
        pipe my $read, my $write or die;
        my $pid = fork // die;
        if ($pid == 0) {
            srand $seed;
            my ($session, $end, %count) = ($postgres->session, time + $seconds);
            $session->ask("SET deadlock_timeout = '50ms'");    # transfers lock their accounts in any order
            while (time < $end) {
                my ($from, $to, $amount) = (1 + int rand $accounts, 1 + int rand $accounts, 1 + int rand 9);
                my $text = join '', map { $session->ask($_) } 'BEGIN', "UPDATE accounts SET v = v - $amount WHERE id = $from",
                    "UPDATE accounts SET v = v + $amount WHERE id = $to", 'COMMIT';
                $count{ $text eq '' ? 'done' : $text =~ /ERROR:  (\w+)/ ? $1 : $text }++;
            }
            print $write join ' ', %count;
            close $write;
            POSIX::_exit(0);
        }
        push @children, [$pid, $read];
    }
    my ($end, $victim, $looked) = (time + $seconds - 2, 0, 0);
    while (time < $end) {
        $victim = $victim % 3 + 1;
        $cluster->kill9($victim);
        sleep 0.7;
        $cluster->start($victim);
        $cluster->wait_ready;
        my $sum = sum();
        next if $sum =~ /^exit 5/;    # the accounts kept changing until the timeout
        $looked++;
        is($sum, $accounts * $each, "n$victim was killed") if $sum ne $accounts * $each;
    }
    for my $child (@children) {
        my %count = split / /, readline $child->[1];
        $seen{$_} += $count{$_} for keys %count;
        waitpid $child->[0], 0;
    }
    note explain \%seen;
    is(sum(), $accounts * $each, "the sum holds, and held $looked times");
    is($postgres->value('SELECT sum(v), count(*) FROM accounts'), $accounts * $each . "|$accounts", 'and for SQL');
    cmp_ok($seen{done}, '>', 50, 'transfers were made');
    is(join(' ', grep { !/^(done|40001|40P01|08\d\d\d)$/ } keys %seen), '', 'errors say that nothing was done, or that nobody answers');
};

subtest 'a cancelled COMMIT' => sub {
    my $session = $postgres->session;
    chomp(my $pid = $session->ask('SELECT pg_backend_pid()'));
    $session->ask('BEGIN');
    $session->ask("UPDATE accounts SET v = -1000000 WHERE id IN (1, 2, 3)");
    $cluster->pause($_) for $cluster->nodes;
    $session->send('COMMIT');
    $postgres->wait_blocked($pid);
    my $start = time;
    run_command(['psql', '-Xqc', "SELECT pg_cancel_backend($pid)"]);
    my $text = $session->receive;
    timing_ok(time - $start, '<', 3, 'ends soon, though nobody answers');
    my ($tag, $id) = $text =~ /ERROR:  57014(?s:.*)DETAIL:  The transaction was applied either completely or not at all\. To find out which, run "cairn txn --cluster (\w{8}) --outcome (\S+)" within/;
    ok($id, 'says how to ask for the outcome') or diag $text;
    $cluster->resume($_) for $cluster->nodes;
    $cluster->wait_ready;
    my ($exit, $out, $err) = $cluster->cairn('txn', '--cluster', $tag // '', '--outcome', $id // '');
    is($postgres->value('SELECT count(*) FROM accounts WHERE v = -1000000'), $exit eq '0' ? 3 : 0, "what it says is so: exit $exit") or diag $out, $err;
    $session->close;
};

subtest 'a cancel after the first of two servers has committed' => sub {
    my $slow    = Cairn::Cluster->new(standalone => 1, shims => 1);
    my $session = $postgres->session;
    my $pid     = $session->ask('SELECT pg_backend_pid()') + 0;
    $session->ask(sprintf "CREATE SERVER slow FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '%s', commit_timeout '60s');"
        . 'CREATE FOREIGN TABLE slow (key text, value text) SERVER slow', $slow->endpoints);
    my $cancel = sub {
        my ($key, $writes) = @_;
        $session->ask("BEGIN; INSERT INTO kv VALUES ('$key', ''); $writes");
        $slow->shim(1, sync => 3e6);    # the check of the row locks must pass, and the commit must not
        $session->send('COMMIT');
        wait_until('the first commit', sub { $postgres->value("SELECT key FROM kv WHERE key = '$key'") eq $key });
        $slow->pause(1);
        $postgres->wait_blocked($pid);
        # Once it sleeps, it has read the first server's reply. A cancel before that would be too late.
        wait_until('the backend to sleep', sub { open my $stat, '<', "/proc/$pid/stat" or die $!; <$stat> =~ /\) S / });
        $postgres->value("SELECT pg_cancel_backend($pid)");
        my $text = $session->receive;
        $slow->kill9(1);
        return $text;
    };
    my $applied = 'writes were applied and cannot be rolled back';
    like($cancel->('first', "INSERT INTO slow VALUES ('a', ''), ('b', '')"),
        qr/57014.*\nDETAIL:  1 of 3 $applied\. Those to server "slow" may have been applied too.*--outcome \S/, 'while the second commits');
    $slow->shim(1, sync => 0);
    $slow->start(1);
    $slow->wait_ready;

    # After the UPDATE, the load is sent only by COMMIT.
    like($cancel->('second', "INSERT INTO slow VALUES ('1', 'x'); UPDATE slow SET value = '' WHERE key = '1'; "
            . "INSERT INTO slow SELECT g, repeat('x', 1000000) FROM generate_series(2, 40) g"),
        qr/57014.*\nDETAIL:  1 of 41 $applied.*\nHINT:  The transaction was partially applied/, 'before the second commits');
    $session->close;
};

# The hard links of a file have separate row locks, so the first server stands in for another writer.
subtest 'a conflict on the second of two servers' => sub {
    $cluster->cairn(qw(import -), { input => join '', map { qq({"key":"link$_","value":"1","link":"00000000000000aa"}\n) } 1, 2 });
    my $session = $postgres->session;
    $session->ask(sprintf "CREATE SERVER twin FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '%s'); "
        . 'CREATE FOREIGN TABLE twin (key text, value text) SERVER twin; TABLE kv LIMIT 1', $cluster->endpoints);
    like($session->ask("WITH first AS (UPDATE kv SET value = value::int + 1 WHERE key = 'link1') "
            . "UPDATE twin SET value = value || 0 WHERE key = 'link2'"),
        qr/NOTICE:.*not applied atomically.*ERROR:  40003: transaction was partially applied/s, 'is reported');
    is($session->ask("SELECT value FROM kv WHERE key = 'link1'"), "2\n", 'and does not repeat the write to the first');
    $session->close;
};

subtest 'many megabytes' => sub {
    my $session = $postgres->session;
    my $insert = "INSERT INTO kv SELECT 'large/' || g, repeat('x', 100000) FROM generate_series(%d, %d) g";
    is($session->ask(sprintf $insert, 1, 50), '', '5 MB');
    is($session->ask(sprintf $insert, 51, 400), '', '35 MB');
    is($session->ask("SELECT count(*), sum(length(value)) FROM kv WHERE key LIKE 'large/%'"), "400|40000000\n", 'all are there');
    like($session->ask(sprintf $insert, 400, 600), qr/ERROR:  23505/, 'a duplicate');
    is($session->ask("SELECT count(*) FROM kv WHERE key LIKE 'large/%'"), "400\n", 'is found before anything is written');
    $session->close;
};

done_testing;
