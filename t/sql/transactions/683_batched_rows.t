#!/usr/bin/perl
# A statement's expressions cannot tell that the wrapper handles rows in batches.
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

is(sql(<<'END'), '', 'a table');
CREATE SEQUENCE q;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 't/', format 'json');
INSERT INTO t VALUES (1), (2), (3)
END

for ([ "nextval('q')", "currval('q')" ], [ "nextval('q')", 'lastval()' ],
    [ "set_config('my.n', id::text, true)::int", "current_setting('my.n')::int" ]) {
    my ($set, $get) = @$_;
    is(sql("UPDATE t SET n = $set RETURNING n = $get"), "t\nt\nt", "$get in RETURNING");
    is(sql("INSERT INTO t SELECT id, $set FROM t ON CONFLICT (id) DO UPDATE SET n = excluded.n - $get",
        'SELECT DISTINCT n FROM t'), '0', "$get in DO UPDATE");
}
is(sql("ALTER TABLE t ADD CHECK (tableoid = 't'::regclass)", 'INSERT INTO t VALUES (3), (4) ON CONFLICT DO NOTHING'),
    '', 'a constraint sees tableoid');

is(sql(<<'END'), '', 'a trigger with a condition');
CREATE TABLE fired (id int);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO fired VALUES (new.id); RETURN NULL; END';
CREATE TRIGGER note AFTER UPDATE ON t FOR EACH ROW WHEN (new.n = lastval()) EXECUTE FUNCTION note()
END
is(sql("UPDATE t SET n = nextval('q')", 'SELECT count(*) FROM fired'), 4, 'it fires for every row');
is(sql(<<'END'), '', 'a constraint, on a partition');
DROP TRIGGER note ON t;
ALTER TABLE t ADD CHECK (n = lastval()) NOT VALID;
CREATE TABLE p (id int, n int) PARTITION BY RANGE (id);
ALTER TABLE p ATTACH PARTITION t DEFAULT
END
is(sql($_), '', $_)
    for "UPDATE t SET n = nextval('q')",
    map { "INSERT INTO $_ SELECT g, nextval('q') FROM generate_series(1, 9) g ON CONFLICT DO NOTHING" } qw(t p);
is(sql(<<'END'), '', 'an identity column counts as nextval');
CREATE FOREIGN TABLE i (id int OPTIONS (key '1'), n int GENERATED ALWAYS AS IDENTITY CHECK (n = lastval()))
    SERVER cairn OPTIONS (prefix 'i/', format 'json');
INSERT INTO i VALUES (1), (2), (3) ON CONFLICT DO NOTHING
END

$session->close;
done_testing;
