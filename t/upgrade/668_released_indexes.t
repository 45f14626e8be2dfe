#!/usr/bin/perl
# Shows that the extension of 0.3.0 cannot write under a unique index that it would misread, and
# that it keeps enforcing the others. Nor does this extension give such an index to a node of 0.3.0.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Upgrade qw(released_build);
use Test::More;

my $released = released_build('0.3.0');
my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @server   = (endpoints => $cluster->endpoints, options => "timeout '60s'");
my %columns  = (padded => 'v char(4)', added => 'v text', plain => 'v varchar(4)');
my $tables   = join '', map {
    "CREATE FOREIGN TABLE $_ (id int OPTIONS (key '1'), $columns{$_}) "
        . "SERVER cairn OPTIONS (prefix '$_/', format 'json');"
} sort keys %columns;

my $new = Cairn::Postgres->new(@server);
is($new->value($tables . join('', map {"INSERT INTO $_ VALUES (1, 'a');"} keys %columns) . <<'SQL'),
ALTER TABLE added ADD org int NOT NULL DEFAULT 1;
CREATE UNIQUE INDEX ON padded (v);
CREATE UNIQUE INDEX ON added (org, v);
CREATE UNIQUE INDEX ON plain (v);
SQL
    '', 'this release creates the indexes');

my $old = do { local $ENV{BUILD} = $released; Cairn::Postgres->new(@server) };
is($old->value($tables), '', '0.3.0 has the tables, but not the added column');
for my $table (qw(padded added)) {
    like($old->value("INSERT INTO $table VALUES (2, 'a')"), qr/ERROR/, "it is refused in '$table'");
    note $old->value("INSERT INTO $table VALUES (2, 'b')");
    is($old->value("SELECT id FROM $table"), 1, 'has written nothing, and can read');
}
like($old->value("INSERT INTO plain VALUES (2, 'a')"), qr/23505/, 'it enforces another index');
is($old->value("INSERT INTO plain VALUES (2, 'b')"), '', 'and writes under it');

my $old_cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 16)]);
$old_cluster->program(1, "$released/bin/cairnd");
$old_cluster->start(1);
$old_cluster->wait_ready;
$new->select;
my $endpoints = $old_cluster->endpoints;
is($new->value(<<"SQL"), '', 'tables on a node of 0.3.0');
CREATE SERVER released FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$endpoints');
CREATE FOREIGN TABLE early (id int OPTIONS (key '1'), code char(4), v text) SERVER released
    OPTIONS (prefix 'early/', format 'json');
INSERT INTO early VALUES (1, 'a', 'a');
ALTER TABLE early ADD org int NOT NULL DEFAULT 1;
SQL
like($new->value('CREATE UNIQUE INDEX ON early (code)'),
    qr/0A000.*level 15/s, 'an index on char(n) is refused there');
is($new->value('CREATE UNIQUE INDEX ON early (org, v)'), '', 'one on an added column is created');
like($new->value("INSERT INTO early VALUES (2, 'b', 'a')"), qr/23505/, 'and enforced');
is($new->value("INSERT INTO early VALUES (2, 'b', 'b')"), '', 'the table can be written');
done_testing;
