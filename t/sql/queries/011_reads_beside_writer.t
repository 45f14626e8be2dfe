#!/usr/bin/perl
# Counts the read snapshots and round trips of small indexed queries beside writes of other rows, with
# spread primaries. Writes of their own rows must still be seen.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use POSIX ();
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

# Validations fail during an election, so a node that a busy machine stalls must not count as failed.
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
$cluster->start($_) for $cluster->nodes;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
$cluster->wait_settled;

my $TABLE = <<'SQL';
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, price int, pad text) SERVER cairn
    OPTIONS (prefix 't/', format 'json', rows '100000');
SQL
my $ROWS = <<'SQL';
INSERT INTO t SELECT g, g, '' FROM generate_series(1, 2000) g;
CREATE INDEX ON t (id);
CREATE INDEX ON t (price);
SQL
is($postgres->value("$TABLE $ROWS"), '', 'a table');

my $NEWEST = 'SELECT id FROM t ORDER BY id DESC LIMIT 20';
my $PAGE   = 'SELECT id FROM t WHERE id > 1500 ORDER BY id LIMIT 20';
my $FIRST  = 'SELECT id FROM t ORDER BY price LIMIT 20';
my $EQUAL  = 'SELECT id FROM t WHERE price = 7';
my %rows   = ($NEWEST => [ reverse 1981 .. 2000 ], $PAGE => [ 1501 .. 1520 ], $FIRST => [ 1 .. 20 ], $EQUAL => [7]);

sub counter {
    my ($name) = @_;
    my $sum = 0;
    $sum += $_ for map { $cluster->node_status($_) =~ /"$name": ?(\d+)/ } $cluster->nodes;
    return $sum;
}

# Runs a query again and again, while another session runs the statements. Returns the number of runs,
# and their distinct results.
sub beside {
    my ($session, $sql, @statements) = @_;
    my $writer = fork // die "fork: $!";
    if ($writer == 0) {
        my $writing = $postgres->session;
        my $errors  = grep { $writing->ask($_) ne '' } @statements;
        $writing->close;
        POSIX::_exit($errors > 0);
    }
    my ($runs, %seen);
    do { $seen{ $session->value($sql) =~ tr/\n/ /r } = ++$runs } until waitpid $writer, POSIX::WNOHANG;
    is($?, 0, 'the writer has succeeded');
    return ($runs, sort keys %seen);
}

# Updates, inserts, deletes and transactions of the rows from 500 to 1400. Each statement has one key,
# so that the writer takes no read snapshot itself.
my @others = map {
    ("UPDATE t SET price = price + 1 WHERE id = 500 + $_", "DELETE FROM t WHERE id = 700 + $_",
        "INSERT INTO t VALUES (700 + $_, 900, '')",
        "BEGIN; UPDATE t SET pad = 'x' WHERE id = 900 + $_; DELETE FROM t WHERE id = 1100 + $_;"
            . " UPDATE t SET price = 800 WHERE id = 1300 + $_; COMMIT")
} 1 .. 40;

my $session = $postgres->session;
for my $sql ($NEWEST, $PAGE, $FIRST, $EQUAL) {
    like($session->ask("EXPLAIN $sql"), qr/Cairn Index/, "$sql uses an index");
    $session->ask($sql);
    my %before = map { $_ => counter($_) } qw(snapshots validations);
    my ($runs, @results) = beside($session, $sql, @others);
    my %used = map { $_ => counter($_) - $before{$_} } keys %before;
    note "$runs runs took $used{snapshots} read snapshots and $used{validations} requests to validate";
    is_deeply(\@results, ["@{ $rows{$sql} }"], 'it has one result beside a writer');
    # A stall of over two seconds fails a validation, and the next query then does not try.
    cmp_ok($used{snapshots}, '<=', 2, 'and needs no read snapshot');
    if ($sql =~ /ORDER BY id/) {
        cmp_ok($used{validations}, '<=', 6, 'nor a validation, so it takes one round trip');
    } else {
        cmp_ok($used{validations}, '>', 0, 'but is validated');
    }
}

# One row has the price 0, and each transaction passes it on to a row of any rank.
sub check_moving_row {
    my ($reader) = @_;
    $postgres->value('UPDATE t SET price = CASE id WHEN 100 THEN 0 ELSE id END WHERE id BETWEEN 100 AND 107');
    my @moves = map {
        my ($from, $to) = map { 100 + $_ % 8 } $_, $_ + 1;
        "UPDATE t SET price = CASE id WHEN $to THEN 0 ELSE id END WHERE id IN ($from, $to)";
    } 0 .. 99;
    my (undef, @results) = beside($reader, 'SELECT price FROM t ORDER BY price LIMIT 3', @moves);
    is_deeply(\@results, ['0 1 2'], 'a moving first row is seen exactly once');
}

check_moving_row($session);
$session->close;

done_testing;
