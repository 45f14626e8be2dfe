#!/usr/bin/perl
# Shows what the nodes do for a query, by the rows that they examine and send, and that filters are
# exact on the command line and over HTTP. It covers large values, hard links, expiry, snapshots,
# users' rights, and a node that dies.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until free_ports);
use Cairn::Postgres;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Test::More;

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $build   = $ENV{BUILD} // 'build';
my $ROWS    = 20_000;
my ($http)  = free_ports(1);
my $cluster = Cairn::Cluster->new(start => 0, args => ['--partitions', 16]);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$http") : ()) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

sub table_on {
    my ($server, $name) = @_;
    return "CREATE FOREIGN TABLE $name (id int OPTIONS (key '1'), n int, g text, pad text) SERVER $server "
        . "OPTIONS (prefix 't/', format 'json');\n";
}
is($postgres->value(table_on('cairn', 't') . <<END), '', 'the table is filled');
CREATE TABLE copy AS SELECT i AS id, i % 1000 AS n, 'g' || i % 7 AS g, repeat('x', 500) AS pad
    FROM generate_series(1, $ROWS) i;
INSERT INTO t TABLE copy;
END

my @QUERIES = (
    'SELECT id FROM TABLE WHERE n = 5 ORDER BY id',
    'SELECT g, count(*), sum(n), avg(n::bigint), max(id) FROM TABLE GROUP BY g ORDER BY g',
    'SELECT id FROM TABLE ORDER BY n DESC, id LIMIT 5',
    'SELECT md5(string_agg(id || pad, g ORDER BY id)) FROM TABLE WHERE n > 5',
);

sub agrees {
    my ($table, $what) = @_;
    is($postgres->value(join '', map { s/TABLE/$table/r . ";\n" } @QUERIES),
        $postgres->value(join '', map { s/TABLE/copy/r . ";\n" } @QUERIES), $what);
}

