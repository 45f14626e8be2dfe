#!/usr/bin/perl
# Shows that an UPDATE that changes only the expiry of rows writes no values. So it works on rows of
# any size, on many at once, and together with other writes.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(sql);
use Digest::MD5 qw(md5_hex);
use Cairn::Json qw(decode_json);
use Test::More;

my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "write_bytes_max '12582912'");
sub ends { return sql("SELECT string_agg(key || ' ' || coalesce(to_char(expires_at AT TIME ZONE 'UTC', 'YYYY'), '-'), ', ' ORDER BY key) FROM t") }

my $large = join('', map { chr(97 + $_ % 23) } 1 .. 1000) x 9000;    # 9 MB
is(sql(q{CREATE FOREIGN TABLE t (key text COLLATE "C" NOT NULL, value text, version bigint, expires_at timestamptz) SERVER cairn OPTIONS (prefix 'ends/')}), '', 'a table');
$cluster->cairn('put', "ends/$_", { input => $large }) for 'a', 'b', 'c';
$cluster->cairn('put', 'ends/small', 'x');

is(sql("UPDATE t SET expires_at = '2100-01-01' WHERE key < 'd'"), '', 'several large rows, more than a transaction may write');
is(ends(), 'a 2100, b 2100, c 2100, small -', 'end then');
is(sql("BEGIN; UPDATE t SET expires_at = NULL WHERE key = 'a'; UPDATE t SET expires_at = '2101-01-01', value = 'y' WHERE key = 'small'; COMMIT"), '', 'one together with another write');
is(ends(), 'a -, b 2100, c 2100, small 2101', 'both are done');
is(sql("BEGIN; UPDATE t SET expires_at = '2102-01-01' WHERE key = 'b'; UPDATE t SET expires_at = '2103-01-01' WHERE key = 'b'; COMMIT"), '', 'twice');
is(sql("BEGIN; UPDATE t SET expires_at = '2104-01-01' WHERE key = 'c'; SAVEPOINT s; UPDATE t SET expires_at = '2105-01-01' WHERE key = 'c'; ROLLBACK TO s; COMMIT"), '', 'once taken back');
is(ends(), 'a -, b 2103, c 2104, small 2101', 'the last one counts');
is(md5_hex(($cluster->cairn('get', "ends/$_"))[1]), md5_hex($large), "$_ holds what it held") for 'a', 'b', 'c';

is(sql("BEGIN; UPDATE t SET value = 'new' WHERE key = 'small'; UPDATE t SET expires_at = '2106-01-01' WHERE key = 'small'; COMMIT"), '', 'a value, then its end');
is(sql("SELECT value FROM t WHERE key = 'small'") . ends(), 'newa -, b 2103, c 2104, small 2106', 'both are written');
is(sql("BEGIN; UPDATE t SET expires_at = '2107-01-01' WHERE key = 'small'; UPDATE t SET value = 'newer' WHERE key = 'small'; COMMIT"), '', 'an end, then a value');
is(sql("SELECT value FROM t WHERE key = 'small'") . ends(), 'newera -, b 2103, c 2104, small 2107', 'likewise');
is(sql("BEGIN; UPDATE t SET expires_at = NULL, value = value || 'z' WHERE key = 'a'; UPDATE t SET value = 'z' WHERE key = 'small'; COMMIT"), '', 'a large value and its end, beside another row');
is(sql("SELECT length(value) FROM t WHERE key = 'a'"), length($large) + 1, 'it is written');

my $session = $postgres->session;
$session->ask($_) for 'BEGIN', "UPDATE t SET expires_at = '2108-01-01' WHERE key = 'a'", 'SELECT count(*) FROM t';
$cluster->cairn('put', 'ends/a', 'of another');
like($session->ask('COMMIT'), qr/40001/, 'who has changed the row meanwhile is heard of');
is(decode_json(($cluster->cairn('get', '-o', 'json', 'ends/a'))[1])->{expires_at}, undef, 'and nothing is done');
done_testing;
