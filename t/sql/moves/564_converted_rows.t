#!/usr/bin/perl
# Shows that rows which a directory's rename has converted to chunks still work in SQL: in filters,
# aggregates, indexes and unique indexes, and when they are updated, given another key or deleted.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Mount qw(write_bytes);
use Cairn::Postgres;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
my $cluster  = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
my $mount    = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
sub sql { return $postgres->value("LOAD 'cairn_fdw'; $_[0]") }

is(sql(<<'SQL'), '', 'a table has an index and a unique index');
CREATE FOREIGN TABLE people (id int OPTIONS (key '1'), email text, team int) SERVER cairn
    OPTIONS (prefix 'live/people/', format 'json', keep_fields 'true');
CREATE UNIQUE INDEX people_email ON people (email);
CREATE INDEX people_team ON people (team);
SQL

# The rename converts the six large rows and some of the other files. It spares the newest ones.
mkdir $mount->path($_) or die "mkdir: $!" for qw(new new/people);
for my $id (1 .. 8) {
    my $padding = 'x' x ($id <= 6 ? 2_000_000 : 10);
    write_bytes($mount->path("new/people/$id"),
        sprintf '{"email":"p%d","team":%d,"notes":"%s"}', $id, $id % 2, $padding);
}
write_bytes($mount->path("new/other$_"), 'o' x 1_900_000) for 1 .. 30;
ok(rename($mount->path('new'), $mount->path('live')), 'the rows are renamed into it') or diag $!;

is(sql('SELECT id FROM people WHERE team = 1 ORDER BY id'), "1\n3\n5\n7", 'an index finds them');
is(sql(q{SELECT id FROM people WHERE email LIKE '%4'}), 4, 'so does a filter');
is(sql('SELECT count(*), sum(team), max(email) FROM people'), '8|4|p8', 'aggregates count them');
is(sql('SELECT email FROM people ORDER BY email LIMIT 2'), "p1\np2", 'they come in order');
like(sql(q{INSERT INTO people VALUES (9, 'p1', 0)}), qr/23505/, 'their unique values are taken');
like(sql(q{UPDATE people SET email = 'p2' WHERE id = 7}), qr/23505/, 'also for an update');
is(sql(q{INSERT INTO people VALUES (9, 'p1', 0)
    ON CONFLICT (email) DO UPDATE SET team = 5 RETURNING id}), 1, 'ON CONFLICT finds such a row');
is(sql(<<'SQL'), '', 'one transaction updates, renames, replaces and deletes them');
BEGIN;
UPDATE people SET team = 6 WHERE email = 'p2';
UPDATE people SET id = 30 WHERE id = 3;
INSERT INTO people VALUES (3, 'new', 0);
UPDATE people SET id = 40, team = 7 WHERE id = 4;
DELETE FROM people WHERE email = 'p5';
COMMIT;
SQL
is(sql(q{SELECT string_agg(concat_ws(':', id, email, team), ' ' ORDER BY id) FROM people}),
    '1:p1:5 2:p2:6 3:new:0 6:p6:0 7:p7:1 8:p8:0 30:p3:1 40:p4:7', 'with the right result');
cmp_ok(-s $mount->path("live/people/$_"), '>', 2_000_000, "row $_ keeps its other member")
    for 2, 30, 40;
is(($cluster->cairn(qw(check)))[0], 0, 'no large value is broken');

done_testing;
