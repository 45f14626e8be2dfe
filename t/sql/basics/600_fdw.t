#!/usr/bin/perl
# The foreign data wrapper against three real nodes: conflicts with other clients, cancels and
# timeouts while the cluster is paused, a cluster that is down, nodes killed under a scan, bulk loads,
# generic plans and leaks. sql/regress has what one session sees, and 601_cancelled_commit.t has
# cancelled commits. No timeout expires unless a check is about it.
#
# Tier: check
use strict;
use warnings;
use lib 't/lib';
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time);

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '50s', commit_timeout '50s'");

sub psql { return $postgres->run(@_); }
sub cairn { return $cluster->cairn(qw(--timeout 50s), @_); }

sub value {
    my ($sql) = @_;
    my ($code, $text, $problem) = psql($sql);
    diag $problem if $code ne '0';
    chomp $text;
    return $text;
}

value(<<SQL);
CREATE FOREIGN TABLE users (id bigint OPTIONS (key '1'), name text) SERVER cairn OPTIONS (prefix 'users/', format 'json');
SQL

subtest 'the same keys as the other doors' => sub {
    value("INSERT INTO users VALUES (42, 'Ann')");
    is((cairn('get', 'users/42'))[1], qq({"name":"Ann"}\n), 'a row is the JSON object that the command line reads');
    cairn('put', 'users/43', '{"name":"Bob","extra":[1]}');
    is(value('SELECT name FROM users WHERE id = 43'), 'Bob', 'and back');
    value("UPDATE users SET name = 'Bo' WHERE id = 43");
    is((cairn('get', 'users/43'))[1], qq({"name":"Bo","extra":[1]}), 'the rest of the object stays as it is');
    my $random = generate { chr int rand 256 } 1 << 20;
    my ($code) = cairn('put', 'blob', '-', { input => $random });
    is($code, 0, '1 MiB of random bytes is put');
    is(value("SELECT md5(value) FROM kvb WHERE key = 'blob'"), do { require Digest::MD5; Digest::MD5::md5_hex($random) }, 'and read equal');
    like((psql("SELECT value FROM kv WHERE key = 'blob'"))[2], qr/22021.*"blob"|22021:[^\n]*\n(?s:.*)"blob"/, 'as text it is NULL, and a warning names the key');
    value("DELETE FROM kvb WHERE key = 'blob'");
};

