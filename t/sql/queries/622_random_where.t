#!/usr/bin/perl
# Shows that foreign tables return the same rows as local tables. Both get the same random queries
# on key columns of every type, with ORs, IN lists, ranges, patterns, unusual values and ORDER BY.
# The queries also run after writes in the same transaction, from generic plans, and as joins. A
# failure prints its seed.
#
#   SEED=n ROUNDS=n prove -v t/sql/queries/622_random_where.t
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Short qw(pick);
use Test::More;

my $seed   = test_seed;
my $rounds = $ENV{ROUNDS} // 250;
note "SEED=$seed";

my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

# Values of each type. They are close together, so that conditions match rows.
my %values = (
    int => sub { pick(-12, -3, 0, 1, 2, 9, 10, 11, 12, 99, 100, 101, 119, 120, 1000, 1001, 2_000_000_000, -2_147_483_648, int(rand 150), int(rand 1500)) },
    text => sub { "'" . pick('', '.', '..', '...', 'a', 'ab', 'abc', 'a/b', 'a%', 'b', 'B', '%41', '0', '10', "a\x{7f}", 'é', 'éa', ' a', 'a b', '~', '.a') . "'" },
    date => sub { "'" . pick('infinity', '-infinity', '0044-03-15 BC', '0001-01-01', '9999-12-31', '10000-01-01', '20261-05-05',
        map { sprintf '2026-%02d-%02d', 1 + rand 3, 1 + rand 28 } 1 .. 12) . "'" },
    timestamptz => sub { "'" . pick('0001-01-01 00:00Z', '9999-12-31 23:59:59.999999Z', map { sprintf '2026-01-%02d %02d:00Z', 1 + rand 4, rand 24 } 1 .. 8) . "'" },
    uuid => sub { sprintf "'%08x-0000-4000-8000-0000000000%02x'", pick(0, 1, 15, 16, 255, 0xffffffff), int rand 30 },
    bytea => sub { "'\\x" . pick('', '00', '01', 'ab', 'ab00', 'ab01', 'ac', 'ff', 'ffff', sprintf('%02x', rand 256)) . "'" },
    boolean => sub { pick('true', 'false') },
);
my %infinite = (date => 1, timestamptz => 1);

# name => key columns. The table "raw" has one key column, whose bytes are the key.
my %tables = (
    raw  => ['text'],
    rawb => ['bytea'],
    i    => ['int'],
    t    => ['text'],
    d    => ['date'],
    ts   => ['timestamptz'],
    u    => ['uuid'],
    b    => ['bytea'],
    ti   => ['text', 'int'],
    bi   => ['boolean', 'int'],
    id   => ['int', 'date'],
    uti  => ['uuid', 'timestamptz', 'int'],
    bit  => ['boolean', 'int', 'text'],
);

