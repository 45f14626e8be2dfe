#!/usr/bin/perl
# A composite that is stored in text form has its attributes by position. ALTER TYPE must not move them.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 8)]);
my $postgres =
    Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s', commit_timeout '30s'");
my $session = $postgres->session;

sub sql { return $session->value(@_) }

my $refused = qr/\AERROR:  0A000: cannot add or drop an attribute .* text form/;

for my $keeps (qw(true false)) {
    is(sql(<<"END"), '', "keep_fields is $keeps");
SET client_min_messages = error;
CREATE TYPE c AS (a json, b json);
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v c, w c[])
    SERVER cairn OPTIONS (prefix '$keeps/', format 'json', keep_fields '$keeps');
INSERT INTO t VALUES (1), (2)
END
    for my $set (q{v = ('1', 'null')}, q{v = NULL, w = '[0:0]={"(1,2)"}'}) {
        sql("UPDATE t SET $set WHERE id = 1");
        like(sql('BEGIN', "ALTER TYPE c $_", 'ROLLBACK'), $refused, "$set: $_")
            for 'ADD ATTRIBUTE z json', 'DROP ATTRIBUTE a', 'DROP ATTRIBUTE a, ADD ATTRIBUTE z json';
    }
    sql(qq{UPDATE kv SET value = '{"v":"(1,null,3)"}' WHERE key = '$keeps/1'},
        q{UPDATE t SET v = ('1e999999', '2') WHERE id = 2});
    is(sql('ALTER TYPE c ADD ATTRIBUTE z json', 'SELECT v FROM t ORDER BY id'), "(1,null,3)\n(1e999999,2,)",
        'JSON is no obstacle, nor is text from a server that has the attribute already');
    sql('DELETE FROM t WHERE id = 1', 'UPDATE t SET v = NULL', "ALTER TABLE t ADD d c DEFAULT '(1,2,3)'");
    like(sql('BEGIN', "ALTER TYPE c $_", 'ROLLBACK'), qr/$refused.*DROP missing/s, "the option missing: $_")
        for 'ADD ATTRIBUTE y json', 'DROP ATTRIBUTE a, ADD ATTRIBUTE y json';
    is(sql('UPDATE t SET d = d', 'ALTER TABLE t ALTER d OPTIONS (DROP missing)',
        'ALTER TYPE c ADD ATTRIBUTE y json', 'SELECT d FROM t'), '(1,2,3,)', 'the hint works');
    sql('DROP FOREIGN TABLE t', 'DROP TYPE c');
}

$session->close;
done_testing;