subtest 'a backend and another client' => sub {
    my $one = $postgres->session;
    # Runs a transaction that the command line overtakes, and returns the answers to its statements
    # and to COMMIT. An election can take the row lock away. That is another conflict, so it starts again.
    my $overtake = sub {
        my ($setup, $sql, @command) = @_;
        my @answers;
        wait_until('a transaction that keeps its locks', sub {
            cairn(@$setup);
            @answers = $one->ask("BEGIN; $sql");
            push @answers, (cairn(@command))[0], $one->ask('COMMIT');
            return "@answers" !~ /row lock was lost/;
        }, 120);
        is($answers[1], 0, "the command line does not wait for it (@command)");
        return @answers[ 0, 2 ];
    };
    my ($updated, $answer) = $overtake->([qw(put counter 0)], "UPDATE kv SET value = (value::int + 1)::text WHERE key = 'counter' RETURNING value", qw(put counter 7));
    is($updated, "1\n", 'one updates');
    like($answer, qr/ERROR:  40001:.*\n(?s:.*)DETAIL:  Key "counter" had version \d+ when it was read and has version \d+ now/, 'the later commit is told');
    is(value("SELECT value FROM kv WHERE key = 'counter'"), '7', 'the first commit stands');

    like(($overtake->([qw(put counter 0)], "DELETE FROM kv WHERE key = 'counter'", qw(del counter)))[1], qr/40001.*\n(?s:.*)is gone/, 'a row deleted meanwhile');

    like(($overtake->([qw(del same)], "INSERT INTO kv VALUES ('same', 'one')", qw(put same two)))[1],
         qr/23505.*\n(?s:.*)Key \(key\)=\(same\) already exists/, 'the same key inserted by both');
    is(value("SELECT value FROM kv WHERE key = 'same'"), 'two', 'the first commit stands');

    like(($overtake->([qw(put same 0)], "INSERT INTO kv VALUES ('m1', 'x'), ('m2', 'x'); UPDATE kv SET value = 'one' WHERE key = 'same'", qw(put same again)))[1],
         qr/^ERROR:  40001.*\n(?s:.*)Key "same" had version \d+ when it was read and has changed since/, 'a conflict among several keys');
    is(value("SELECT count(*) FROM kv WHERE key IN ('m1', 'm2')"), '0', 'nothing of it was applied');
    is($one->ask("INSERT INTO kv VALUES ('m1', 'x'), ('m2', 'x')"), '', 'without it');
    is($one->ask("DELETE FROM kv WHERE key IN ('m1', 'm2', 'same')"), '', 'and they are written');
    $one->close;

    # A counter under contention: what is acknowledged is counted.
    value("INSERT INTO kv VALUES ('n', '0')");
    my @children;
    for (1 .. 4) {
        my $pid = fork // die;
        if ($pid == 0) {
            my $session = $postgres->session;
            my $done = 0;
            while ($done < 25) {
                my $text = $session->ask("UPDATE kv SET value = (value::int + 1)::text WHERE key = 'n'");
                $done++ if $text eq '';
                POSIX::_exit(1) if $text ne '';
            }
            POSIX::_exit(0);
        }
        push @children, $pid;
    }
    my $failed = 0;
    for (@children) { waitpid $_, 0; $failed++ if $?; }
    is($failed, 0, 'no statement fails');
    is(value("SELECT value FROM kv WHERE key = 'n'"), '100', '100 increments of four sessions are 100');
};

