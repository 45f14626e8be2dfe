#!/usr/bin/perl
# Shows that databases in encodings other than UTF-8 write and read the same bytes as all other
# clients. That covers keys, values, JSON members and their names, prefixes, and the bounds of
# scans. Text that an encoding cannot represent is reported, and does not hide other data.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
$ENV{PGCLIENTENCODING} = 'UTF8';

sub get { return ($cluster->cairn('get', $_[0]))[1]; }

sub in_database {
    my ($encoding, $test) = @_;
    my $name = lc $encoding;
    is($postgres->value("CREATE DATABASE $name ENCODING '$encoding' TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C'"), '', "a database in $encoding");
    local $ENV{PGDATABASE} = $name;
    my $endpoints = $cluster->endpoints;
    is($postgres->value(<<SQL), '', 'its tables');
CREATE EXTENSION cairn_fdw;
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints');
CREATE FOREIGN TABLE kv (key text COLLATE "C" NOT NULL, value text) SERVER cairn OPTIONS (prefix '$name/');
SQL
    $test->($name);
}

subtest 'LATIN1' => sub {
    in_database('LATIN1', sub {
        $postgres->value("INSERT INTO kv VALUES ('é', 'ü'), ('e', 'u'), ('ê', 'x')");
        is(get('latin1/é'), 'ü', 'the cluster has UTF-8');
        is($postgres->value("SELECT value, length(value) FROM kv WHERE key = 'é'"), 'ü|1', 'and gives it back');
        is($postgres->value("SELECT string_agg(key, '' ORDER BY key) FROM kv WHERE key IN ('é', 'ê')"), 'éê', 'several keys');
        is($postgres->value("SELECT count(*) FROM kv WHERE key LIKE 'é%'"), '1', 'a prefix');
        is($postgres->value("SELECT key FROM kv WHERE key > 'é'"), 'ê', 'a range');
        is($postgres->value("SELECT key FROM kv ORDER BY key"), "e\né\nê", 'the order');
        is($postgres->value("UPDATE kv SET value = value || 'ß' WHERE key = 'é' RETURNING value"), 'üß', 'an update');
        is(get('latin1/é'), 'üß', 'is UTF-8');

        is($postgres->value(<<SQL), '', 'a json table with a prefix and a member in the encoding');
CREATE FOREIGN TABLE j (id text OPTIONS (key '1') NOT NULL, "größe" int, t text, b jsonb, a text[]) SERVER cairn OPTIONS (prefix 'latin1/jé/', format 'json');
INSERT INTO j VALUES ('ä/ö', 5, 'ü', '{"ü": "é"}', '{ä}');
SQL
        is(get('latin1/jé/ä%2Fö'), qq({"größe":5,"t":"ü","b":{"ü": "é"},"a":["ä"]}\n), 'writes JSON in UTF-8');
        is($postgres->value('SELECT * FROM j'), 'ä/ö|5|ü|{"ü": "é"}|{ä}', 'and reads it');
        $cluster->cairn('put', 'latin1/jé/x', '{"t":"\u00fc","other":"€"}');
        is($postgres->value("SELECT t FROM j WHERE id = 'x'"), 'ü', 'escapes, beside text that the encoding lacks');
        $postgres->value("UPDATE j SET t = 'é' WHERE id = 'x'");
        is(get('latin1/jé/x'), '{"t":"é","other":"€"}', 'which stays when another member changes');

        $cluster->cairn('put', 'latin1/price', '5 €');
        $cluster->cairn('put', 'latin1/€', 'x');
        my ($exit, $out, $err) = $postgres->run("SELECT count(*), count(value) FROM kv WHERE key > 'k'");
        is($out, "3|2\n", 'a value that the encoding lacks is NULL, such a key is no row') or diag $err;
        like($err, qr/WARNING.*1 invalid value(?s:.*)latin1\/price.*LATIN1 has no character for the UTF-8 bytes 0xe2 0x82 0xac(?s:.*)skipped 1 record that is not a valid row/, 'both are told');
        like($postgres->value("ALTER SERVER cairn OPTIONS (ADD on_invalid 'error'); SELECT value FROM kv WHERE key = 'price'"),
             qr/ERROR:  22P02.*latin1\/price(?s:.*)0xe2 0x82 0xac/, 'or an error');
    });
};

subtest 'LATIN2, whose bytes sort otherwise' => sub {
    in_database('LATIN2', sub {
        $postgres->value("INSERT INTO kv SELECT k, k FROM unnest(ARRAY['ł', 'ż', 'á', 'ů', 'z', 'đ']) k");
        is(get('latin2/ł'), 'ł', 'stored in UTF-8');
        is($postgres->value("SELECT value FROM kv WHERE key = 'ů'"), 'ů', 'found by key');
        $postgres->value("CREATE TABLE native (key text COLLATE \"C\"); INSERT INTO native SELECT key FROM kv");
        for my $clause ('ORDER BY key', 'ORDER BY key DESC', "WHERE key > 'á' ORDER BY key", "WHERE key <= 'ł' ORDER BY key", "WHERE key ~<~ 'đ' ORDER BY 1") {
            is($postgres->value("SELECT key FROM kv $clause"), $postgres->value("SELECT key FROM native $clause"), "$clause is that of native tables");
        }
    });
};

subtest 'SQL_ASCII' => sub {
    in_database('SQL_ASCII', sub {
        $postgres->value("INSERT INTO kv VALUES ('é', 'ü')");
        is(get('sql_ascii/é'), 'ü', 'bytes that are UTF-8 pass');
        is($postgres->value("SELECT value FROM kv WHERE key = 'é'"), 'ü', 'both ways');
        like($postgres->value("INSERT INTO kv VALUES ('bad', E'\\xe9')"), qr/22021/, 'others are refused');
    });
};

done_testing;