# Returns the plan, and the rows examined and sent.
sub plan_of {
    my ($query, $before) = @_;
    my $plan = $postgres->value(($before // '') . "EXPLAIN (ANALYZE, COSTS OFF) $query");
    return ($plan, $plan =~ /Node Rows Examined: (\d+)\s+Node Rows Sent: (\d+)/);
}

sub keys_where {
    my ($filter, @words) = @_;
    my ($exit, $out, $err) = $cluster->cairn('scan', '--keys-only', '--where', $filter, @words);
    return $exit eq '0' ? join ' ', split /\n/, $out : "$exit: $err";
}

subtest 'the nodes do the work' => sub {
    my ($plan, @counts) = plan_of('SELECT id FROM t WHERE n = 5');
    like($plan, qr/Node Filter: \(n = 5\)\s+Node Members: n\n/, 'EXPLAIN shows the filter and the members');
    # While a primary moves, a node forwards, and some rows are examined twice.
    cmp_ok($counts[0], '>=', $ROWS, 'all rows are examined');
    is($counts[1], 20, 'only matches are sent');
    ($plan, @counts) = plan_of('SELECT g, sum(n) FROM t WHERE n < 500 GROUP BY g');
    like($plan, qr/rows=7 loops.*Foreign Table: t\n.*Node Group Key: g\s+Node Aggregates: sum\(n\)/s, 'groups are merged in the client');
    is($counts[1], 0, 'and no row is sent');
    ($plan, @counts) = plan_of('SELECT * FROM t ORDER BY n DESC, id LIMIT 5');
    like($plan, qr/Node Top Rows By: n DESC, id/, 'the order is pushed');
    cmp_ok($counts[1], '<', 200, 'few candidates are sent');
    ($plan, @counts) = plan_of('EXECUTE q(5, 3)', 'SET plan_cache_mode = force_generic_plan;'
        . 'PREPARE q AS SELECT id FROM t WHERE n = $1 ORDER BY id LIMIT $2;');
    like($plan, qr/Node Filter: \(n = \$1\).*Node Top/s, 'a generic plan pushes its parameters');
    cmp_ok($counts[1], '<=', 20, 'and filters by them');
    ($plan, @counts) = plan_of('SELECT id FROM t WHERE n >= 0 LIMIT 3');
    cmp_ok($counts[0], '<', 1000, 'LIMIT without an order stops early');
    unlike((plan_of('SELECT sum(n) FROM t WHERE n = 5', 'SET cairn.pushdown = off;'))[0], qr/Node /, 'it can be turned off');
    agrees('t', 'results agree with a local table, also when too much matches to be gathered');
    is($postgres->value("SELECT count(*), sum(c) FROM (SELECT id, count(*) c, min(g COLLATE \"C\"), sum(n), max(n), min(n), "
        . "avg(n), count(n), count(g), count(pad), max(id), min(id), sum(id) FROM t GROUP BY id OFFSET 0) s"),
        "$ROWS|$ROWS", 'and when there are too many groups for one table');
};

subtest 'conditions that need a conversion' => sub {
    is($postgres->value(<<'END'), '', 'times around changes of the offset are stored');
CREATE TABLE local_times AS
    SELECT (row_number() OVER ())::int AS id, w, w::date AS d, w AT TIME ZONE 'UTC' AS z, nullif(i % 3, 2) = 1 AS b
    FROM unnest('{2018-02-18, 2018-11-04, 2011-12-30}'::timestamp[]) day, generate_series(-6, 6) i,
        LATERAL (VALUES (day + i * interval '30 min'), (day + i * interval '12 hours')) v (w);
CREATE FOREIGN TABLE times (id int OPTIONS (key '1'), w timestamp, d date, z timestamptz, b boolean)
    SERVER cairn OPTIONS (prefix 'times/', format 'json');
INSERT INTO times TABLE local_times;
CREATE FUNCTION differences() RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
    test text;
    differs boolean;
BEGIN
    FOR test IN SELECT DISTINCT format('%s %s %s', name, operator, constant)
        FROM local_times, LATERAL (VALUES ('d', '>', z + '3 hours'), ('w', '<=', z + '2 hours'),
            ('w', '>', z + '10 hours')) v (name, operator, at), format('timestamptz %L', at) constant
    LOOP
        EXECUTE format('SELECT (SELECT sum(id) FROM times WHERE %s) IS DISTINCT FROM '
            '(SELECT sum(id) FROM local_times WHERE %1$s)', test) INTO differs;
        IF differs THEN RETURN NEXT test; END IF;
    END LOOP;
END $$;
END
    is($postgres->value("SET timezone = '$_'; SELECT differences()"), '', "they compare as in a local table in $_")
        for qw(America/Sao_Paulo Pacific/Apia);
    is((plan_of("SELECT count(*) FROM times WHERE $_", "SET timezone = 'UTC';"))[2], 0, "the nodes evaluate $_")
        for 'z >= current_date', "d > now() - interval '7 days'", 'w < now()', 'b IS NOT TRUE';
    is((plan_of("SELECT id FROM t WHERE g LIKE 'g1%' AND n = 1"))[2], 3, 'and a prefix');
};

subtest 'a later page' => sub {
    my $query = 'SELECT id FROM TABLE ORDER BY n DESC, id LIMIT 3 OFFSET 500';
    like((plan_of($query =~ s/TABLE/t/r))[0], qr/Node Top Rows By/, 'is pushed');
    is($postgres->value($query =~ s/TABLE/t/r), $postgres->value($query =~ s/TABLE/copy/r),
        'the nodes also keep the rows that OFFSET skips');
};

subtest 'row security' => sub {
    is($postgres->value(<<'END'), '', 'a policy that the nodes cannot evaluate hides most rows');
CREATE TABLE guarded (id int, n numeric, g text) PARTITION BY RANGE (id);
CREATE FOREIGN TABLE part PARTITION OF guarded DEFAULT SERVER cairn OPTIONS (prefix 't/', format 'json');
ALTER FOREIGN TABLE part ALTER id OPTIONS (key '1');
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON guarded USING (g LIKE '%3');
CREATE ROLE tenant;
GRANT SELECT ON guarded TO tenant;
END
    my @query = ('SELECT id FROM guarded WHERE n = 5', 'SET ROLE tenant;');
    like((plan_of(@query))[0], qr/Keys Read: $ROWS\n/, 'EXPLAIN does not count the hidden rows that match');
    $postgres->value("ALTER POLICY own ON guarded USING (g = 'g3')");
    is((plan_of(@query))[2], 3, 'behind a pushed policy, the condition is pushed too');
};

subtest 'transactions' => sub {
    my ($reader, $writer) = ($postgres->session, $postgres->session);
    $reader->ask('BEGIN ISOLATION LEVEL SERIALIZABLE');
    is($reader->ask('SELECT count(*) FROM t WHERE n = -1'), "0\n", 'no row matches');
    $writer->ask('UPDATE t SET n = -1 WHERE id = 77');
    is($reader->ask('SELECT count(*) FROM t WHERE n = -1'), "0\n", 'nor later in the same snapshot');
    $reader->ask("INSERT INTO kv VALUES ('other', '')");
    like($reader->ask('COMMIT'), qr/40001/, 'a change to a row that the nodes dropped is a conflict');
    $reader->ask('BEGIN');
    is($reader->ask('SELECT id FROM t WHERE n = -1 ORDER BY g, n LIMIT 1 FOR UPDATE'), "77\n", 'a filtered row is locked');
    like($writer->ask('SELECT id FROM t WHERE n < 0 FOR UPDATE NOWAIT'), qr/55P03/, 'against others');
    $reader->ask('UPDATE t SET n = 77 WHERE n = -1; COMMIT');
    agrees('t', 'an UPDATE by a filter keeps the other members');
    $_->close for $reader, $writer;
};

subtest 'filters' => sub {
    is($postgres->value(<<'END'), '', 'odd values are stored');
INSERT INTO kv VALUES ('w/large', '{"pad":"' || repeat('x', 9 << 20) || '","a":1}');
INSERT INTO kv VALUES ('w/large2', '{"pad":"' || repeat('x', 9 << 20) || '","a":2}');
INSERT INTO kv VALUES ('w/movie', repeat('x', 9 << 20));
INSERT INTO kv VALUES ('w/file', '{"a":1}'), ('w/sub/x', '{"a":1.0}'), ('w/text', 'a = 1'), ('w/two', '{"a":2}'),
    ('deep/x', '{"a":' || repeat('[', 100000));
END
    my (undef, $linked) = run_command(["$build/t/ranges", $cluster->endpoints], input => "link w/file w/link\nlink w/two w/two2\n");
    is($linked, "ok\nok\n", 'hard links are made');
    $cluster->cairn('put', '--ttl', '1s', 'w/expiring', '{"a":1}');
    wait_until('a key to expire', sub { ($cluster->cairn('get', 'w/expiring'))[0] != 0 });
    my $all = 'w/file w/large w/link w/sub/x';
    is(keys_where('a = 1', 'w/', @$_), $all, "the client finishes what nodes cannot decide (@$_)")
        for [], ['--snapshot'], ['--consistency', 'stale'];
    is(keys_where('a = 1', 'w/', '--reverse', '--limit', 3), 'w/sub/x w/link w/large', 'the limit counts matches');
    is(keys_where('n = 5 and g = "g5"', '--from', 'e'), 't/14005 t/5 t/7005', 'rare matches over many pages');
    is(($cluster->cairn('scan', '--where', 'a = 2', 'w/two2'))[1], qq(w/two2\t{"a":2}\n), 'values are whole');
    like(keys_where('a = paid'), qr/^2: .*--where at byte 5: expected a number.*\n  a = paid\n      \^\n/s, 'an error points at its place');
    like(keys_where('a = 1', 'deep/'), qr/^1: .*key deep\/x is nested more than 256 deep/, 'deep nesting is refused');

    my $get = sub { decode_json((run_command(['curl', '-sS', "http://127.0.0.1:$http$_[0]"]))[1]) };
    my @entries;
    for (my $path = '/v1/kv?prefix=w/&limit=3&where=a+%3D+1'; $path;) {
        my $page = $get->($path);
        push @entries, @{ $page->{entries} };
        $path = $page->{next};
    }
    is(join(' ', map { $_->{key} } @entries), $all, 'HTTP keeps the filter from page to page');
    is($entries[0]{size}, 7, 'and shows real sizes');
    like(JSON::PP->new->encode($get->('/v1/kv?where=a+%3D')), qr/invalid where at byte 4/, 'and refuses a bad filter');
};

subtest 'a user with rights to parts of the range' => sub {
    my $folder = tempdir(CLEANUP => 1);
    $cluster->cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', "$folder/root");
    my (undef, $token) = $cluster->cairn('--token-file', "$folder/root", 'user', 'add', 'ann', '--raw-prefix', '--read', 't/10', '--read', 't/7');
    chomp $token;
    my $visible = q{id::text ~ '^(10|7)'};
    is($postgres->value("CREATE SERVER ann FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '" . $cluster->endpoints . "');\n"
        . "CREATE USER MAPPING FOR CURRENT_USER SERVER ann OPTIONS (token '$token');\n" . table_on('ann', 'hers')
        . join '', map { s/TABLE/hers/r . ";\n" } @QUERIES),
        $postgres->value(join '', map { s/TABLE/(SELECT * FROM copy WHERE $visible) c/r . ";\n" } @QUERIES),
        'queries see exactly those');
    local $ENV{CAIRN_TOKEN} = $token;
    is(keys_where('n = 5', 't/', '--reverse'), 't/7005 t/1005 t/10005', 'and so do filters');
};

subtest 'a node has died' => sub {
    my $session = $postgres->session;
    $session->ask("SET cairn.pushdown = on; $QUERIES[0]" =~ s/TABLE/t/r);
    $cluster->kill9(3);
    is($session->ask($QUERIES[1] =~ s/TABLE/t/r), $postgres->value($QUERIES[1] =~ s/TABLE/copy/r) . "\n",
        'a client with old routes gets each row once');
    $session->close;
};

done_testing;