sub columns { my ($table) = @_; return map { [ "k$_", $tables{$table}[$_] ] } 0 .. $#{ $tables{$table} }; }

sub literal { my ($type) = @_; return $values{$type}->() . ($type eq 'int' ? '' : "::$type"); }

sub bound {
    my ($type) = @_;
    return $infinite{$type} && rand() < 0.1 ? pick("'infinity'::$type", "'-infinity'::$type") : literal($type);
}

sub atom {
    my ($table) = @_;
    my ($name, $type) = @{ pick(columns($table)) };
    my $kind = rand;
    return "$name = " . literal($type) if $kind < 0.3;
    return "$name IN (" . join(', ', map { literal($type) } 1 .. 1 + rand 4) . ')' if $kind < 0.45;
    return "$name BETWEEN " . bound($type) . ' AND ' . bound($type) if $kind < 0.65;
    return "$name " . pick('<', '<=', '>', '>=') . ' ' . bound($type) if $kind < 0.85 || $type ne 'text';
    my $pattern = pick('a', 'ab', '.', '..', 'a/', 'é', '', 'A');
    return pick("$name LIKE '$pattern%'", "$name LIKE '$pattern'", "$name ~ '^" . ($pattern =~ s/\./\\./gr) . "'", "$name ~ '^(a|b)'", "starts_with($name, '$pattern')", "$name ~ '^a.*b\$'");
}

sub condition {
    my ($table, $depth) = @_;
    my $kind = rand;
    return atom($table) if $depth == 0 || $kind < 0.25;
    return '(' . join(' OR ', map { condition($table, $depth - 1) } 1 .. 2 + rand 2) . ')' if $kind < 0.6;
    if ($kind < 0.7) {
        my @columns = columns($table);
        return '(' . join(', ', map { $_->[0] } @columns) . ') IN (' . join(', ', map { '(' . join(', ', map { literal($_->[1]) } @columns) . ')' } 1 .. 1 + rand 3) . ')';
    }
    return '(' . join(' AND ', map { condition($table, $depth - 1) } 1 .. 2 + rand 2) . ')';
}

# Fixes all key columns but the last, and bounds that by about as many integers as the nodes look up.
sub numbers {
    my @columns = columns($_[0]);
    my $last = pop @columns;
    my $low = pick(int(rand 300) - 200, $values{int}->());
    return join ' AND ', (map { "$_->[0] = " . literal($_->[1]) } @columns),
        "$last->[0] BETWEEN $low AND " . ($low + pick(127, 128, 129, 1000, 2047, 2048, 8191));
}

# Create both tables with the same rows.
my $setup = "SET client_min_messages = error;\n";
for my $table (sort keys %tables) {
    my @columns = columns($table);
    my $collate = sub { $_[0] eq 'text' ? ' COLLATE "C"' : '' };
    my $list = join ', ', map { $_->[0] } @columns;
    $setup .= "CREATE TABLE n_$table (" . join(', ', map { "$_->[0] $_->[1]" . $collate->($_->[1]) } @columns) . ", v int, PRIMARY KEY ($list));\n";
    my $format = $table =~ /^raw/ ? '' : ", format 'json'";
    $setup .= "CREATE FOREIGN TABLE f_$table ("
        . join(', ', map { "$columns[$_][0] $columns[$_][1]" . ($format ? " OPTIONS (key '" . ($_ + 1) . "')" : " OPTIONS (role 'key')") . $collate->($columns[$_][1]) } 0 .. $#columns)
        . ($format ? ', v int' : ", v text OPTIONS (role 'value')") . ") SERVER cairn OPTIONS (prefix 'r/$table/'$format);\n";
    $setup .= "INSERT INTO n_$table VALUES (" . join(', ', map { literal($_->[1]) } @columns) . ", $_) ON CONFLICT DO NOTHING;\n" for 1 .. 120;
    $setup .= "INSERT INTO f_$table SELECT * FROM n_$table;\n";
}
my ($exit, undef, $problem) = $postgres->run($setup);
is($exit, 0, 'the tables are made') or diag $problem;

# Queries both tables. Markers separate the results in the output.
sub compare {
    my ($what, $before, $after, @queries) = @_;
    my $script = "SET client_min_messages = error;\n$before";
    $script .= join '', map { my $n = $_; "\\echo ===\n" . $queries[$n]->('n') . ";\n\\echo ---\n" . $queries[$n]->('f') . ";\n" } 0 .. $#queries;
    my ($code, $out, $err) = $postgres->run($script . $after);
    is($code, 0, "$what: all run") or diag $err;
    my @answers = split /^===\n/m, $out;
    shift @answers;
    my ($bad, $rows) = (0, 0);
    for my $n (0 .. $#answers) {
        my ($native, $foreign) = split /^---\n/m, $answers[$n];
        $rows += () = $native =~ /\n/g;
        next if $native eq ($foreign // '');
        diag $queries[$n]->('f') . "\nnative:\n$native" . "foreign:\n" . ($foreign // '') if $bad++ < 3;
    }
    is(scalar(@answers), scalar(@queries), "$what: all are answered");
    is($bad, 0, "$what: " . scalar(@queries) . " queries, $rows rows, all as native");
}

sub query {
    my $table = pick(sort keys %tables);
    my $where = condition($table, 2);
    $where = numbers($table) . pick('', " AND $where") if $tables{$table}[-1] eq 'int' && rand() < 0.4;
    my @columns = map { $_->[0] } columns($table);
    my $direction = pick('', ' DESC');
    my $order = join ', ', map { "$_$direction" } @columns;
    my $shape = rand;
    return sub { "SELECT count(*) FROM $_[0]_$table WHERE $where" } if $shape < 0.2;
    my $limit = $shape < 0.4 ? ' LIMIT ' . (1 + int rand 5) : '';
    return sub { 'SELECT ' . join(', ', @columns) . ", v FROM $_[0]_$table WHERE $where ORDER BY $order$limit" };
}

compare('stored rows', '', '', map { query() } 1 .. $rounds);
compare('generic plans', "SET plan_cache_mode = force_generic_plan;\n", '',
    map { my $q = query(); my $n = $_; sub { "PREPARE q$_[0]$n AS " . $q->($_[0]) . ";\nEXECUTE q$_[0]$n" } } 1 .. $rounds / 5);

my $writes = "BEGIN;\n";
for (1 .. 60) {
    my $table = pick(sort keys %tables);
    my $where = condition($table, 1);
    $where = numbers($table) . " AND $where" if $tables{$table}[-1] eq 'int' && rand() < 0.4;
    my $insert = join ', ', map { literal($_->[1]) } columns($table);
    my $kind = rand;
    for my $side ('n', 'f') {
        my $null = $table =~ /^raw/ ? "''" : 'NULL';
        $writes .= $kind < 0.4 ? "DELETE FROM ${side}_$table WHERE $where;\n"
            : $kind < 0.6 ? "UPDATE ${side}_$table SET v = 7 WHERE $where;\n"
            : "DELETE FROM ${side}_$table WHERE (" . join(', ', map { $_->[0] } columns($table)) . ") = ($insert);\nINSERT INTO ${side}_$table VALUES ($insert, 5);\n";
    }
}
compare('own writes', $writes, "COMMIT;\n", map { query() } 1 .. $rounds);
compare('after the commit', '', '', map { query() } 1 .. $rounds / 5);

sub join_query {
    my $table = pick(grep { !/^raw/ } sort keys %tables);
    my @columns = map { $_->[0] } columns($table);
    my $on = join ' AND ', map { "a.$_ = b.$_" } @columns[0 .. rand @columns];
    my $where = condition($table, 1) =~ s/\bk(\d)/a.k$1/gr;
    my $inner = rand() < 0.5 ? '' : ' AND ' . condition($table, 0) =~ s/\bk(\d)/b.k$1/gr;
    my $kind = pick('JOIN', 'LEFT JOIN', 'EXISTS', 'NOT EXISTS');
    return sub { "SELECT a.* FROM n_$table a WHERE $where AND $kind (SELECT FROM $_[0]_$table b WHERE $on$inner) ORDER BY a" } if $kind =~ /EXISTS/;
    return sub { "SELECT a.*, b.* FROM n_$table a $kind $_[0]_$table b ON $on$inner WHERE $where ORDER BY a, b" };
}
compare('joins', '', '', map { join_query() } 1 .. $rounds / 5);
# A high row estimate makes the planner look up keys.
$postgres->run(join '', map { "ALTER FOREIGN TABLE f_$_ OPTIONS (ADD rows '10000000');\n" } keys %tables);
compare('joins that look up', "SET enable_hashjoin = off; SET enable_mergejoin = off;\n", '', map { join_query() } 1 .. $rounds / 2);

my $changes = "SET enable_hashjoin = off; SET enable_mergejoin = off;\nBEGIN;\n";
for (1 .. 20) {
    my $table = pick(grep { !/^raw/ } sort keys %tables);
    my $on = join ' AND ', map { "a.$_->[0] = b.$_->[0]" } columns($table);
    my $where = condition($table, 1) =~ s/\bk(\d)/a.k$1/gr;
    my $n = int rand 100;
    $changes .= $n < 80 ? "UPDATE ${_}_$table b SET v = b.v + $n FROM n_$table a WHERE $on AND $where;\n" : "DELETE FROM ${_}_$table b USING n_$table a WHERE $on AND $where;\n"
        for 'f', 'n';
}
compare('changes through joins', "$changes;COMMIT;\n", '', map { query() } 1 .. $rounds / 5);
done_testing;
