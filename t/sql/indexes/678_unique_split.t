#!/usr/bin/perl
# Shows that a commit that is too large for one transaction leaves no duplicate under a unique index,
# wherever it ends. A lock of another session stops it between its parts.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $options = "timeout '60s', commit_timeout '60s'";
my $pg = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "$options, write_bytes_max '1GB'");

# With other text in `endpoints`, this server shares no local locks, like one on another machine.
$pg->value(<<SQL);
CREATE SERVER alias FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '@{[ join ',', ($cluster->endpoints) x 2 ]}', $options);
CREATE FOREIGN TABLE alias_kv (key text, value text) SERVER alias;
CREATE FOREIGN TABLE alias_t (id int OPTIONS (key '1'), name text) SERVER alias OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), name text) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE UNIQUE INDEX ON t (name);
INSERT INTO t VALUES (1, 'a'), (9, 'z')
SQL
my ($writer, $other) = map { $pg->session } 1, 2;
my $pid = $writer->ask("LOAD 'cairn_fdw'; SELECT pg_backend_pid()") + 0;

sub rows { return $pg->value("SELECT string_agg(id || name, ' ' ORDER BY id) FROM t") }

# 328 MB that sort between the rows 1 and 9, and are no rows. The first part has five of them.
sub filler { return "INSERT INTO kv SELECT 't/5$_[0]' || i, repeat('x', 8200000) FROM generate_series(10, 50) AS i" }

sub is_waiting {
    return $pg->value("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $pid") eq 'Lock';
}

# Returns when the writer has applied a part, and waits for a key that the other session has locked.
# If that is the first written key of its partition, the writer notices the lock before any part.
# Each cluster hashes keys differently, so the next key is tried then.
sub stop_between_parts {
    my ($sql) = @_;
    for my $number (17 .. 50) {
        my $waits = 0;
        $other->ask("BEGIN; INSERT INTO alias_kv VALUES ('t/5a$number', '')");
        $writer->send($sql);
        wait_until('the first part', sub {
            $waits = is_waiting() ? $waits + 1 : 0;    # taking the locks also shows as a wait
            sleep 1 if $waits;
            return rows() ne '1a 9z' || $waits > 5;
        }, 120);
        return wait_until('the commit to wait', \&is_waiting, 120) if rows() ne '1a 9z';
        $pg->value("SELECT pg_cancel_backend($pid)");
        $writer->receive;
        $other->ask('ROLLBACK');
        note "the writer has waited for key $number before its first part";
    }
    die 'no lock has stopped the commit between its parts';
}

subtest 'a value passes to a row with a smaller key' => sub {
    stop_between_parts("DO \$\$ BEGIN UPDATE t SET name = 'y' WHERE id = 9; UPDATE t SET name = 'z' WHERE id = 1;"
        . "INSERT INTO t VALUES (8, 'new'); @{[ filler('a') ]}; END \$\$");
    is(rows(), '1z 9y', 'the first part has freed it');

    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    $other->ask('ROLLBACK');
    is($other->ask("INSERT INTO alias_t VALUES (7, 'new')"), '', 'another writer takes a value whose lock was lost');
    like($writer->receive, qr/ERROR:  40003: transaction was partially applied/, 'so no further part is applied');
    is(rows(), '1z 7new 9y', 'and there is no duplicate');
};

subtest 'two rows exchange their values' => sub {
    like($writer->ask("BEGIN; UPDATE t SET name = translate(name, 'yz', 'zy'); @{[ filler('b') ]}; COMMIT"),
        qr/ERROR:  54000: .*exchange unique values/, 'is refused');
    is(rows(), '1z 7new 9y', 'before anything is applied');
};

subtest 'all parts succeed' => sub {
    $writer->send("BEGIN; DELETE FROM t WHERE id = 9; INSERT INTO t VALUES (2, 'y'), (8, 'h'); @{[ filler('c') ]}; COMMIT");
    unlike(eval { $writer->receive } // "ERROR: $@", qr/ERROR/, "the commit's own locks stop no part");
    is(rows(), '1z 2y 7new 8h', 'the rows');
    is($pg->value("SELECT count(*) FROM kv WHERE key LIKE 't/5c%'"), 41, 'and the other keys');
};

done_testing;
