#!/usr/bin/perl
# Shows that a statement that fails among many pending reads uses no freed memory afterwards. The
# server's allocator overwrites what is freed, so that such a use crashes at once.
#
# Tier: short
use strict;
use warnings;
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $postgres = do {
    local $ENV{MALLOC_PERTURB_} = 165;
    Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
};
is($postgres->value(<<'SQL'), '', 'a table');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 't/', format 'json');
INSERT INTO t SELECT i, i FROM generate_series(900, 1100) i
SQL

my $many = 'ARRAY(SELECT generate_series(1, 1200))';
for (
    [ 23505, 'INSERT INTO t SELECT generate_series(1, 1200), 0' ],
    [ 22012, "SELECT 1 / (v - 1000) FROM t WHERE id = ANY ($many)" ],
    [ 22012, "UPDATE t SET v = 1 / (v - 1000) WHERE id = ANY ($many)" ],
    [ 22012, 'INSERT INTO t SELECT generate_series(1, 1200), 0 ON CONFLICT (id) DO UPDATE SET v = 1 / (t.v - 1000)' ],
) {
    my ($state, $statement) = @$_;
    my (undef, $out, $err) = $postgres->run("\\unset ON_ERROR_STOP\nLOAD 'cairn_fdw'; BEGIN; $statement; ROLLBACK; SELECT count(*) FROM t");
    like("$err$out", qr/ERROR:  $state.*^201$/ms, $statement);
}
done_testing;
