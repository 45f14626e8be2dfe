#!/usr/bin/perl
# Shows bulk loads. The rows that COPY and INSERT … SELECT write are sent while the statement runs,
# and the backend's memory does not grow with the values. The load is still one transaction: it is
# invisible before COMMIT and applied completely or not at all, whatever else the transaction did
# with the rows.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '20s', commit_timeout '20s'");
sub value { return $postgres->value("SET client_min_messages = error; $_[0]"); }
sub why { return value($_[0]) =~ /ERROR:  (\w+)/ ? $1 : '' }

my ($rows, $width) = (20_000, 1000);
my $new = "INSERT INTO t SELECT g, g, repeat('x', $width) FROM generate_series(1, $rows) g";
is(value("CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int, pad text) SERVER cairn OPTIONS (prefix 't/', format 'json')"), '', 'a table');

# Returns the backend's peak memory, in MiB.
my ($grown) = value(<<SQL) =~ /(\d+)\s*\z/;
CREATE FUNCTION peak() RETURNS bigint LANGUAGE sql AS \$\$ SELECT substring(pg_read_file('/proc/self/status') FROM 'VmHWM:\\s+(\\d+)')::bigint / 1024 \$\$;
SELECT peak() AS before \\gset
INSERT INTO t SELECT g, g, repeat('x', 8000) FROM generate_series(1, 15000) g;
SELECT peak() - :before;
SQL
cmp_ok($grown, '<', 80, "memory grows by $grown MiB for 120 MB of values");
is(value("TRUNCATE t; $new"), '', 'fewer rows');
is(value('SELECT count(*), sum(v), min(length(pad)) FROM t'), join('|', $rows, $rows * ($rows + 1) / 2, $width), 'all rows are there');

is(why("INSERT INTO t SELECT g, 0, repeat('y', $width) FROM generate_series($rows, 2 * $rows) g"), '23505', 'one row too many');
is(value("SELECT count(*) FROM t"), $rows, 'and none is written');

subtest 'the transaction sees what it has sent' => sub {
    my $begin = "TRUNCATE t; BEGIN; $new";
    is(value("$begin; SELECT count(*), sum(length(pad)) FROM t; SELECT pad = repeat('x', $width) FROM t WHERE id = $rows"), "$rows|" . $rows * $width . "\nt", 'in memory or not');
    is(value('SELECT count(*) FROM t'), 0, 'a rollback leaves nothing');
    is(value("$begin; UPDATE t SET v = -1 WHERE id % 1000 = 0; COMMIT; SELECT count(*) FROM t WHERE v = -1"), $rows / 1000, 'and may change it');
    is(value("$begin; SAVEPOINT a; DELETE FROM t WHERE id <= 30000; ROLLBACK TO a; DELETE FROM t WHERE id <= 10; COMMIT; SELECT count(*) FROM t"), $rows - 10, 'or take changes back');
    is(value("TRUNCATE t; BEGIN; SAVEPOINT a; $new; ROLLBACK TO a; INSERT INTO t VALUES (1, 1, 'z'); COMMIT; SELECT * FROM t"), '1|1|z', 'or all of it');
};

subtest 'others get in the way' => sub {
    is(value("TRUNCATE t; $new"), '', 'rows');
    my $session = $postgres->session;
    $session->ask($_) for 'BEGIN', "UPDATE t SET v = v + 1, pad = pad || 'u'";
    $cluster->cairn('put', 't/77', '{"v":0}');
    is(value("SELECT v FROM t WHERE id = 78"), 78, 'nobody sees it before COMMIT');
    $session->ask('SELECT 1 FROM t WHERE id = 1');
    like($session->ask('COMMIT'), qr/could not serialize/, 'a conflict');
    is(value("SELECT count(*) FROM t WHERE pad LIKE '%u'"), 0, 'and nothing is written');
};
subtest 'a value that is larger than a request' => sub {
    my $large = "repeat('0123456789', 1000000)";
    my $whole = "SELECT length(pad), pad = $large FROM t WHERE id = 1";
    is(value("TRUNCATE t; INSERT INTO t VALUES (1, 1, $large); $whole"), '10000000|t', 'INSERT, and its own transaction sees it');
    is(why("INSERT INTO t VALUES (1, 1, $large)"), '23505', 'a duplicate is one');
    is(value("UPDATE t SET v = v + 1 WHERE id = 1; SELECT v FROM t; $whole"), "2\n10000000|t", 'UPDATE of another member');
    my $session = $postgres->session;
    $session->ask($_) for 'BEGIN', 'UPDATE t SET v = 9 WHERE id = 1';
    my $second = $postgres->session->send('UPDATE t SET v = v + 5 WHERE id = 1');
    wait_until('the second client to wait for the row',
        sub { value('SELECT count(*) FROM pg_locks WHERE NOT granted') eq '1' });
    $session->ask('COMMIT');
    unlike($second->receive, qr/ERROR/, 'a second client waits for the first');
    is(value("SELECT v FROM t; $whole"), "14\n10000000|t", 'and changes what the first wrote');
    is(value("BEGIN; INSERT INTO t VALUES (2, 2, 'x'); INSERT INTO t VALUES (3, 3, $large); COMMIT"), '', 'beside others');
    is(value("INSERT INTO t SELECT i, i, CASE i WHEN 150 THEN $large ELSE repeat('x', 100000) END FROM generate_series(4, 200) i"), '', 'in a load, too');
    is(value("SELECT count(*), count(*) FILTER (WHERE pad = $large) FROM t"), '200|3', 'and all is written');
};

done_testing;
