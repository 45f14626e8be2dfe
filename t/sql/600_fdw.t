#!/usr/bin/perl
# The foreign data wrapper against three real nodes: concurrency of two backends, cancelling and timeouts while the cluster is paused, a
# cluster that is down, nodes killed under a scan, bulk loads, generic plans, leaks. What one session sees is in sql/regress (610).
#
# Tier: check
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time);

my $cluster  = Cairn::Cluster->new(nodes => 3);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '5s', commit_timeout '5s'");

sub psql { return $postgres->run(@_); }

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
    is(($cluster->cairn('get', 'users/42'))[1], qq({"name":"Ann"}\n), 'a row is the JSON object that the command line reads');
    $cluster->cairn('put', 'users/43', '{"name":"Bob","extra":[1]}');
    is(value('SELECT name FROM users WHERE id = 43'), 'Bob', 'and back');
    value("UPDATE users SET name = 'Bo' WHERE id = 43");
    is(($cluster->cairn('get', 'users/43'))[1], qq({"name":"Bo","extra":[1]}), 'the rest of the object stays as it is');
    my $random = join '', map { chr int rand 256 } 1 .. 1 << 20;
    my ($code) = $cluster->cairn('put', 'blob', '-', { input => $random });
    is($code, 0, '1 MiB of random bytes is put');
    is(value("SELECT md5(value) FROM kvb WHERE key = 'blob'"), do { require Digest::MD5; Digest::MD5::md5_hex($random) }, 'and read equal');
    like((psql("SELECT value FROM kv WHERE key = 'blob'"))[2], qr/22021.*"blob"|22021:[^\n]*\n(?s:.*)"blob"/, 'as text it is NULL, and a warning names the key');
    value("DELETE FROM kvb WHERE key = 'blob'");
};