subtest 'bulk' => sub {
    my $rows = join '', map { sprintf "bulk/%05d\tvalue %d\n", $_, $_ } 1 .. 10000;
    my ($code, undef, $problem) = psql("COPY kv (key, value) FROM stdin;\n$rows\\.\n");
    is($code, 0, 'COPY of 10,000 rows') or diag $problem;
    is(value("SELECT count(*), min(key), max(key) FROM kv WHERE key LIKE 'bulk/%'"), '10000|bulk/00001|bulk/10000', 'all are there');
    is(value("SELECT count(*) FROM (SELECT key, lag(key) OVER () AS before FROM (SELECT key FROM kv WHERE key LIKE 'bulk/%') s) t WHERE before >= key"),
       '0', 'in order, none twice');
    my ($again, undef, $text) = psql("BEGIN; COPY kv (key, value) FROM stdin;\nbulk/x\t1\nbulk/00077\t1\n\\.\nCOMMIT;\n");
    like($text, qr/23505.*\n(?s:.*)bulk\/00077/, 'a duplicate among copied rows is an error of the COPY');
    my $array = "SELECT count(*) FROM kv WHERE key = ANY (ARRAY(SELECT 'bulk/' || lpad(i::text, 5, '0') FROM generate_series(1, 10000) i))";
    is(value($array), '10000', 'an array of 10,000 keys');
    my ($trips) = value("EXPLAIN (ANALYZE, VERBOSE) $array") =~ /Round Trips: (\d+)/;
    cmp_ok($trips // 10000, '<=', 100, 'in batches: ' . ($trips // 'no') . ' round trips');
    is(value("WITH u AS (UPDATE kv SET value = value || '!' WHERE key LIKE 'bulk/%' RETURNING 1) SELECT count(*) FROM u"), '10000', 'UPDATE of all');
    is(value("SELECT count(*) FROM kv WHERE key LIKE 'bulk/%' AND value LIKE '%!'"), '10000', 'is committed');
    is(value("SET plan_cache_mode = force_generic_plan; PREPARE p(text) AS SELECT value FROM kv WHERE key = \$1;
              EXECUTE p('bulk/00001'); EXECUTE p('bulk/00002')"), "value 1!\nvalue 2!", 'generic plans');
    is(value("SELECT sum(n) FROM (SELECT count(*) AS n FROM generate_series(1, 300) i, LATERAL (SELECT 1 FROM kv WHERE key >= 'bulk/' || lpad(i::text, 5, '0') LIMIT 1) s GROUP BY i) t"),
       '300', '300 scans that are left early');
};

subtest 'memory' => sub {
    my $session = $postgres->session;
    my $bytes = "SELECT sum(total_bytes) FROM pg_backend_memory_contexts";
    my $lookups = "SELECT count(v) FROM (SELECT (SELECT value FROM kv WHERE key = 'bulk/' || lpad((i % 100 + 1)::text, 5, '0')) AS v FROM generate_series(1, 3000) i) s";
    $session->ask($lookups);
    my $before = $session->ask($bytes);
    is($session->ask($lookups), "3000\n", '3,000 rescans');
    my $peak = $session->ask("BEGIN; DECLARE c CURSOR FOR $lookups; FETCH 1 FROM c; $bytes; COMMIT");
    $peak =~ s/^3000\n//;
    cmp_ok($peak, '<', $before + (1 << 20), 'leave no memory behind');
    $session->close;
};

subtest 'descriptors' => sub {
    my $session = $postgres->session;
    chomp(my $pid = $session->ask('SELECT pg_backend_pid()'));
    my $open = sub { return scalar grep { (readlink // '') =~ /^socket|eventpoll|timerfd/ } glob "/proc/$pid/fd/*" }; # not PostgreSQL's files
    my $endpoints = $cluster->endpoints;
    $session->ask('SELECT count(*) FROM kv WHERE key = $$n$$');
    my $before = $open->();
    for my $i (1 .. 10) {
        $session->ask("CREATE SERVER s$i FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints'); CREATE FOREIGN TABLE f$i (key text) SERVER s$i");
        $session->ask("SELECT count(*) FROM f$i WHERE key = 'n'");
        $session->ask("ALTER SERVER s$i OPTIONS (ADD timeout '1s')") if $i % 2;
        $session->ask("DROP SERVER s$i CASCADE") if $i % 3;
    }
    $session->ask('SELECT 1');
    cmp_ok($open->(), '<=', $before + 6, 'altered and dropped servers leave none open'); # s6 is neither
    $session->ask("BEGIN; DECLARE c CURSOR FOR SELECT key FROM f6; FETCH 1 FROM c; ALTER SERVER s6 OPTIONS (ADD timeout '1s'); FETCH 1 FROM c; COMMIT");
    cmp_ok($open->(), '<=', $before, 'nor does one that was altered in use');
    value('DROP SERVER s3 CASCADE; DROP SERVER s6 CASCADE; DROP SERVER s9 CASCADE');
    $session->close;
};

# A signal takes effect some time after it was sent.
sub is_stopped {
    my ($pid) = @_;
    return !grep { open(my $file, '<', $_) or die "$_: $!"; <$file> !~ /\) T / } glob "/proc/$pid/task/*/stat";
}

subtest 'a paused cluster' => sub {
    my $session = $postgres->session;
    chomp(my $pid = $session->ask('SELECT pg_backend_pid()'));
    $session->ask('SELECT count(*) FROM kv WHERE key = $$n$$');
    $cluster->pause($_) for $cluster->nodes;
    wait_until("n$_ to stop", sub { is_stopped($cluster->pid($_)) }) for $cluster->nodes;
    for (['a scan', 'SELECT count(*) FROM kv'], ['a multi-get', "SELECT * FROM kv WHERE key IN ('a', 'b')"]) {
        my ($what, $sql) = @$_;
        my $start = time;
        # The error ends the setting, so that a stall cannot make a later statement time out.
        like($session->ask("BEGIN; SET LOCAL statement_timeout = '300ms'; $sql; ROLLBACK"),
             qr/57014.*statement timeout/, "statement_timeout ends $what");
        timing_ok(time - $start, '<', 3, 'in time');
    }
    $session->send("SELECT value FROM kv WHERE key = 'n'");
    $postgres->wait_blocked($pid);
    value("SELECT pg_cancel_backend($pid)");
    my $start = time;
    like($session->receive, qr/57014.*user request/, 'a cancel ends a get');
    timing_ok(time - $start, '<', 2, 'at once');
    $session->send("SELECT count(*) FROM kv");
    $postgres->wait_blocked($pid);
    value("SELECT pg_terminate_backend($pid)");
    $start = time;
    ok(wait_until('the backend to end', sub { value("SELECT count(*) FROM pg_stat_activity WHERE pid = $pid") eq '0' }),
       'a terminated backend ends');
    timing_ok(time - $start, '<', 5, 'at once');
    $cluster->resume($_) for $cluster->nodes;
    is(value("SELECT value FROM kv WHERE key = 'n'"), '100', 'the cluster goes on');
};

subtest 'nodes that die' => sub {
    my $session = $postgres->session;
    $session->ask("BEGIN; DECLARE c CURSOR FOR SELECT key FROM kv WHERE key LIKE 'bulk/%'");
    is($session->ask('FETCH 3 FROM c'), "bulk/00001\nbulk/00002\nbulk/00003\n", 'a scan begins');
    $cluster->kill9(1);
    my $rest = $session->ask('FETCH ALL FROM c');
    my @keys = split /\n/, $rest;
    is(scalar(grep { /^bulk/ } @keys) == 9997 || $rest =~ /ERROR:  (?:08|72000)/ ? 1 : 0, 1, 'after kill -9 of a node it goes on to the end, or says so; never a silent end')
        or diag substr($rest, 0, 500);
    $session->ask('ROLLBACK');
    is(value("INSERT INTO kv VALUES ('after', 'kill') RETURNING value"), 'kill', 'writes resume');
    is($session->ask("SELECT value FROM kv WHERE key = 'after'"), "kill\n", 'the same session reads again');

    # Only the server `brief` has short timeouts. A stall can exceed them, so its reads are awaited.
    value("CREATE SERVER brief FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '${\ $cluster->endpoints }', timeout '1s', commit_timeout '1s');
           CREATE FOREIGN TABLE brief (key text, value text) SERVER brief");
    my @brief = map { $postgres->session } 1 .. 3;
    my $await_read = sub {
        my ($reader) = @_;
        return wait_until('a read', sub { $reader->ask("SELECT value FROM brief WHERE key = 'n'") eq "100\n" }, 60);
    };
    $await_read->($_) for @brief;
    $cluster->kill9($_) for 2, 3;
    my $start = time;
    $brief[0]->send('SELECT count(*) FROM brief');
    $brief[1]->send("SELECT * FROM brief WHERE key = 'n'");
    $brief[2]->send("INSERT INTO brief VALUES ('down', 'x')");
    like($brief[0]->receive, qr/ERROR:  08\d\d\d/, 'with no node left a scan is an error');
    like($brief[1]->receive, qr/ERROR:  08\d\d\d/, 'and a get');
    like($brief[2]->receive, qr/ERROR:  08\d\d\d/, 'and an insert');
    timing_ok(time - $start, '<', 5, 'within the timeouts');
    $cluster->start($_) for $cluster->nodes;
    is($session->ask("SELECT value FROM kv WHERE key = 'n'"), "100\n", 'an idle session reconnects');
    ok($await_read->($_), 'so does one that has failed') for @brief;
    $_->close for $session, @brief;
};

done_testing;
