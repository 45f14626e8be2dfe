#!/usr/bin/perl
# Shows that a transaction that exceeds the cluster's limit of 320 MiB fails with 54000 and applies
# nothing, although write_bytes_max would allow it. A load fails in the statement that passes the
# limit. 221_few_partitions.t has the limit on rows.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $options  = "timeout '60s', commit_timeout '60s', write_bytes_max '1GB'";
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => $options);
is($postgres->value(<<"SQL"), '', 'tables');
CREATE SERVER second FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '${\ $cluster->endpoints}', $options);
CREATE FOREIGN TABLE second_kv (key text, value text) SERVER second;
CREATE TABLE here (n int);
CREATE SEQUENCE produced;
SQL
my $session = $postgres->session;
my $refused = qr/ERROR:  54000: transaction is too large .*Nothing was applied.*HINT: .* in parts/s;
my $stored  = "SELECT (SELECT string_agg(key, ' ') FROM kv), count(*) FROM here";

# The 41st value passes the limit.
sub load {
    my ($table, $count) = @_;
    return "INSERT INTO $table SELECT 'big/' || nextval('produced'), repeat('x', 8200000) FROM generate_series(1, $count)";
}

# A key that is written twice keeps the wrapper from sending the rows before COMMIT.
sub write_twice { return "INSERT INTO $_[0] VALUES ('twice', ''); UPDATE $_[0] SET value = 'x' WHERE key = 'twice'" }

subtest 'a load' => sub {
    $session->ask("BEGIN; INSERT INTO kv VALUES ('kept', ''); SAVEPOINT s");
    like($session->ask(load('kv', 100)), $refused, 'fails in its statement');
    is($session->value('ROLLBACK TO s', 'SELECT last_value FROM produced'), 41, 'at the first row beyond the limit');
    is($session->ask("INSERT INTO kv SELECT 'part' || i, repeat('x', 5000000) FROM generate_series(1, 2) i; COMMIT"),
        '', 'after ROLLBACK TO, a smaller load commits');
    is($postgres->value($stored), 'kept part1 part2|0', 'without the refused rows');
    $postgres->value('TRUNCATE kv');
};

subtest 'rows that are sent at COMMIT' => sub {
    is($session->value('BEGIN', 'INSERT INTO here VALUES (1)', write_twice('kv'), load('kv', 41)), '', 'are accepted');
    like($session->ask('COMMIT'), $refused, 'and refused then');
    is($postgres->value($stored), '|0', 'nothing is stored');
};

subtest 'the second of two servers' => sub {
    $session->value('BEGIN', "INSERT INTO kv VALUES ('first', '')", write_twice('second_kv'), load('second_kv', 41));
    like($session->ask('COMMIT'), $refused, 'is too large');
    is($postgres->value($stored), '|0', 'and the first has not committed');

    $session->value('BEGIN', "INSERT INTO kv VALUES ('first', '')", load('second_kv', 17),
        "INSERT INTO second_kv VALUES ('large', repeat('x', 9000000))");
    unlike($session->ask('COMMIT'), qr/ERROR/, 'is large, but fits');
    is($postgres->value('SELECT count(*) FROM kv'), 19, 'and both commit');
};

done_testing;