subtest 'a backend and another client' => sub {
    value("INSERT INTO kv VALUES ('counter', '0')");
    my $one = $postgres->session;
    $one->ask('BEGIN');
    is($one->ask("UPDATE kv SET value = (value::int + 1)::text WHERE key = 'counter' RETURNING value"), "1\n", 'one updates');
    is(($cluster->cairn('put', 'counter', '1'))[0], 0, 'the command line does not wait for it');
    my $answer = $one->ask('COMMIT');
    like($answer, qr/ERROR:  40001:.*\n(?s:.*)DETAIL:  Key "counter" had version \d+ when it was read and has version \d+ now/, 'the later commit is told');
    is(value("SELECT value FROM kv WHERE key = 'counter'"), '1', 'the first commit stands');

    $one->ask('BEGIN');
    $one->ask("DELETE FROM kv WHERE key = 'counter'");
    $cluster->cairn('del', 'counter');
    like($one->ask('COMMIT'), qr/40001.*\n(?s:.*)is gone/, 'a row deleted meanwhile');

    $one->ask('BEGIN');
    $one->ask("INSERT INTO kv VALUES ('same', 'one')");
    $cluster->cairn('put', 'same', 'two');
    like($one->ask('COMMIT'), qr/23505.*\n(?s:.*)Key \(key\)=\(same\) already exists/, 'the same key inserted by both');
    is(value("SELECT value FROM kv WHERE key = 'same'"), 'two', 'the first commit stands');

    $one->ask('BEGIN');
    $one->ask("INSERT INTO kv VALUES ('m1', 'x'), ('m2', 'x')");
    $one->ask("UPDATE kv SET value = 'one' WHERE key = 'same'");
    $cluster->cairn('put', 'same', 'again');
    like($one->ask('COMMIT'), qr/^ERROR:  40001.*\n(?s:.*)Key "same" had version \d+ when it was read and has changed since/, 'a conflict among several keys');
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
    value("ALTER SERVER cairn OPTIONS (SET timeout '60s', SET commit_timeout '60s')");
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
    value("ALTER SERVER cairn OPTIONS (SET timeout '5s', SET commit_timeout '5s')");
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

subtest 'a paused cluster' => sub {
    my $session = $postgres->session;
    my $pid = $session->ask('SELECT pg_backend_pid()');
    $session->ask('SELECT count(*) FROM kv WHERE key = $$n$$');
    $cluster->pause($_) for $cluster->nodes;
    my $start = time;
    like($session->ask("SET statement_timeout = '300ms'; SELECT count(*) FROM kv"), qr/57014.*statement timeout/, 'statement_timeout ends a scan');
    timing_ok(time - $start, '<', 3, 'in time');
    $start = time;
    like($session->ask("SELECT * FROM kv WHERE key IN ('a', 'b')"), qr/57014.*statement timeout/, 'and a multi-get');
    timing_ok(time - $start, '<', 3, 'in time');
    $session->ask('SET statement_timeout = 0');
    $session->send("SELECT value FROM kv WHERE key = 'n'");
    $postgres->wait_blocked($pid);
    run_command(['psql', '-Xqc', "SELECT pg_cancel_backend($pid)"]);
    $start = time;
    like($session->receive, qr/57014.*user request/, 'a cancel ends a get');
    timing_ok(time - $start, '<', 2, 'at once');
    # Connections that are silent for three seconds are closed, and a write would then never be sent.
    my $pause_afresh = sub {
        $cluster->resume($_) for $cluster->nodes;
        $cluster->wait_settled;
        $session->ask('SELECT count(*) FROM kv');
        $cluster->pause($_) for $cluster->nodes;
    };
    $pause_afresh->();
    $session->ask("UPDATE kv SET value = '5' WHERE false");
    $session->send("INSERT INTO kv VALUES ('cancelled', 'x')");
    $postgres->wait_blocked($pid);
    run_command(['psql', '-Xqc', "SELECT pg_cancel_backend($pid)"]);
    like($session->receive, qr/57014.*user request.*\n(?s:.*)may have been applied/, 'a cancelled commit says that it may have been applied');
    $pause_afresh->();
    $start = time;
    like($session->ask("SET statement_timeout = '300ms'; INSERT INTO kv VALUES ('late', 'x')"), qr/57014.*statement timeout(?s:.*)write to key "late" may have been applied/,
         'statement_timeout holds for the commit of a statement');
    timing_ok(time - $start, '<', 3, 'in time');
    $session->ask('SET statement_timeout = 0');
    $session->send("SELECT count(*) FROM kv");
    $postgres->wait_blocked($pid);
    run_command(['psql', '-Xqc', "SELECT pg_terminate_backend($pid)"]);
    $start = time;
    wait_until('the backend to end', sub { value("SELECT count(*) FROM pg_stat_activity WHERE pid = $pid") eq '0' });
    timing_ok(time - $start, '<', 5, 'the backend ends at once');
    pass('a terminated backend ends');
    $cluster->resume($_) for $cluster->nodes;
    $cluster->wait_ready;
    is(value("SELECT value FROM kv WHERE key = 'n'"), '100', 'the cluster goes on');
    value("DELETE FROM kv WHERE key IN ('cancelled', 'late')");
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
    wait_until('writes to resume', sub { (psql("INSERT INTO kv VALUES ('after', 'kill')"))[0] eq '0' || value("SELECT count(*) FROM kv WHERE key = 'after'") eq '1' }, 30);
    is($session->ask("SELECT value FROM kv WHERE key = 'after'"), "kill\n", 'the same session reads again');
    $cluster->start(1);
    $cluster->wait_ready;

    # Each statement waits for its timeout, so they run side by side.
    my ($getter, $inserter) = map { $postgres->session } 1, 2;
    $_->ask("SELECT * FROM kv WHERE key = 'n'") for $getter, $inserter;
    $cluster->kill9($_) for $cluster->nodes;
    my $start = time;
    $getter->send("SELECT * FROM kv WHERE key = 'n'");
    $inserter->send("INSERT INTO kv VALUES ('down', 'x')");
    like($session->ask("SELECT count(*) FROM kv"), qr/ERROR:  08\d\d\d/, 'with no node left a scan is an error');
    like($getter->receive, qr/ERROR:  08\d\d\d/, 'and a get');
    like($inserter->receive, qr/ERROR:  08\d\d\d/, 'and an insert');
    timing_ok(time - $start, '<', 25, 'within the timeouts');
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    is($_->ask("SELECT value FROM kv WHERE key = 'n'"), "100\n", 'the session reconnects') for $session, $getter, $inserter;
    $_->close for $session, $getter, $inserter;
};

done_testing;
