#!/usr/bin/perl
# A simple UPDATE by key reports an error about its row only if that row is current. Here the row
# becomes outdated while the statement waits for an advisory lock, as if a deposed primary had
# supplied it. 193_unconfirmed_reads.t shows that a majority is asked.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;

my $cluster  = Cairn::Cluster->new(standalone => 1, timeout => '30s', args => [qw(--partitions 8)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s', commit_timeout '30s'");
my ($holder, $writer) = map { $postgres->session } 1, 2;
unlike($holder->ask(<<'SQL'), qr/ERROR/, 'a table');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), s text, v int, w int NOT NULL) SERVER cairn
    OPTIONS (prefix 't/', format 'json');
CREATE UNIQUE INDEX ON t (w);
INSERT INTO t VALUES (2, '', 0, 2)
SQL

for ([22003, 'v = v + 1', 2147483647], [23502, 'w = v', 'null'], [23505, 'w = v', 2], [23505, 'id = v', 2]) {
    my ($code, $set, $bad) = @$_;
    my $update = "UPDATE t SET s = pg_advisory_xact_lock(1)::text, $set WHERE id = 1";
    for my $sql ($update, "BEGIN; $update; COMMIT") {
        $holder->ask('DELETE FROM t WHERE id <> 2');
        $cluster->cairn('put', 't/1', qq({"v":$bad,"w":1}));
        like($writer->ask($sql), qr/ERROR:  $code/, "a current row: $sql");
        $holder->ask('SELECT pg_advisory_lock(1)');
        $writer->send($sql);
        wait_until('the statement to wait', sub { $postgres->value('SELECT count(*) FROM pg_locks WHERE NOT granted') eq '1' });
        $cluster->cairn('put', 't/1', '{"v":7,"w":1}');
        $holder->ask('SELECT pg_advisory_unlock(1)');
        like($writer->receive, qr/\A(ERROR:  40001|\z)/, 'an outdated row');
    }
}
$_->close for $holder, $writer;

done_testing;
