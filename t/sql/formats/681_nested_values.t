#!/usr/bin/perl
# A value reads back as it was written, however deep it is inside arrays and composites, and whatever
# the settings of the reading session. It is stored as JSON wherever JSON can express it.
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

sub create {
    my ($type) = @_;
    return "CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v $type) SERVER cairn "
        . "OPTIONS (prefix 't/', format 'json', keep_fields 'true')";
}

# Checks the value in a column of its type, and returns the stored member.
sub round_trip {
    my ($value, @settings) = @_;
    my $type = sql("SELECT pg_typeof($value)");
    sql('BEGIN', create($type), "INSERT INTO t VALUES (1, $value)", "CREATE TABLE l AS SELECT $value");
    my ($stored, $expected) = split /\n+/,
        sql("SELECT value FROM kv WHERE key = 't/1'", @settings, 'TABLE l');
    is(sql('SELECT v FROM t', 'ROLLBACK'), $expected, join ', ', $value, @settings);
    return $stored =~ s/\A\{"v":|\}\z//gr;
}

is(sql(<<'END'), '', 'the types');
CREATE DOMAIN doc AS jsonb;
CREATE TYPE part AS (gone int, b doc, j json, a int[]);
ALTER TYPE part DROP ATTRIBUTE gone;
CREATE DOMAIN weight AS real;
CREATE TYPE sample AS (f float8, w weight[]);
CREATE TYPE event AS (j json, d date);
CREATE TYPE whole AS (n int, parts part[])
END

for my $type (qw(json jsonb doc)) {
    round_trip("ARRAY[$_]::$type\[]")
        for q{'[1]', '[2]'}, q{'[1]', '2'}, q{'[]'}, q{'1', 'null', NULL}, q{NULL, '[1]'}, q{['[1]'], ['2']};
}
for my $part (q{'null', NULL, NULL}, q{NULL, 'null', NULL}, q{NULL, NULL, '[0:1]={1,2}'},
    q{NULL, '"\ud800"', NULL}, q{'"s"', '"s"', '{}'}, q{'[1]', '{"b":1,  "a":1e2,"b":1e999999}', '{{1},{2}}'}) {
    round_trip($_) for "ROW($part)::part", "ROW(1, ARRAY[NULL, ROW($part)::part])::whole";
}
round_trip($_)
    for q{'(-0,{-0})'::sample}, q{'(1e999999,2026-03-04)'::event}, q{'(" 1",)'::event},
    q{ARRAY['"\u0061\/"']::json[]}, q{ARRAY['1', '{} ']::json[]};
is(round_trip($_->[0]), $_->[1], 'it is stored as JSON')
    for [ q{ARRAY['{"b":1,"a":null}', '[]']::json[]}, '[{"b":1,"a":null},[]]' ],
    [ q{ROW('[null]', NULL, '{1}')::part}, '{"b":[null],"j":null,"a":[1]}' ],
    [ q{'{-0,NaN,NULL}'::float8[]}, '[-0,"NaN",null]' ], [ q{'{}'::real[]}, '[]' ];

round_trip(q{'[0:1]={a,NULL}'::text[]}, 'SET array_nulls = off');
round_trip($_, 'SET xmloption = document') for q{'a<b/>'::xml}, q{'{a}'::xml[]};
round_trip($_, 'CREATE TEMP TABLE kvb ()') for q{'kvb'::regclass}, q{'{kvb}'::regtype[]};
sql(create('int'), 'INSERT INTO t VALUES (1)', "ALTER TABLE t ADD a text[] DEFAULT '{NULL}'");
is(sql('SET array_nulls = off', 'SELECT a FROM t', 'SHOW array_nulls'), "{NULL}\noff", 'an absent member');

$session->close;
done_testing;
