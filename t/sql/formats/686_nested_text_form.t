#!/usr/bin/perl
# Another program can store a composite's text form at any depth of a JSON value. ALTER TYPE must
# find it there, and must not mistake other strings for it.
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

sub alter {
    my ($value, $change) = @_;
    return sql("UPDATE kv SET value = '$value' WHERE key = 't/1'", 'BEGIN', "ALTER TYPE c $change", 'ROLLBACK');
}

is(sql(<<'END'), '', 'a table');
CREATE TYPE c AS (a numeric, b text);
CREATE TYPE other AS (x int, y int);
CREATE DOMAIN d AS c;
CREATE TYPE r AS RANGE (subtype = c);
CREATE TYPE holder AS (c c, d d, l c[], r r, o other, s text, j json);
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v c, l c[], h holder, hs holder[])
    SERVER cairn OPTIONS (prefix 't/', format 'json');
INSERT INTO t VALUES (1)
END

my @moves  = ('ADD ATTRIBUTE z int', 'DROP ATTRIBUTE a', 'DROP ATTRIBUTE a, ADD ATTRIBUTE z int');
my $rename = 'RENAME ATTRIBUTE a TO z';

for my $value (split /\s*\|\s*|\n/, <<'END') {
{"l":["(1.5,2)"]} | {"l":[[null],[" (1.5,2)"]]} | {"v":"\u00281.5,2)"} | {"h":{"c":"(1.5,2)"}}
{"h":{"\u0064":"(1.5,2)"}} | {"hs":[{},{"l":"{\"(1.5,2)\"}"}]} | {"h":{"r":"[\"(1.5,2)\",]"}}
END
    like(alter($value, $_), qr/\AERROR:  0A000: cannot add or drop an attribute/, "$value: $_") for @moves;
    is(alter($value, $rename), '', "$value: $rename");
}

my $harmless = '{"l":[{"b":"(1,2)"}],"h":{"l":"{}","o":"(1,2)","s":"(1,2)","j":["(1,2)"],"x":"(1,2)"}}';
is(alter($harmless, $_), '', "other strings: $_") for @moves, $rename;
is(alter('{"l":["(1,2,3)"]}', $moves[0]), '', 'text that has the new attribute already');

$session->close;
done_testing;
