#!/usr/bin/perl
# Arrays and composites that another program has stored read as they do in jsonb_populate_record.
# What that function refuses is refused too.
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

is(sql(<<'END'), '', 'the types');
CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
CREATE DOMAIN short AS varchar(2)[] CHECK (cardinality(VALUE) < 2);
CREATE DOMAIN price AS numeric(4, 1);
CREATE TYPE mixed AS (gone int, n int, t text, j json, f float8[], r regclass, d date);
ALTER TYPE mixed DROP ATTRIBUTE gone;
CREATE DOMAIN small AS mixed CHECK ((VALUE).n < 5);
CREATE TYPE nested AS (n positive, t short, f small)
END

my @values = split /\s*\|\s*|\n/, <<'END';
[] | [[]] | [[],[]] | [[],1] | [[],[1]] | [null] | [ 1e2 , -0 ] | [1.26,-0.00,-0.5] | [true] | ["1"] | ["abc"] | ["a\"\u0062"]
[[1,2],[3,null]] | [[1],[2,3]] | [[1],2] | [[1],null] | [1,[2,3]] | [[[[[[1]]]]]] | [[[[[[[1]]]]]]] | ["\u0000"]
["{1}"] | ["(1,,,,,)"] | [{"n":1e2},null] | [{"t":"]","n":2}] | ["kv"] | {} | {"n":1e2,"j":"a","f":[1e2]}
{"n":1.5} | {"n":0} | {"n":"x","\u006e":1,"other":[{}]} | {"t":1e2} | {"t":{"b":1,"a":2}} | {"f":"{1}"} | {"f":1}
{"r":"kv","d":"2026-03-04","j":null} | {"n":1,"t":["a"],"f":{"n":4}} | {"n":1,"t":["a","b"]} | {"n":1,"f":{"n":5}}
END
my $rows = join ', ', map { qq{('t/$_', '{"v":$values[$_]}')} } 0 .. $#values;
is(sql("INSERT INTO kv (key, value) VALUES $rows"), '', 'the values');

# Of a value with two faults, either may be reported.
sub outcome { return sql(@_) =~ s/\AERROR:  (22...|54000).*/invalid/sr =~ s/\A(ERROR:  \w+).*/$1/sr }

for my $type (qw(int[] text[] bool[] char(2)[] jsonb[] regclass[] positive[] price[] short short[] mixed mixed[] small nested)) {
    is(sql("CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v $type) SERVER cairn OPTIONS (prefix 't/', format 'json')"),
        '', "a column of $type");
    my (%got, %expected);
    while (my ($id, $value) = each @values) {
        $got{$value}      = outcome("SELECT v FROM t WHERE id = $id");
        $expected{$value} = outcome(qq{SELECT v FROM jsonb_populate_record(NULL::t, '{"v":$value}')});
    }
    is_deeply(\%got, \%expected, 'it reads the same');
    sql('DROP FOREIGN TABLE t');
}

$session->close;
done_testing;
