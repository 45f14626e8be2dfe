#!/usr/bin/perl
# Shows that pushdown changes no result. Random filters, aggregates and ORDER BY with LIMIT run with
# cairn.pushdown on, with it off, and on a local copy of the table. The first two must also agree in
# every error and warning. The records have duplicate members, escapes, nulls, huge numbers, values
# of the wrong type, invalid JSON, odd keys and a large value. The default seed is fixed.
#
#   SEED=n QUERIES=20000 prove -v t/sql/queries/661_random_pushdown.t
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Short qw(pick);
use Test::More;

my $seed    = test_seed;
my $queries = $ENV{QUERIES} // 200;
my $BATCH   = $queries < 5000 ? 200 : 1000;    # queries on the same records
$ENV{PGTZ} = 'Asia/Kolkata';
note "SEED=$seed";

my $cluster  = Cairn::Cluster->new(nodes => 3, args => ['--partitions', 16]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

sub some { my ($most, $make) = @_; return map { $make->() } 0 .. rand $most }

# For each column: the JSON that nodes convert, other JSON that is valid for it, JSON that is not,
# and constants for queries.
my @texts = ('', 'a', 'ab', 'b', 'B', 'é', "\xf0\x9f\x98\x80", 'a b', 'x' x 300);
my @integers = (0 .. 6, -1, -3, 100);
my %columns = (
    i => { type => 'int', plain => [@integers, 2147483647, -2147483648, '-0'],
        odd => ['"5"', '5.0', '3e0'], bad => [2147483648, '1.5', '"x"', 'true', '[]'],
        constants => [@integers, '3::smallint', 5000000000] },
    s => { type => 'smallint', plain => [@integers, 32767], odd => ['"2"'], bad => [32768],
        constants => \@integers },
    l => { type => 'bigint',
        plain => [@integers, '9223372036854775807', '-9223372036854775807', '4611686018427387904'],
        odd => ['-9223372036854775808', '1e18'], bad => ['9223372036854775808', '1' . '0' x 200],
        constants => [@integers, '9223372036854775807', '2.5'] },
    n => { type => 'numeric', plain => [qw(0 1 1.0 1.50 -2.25 0.000000000000000001 999999999999999999 -0.0)],
        odd => ['1e2', '1' . '0' x 30, '0.' . '3' x 25, '"NaN"', '1E-3', '7' x 150], bad => ['1e9999999', '"x"'],
        constants => [qw(0 1 1.5 -2.250 100 1e30 0.000000000000000001 'NaN' 0.3333333333333333333333333)] },
    m => { type => 'numeric(6,2)', plain => [qw(0 1 1.5 1.50 -0.01 9999.99)], odd => ['1.499', '"2"'],
        bad => ['10000', '9999.999'], constants => [qw(0 1 1.5 1.499 9999.99)] },
    t => { type => 'text COLLATE "C"',
        plain => [(map {qq("$_")} @texts), '"\u0061"', '"\u00e9"', '"\ud83d\ude00"', '"a\nb"', '"\"\\\\\/"'],
        odd => ['5', 'true', '{"a": 1}'], bad => ['"\u0000"', '"\ud800"'],
        constants => [(map {"'$_'"} @texts), "E'a\\nb'", "'5'"] },
    u => { type => 'text COLLATE "en-x-icu"', plain => [map {qq("$_")} qw(a A b B é z)], odd => ['1'], bad => [],
        constants => [map {"'$_'"} qw(a A b B é)] },
    v => { type => 'varchar(3)', plain => ['"a"', '"abc"', '""'], odd => ['"éé"', '"ab     "'],
        bad => ['"abcd"'], constants => ["'a'", "'abc'", "'éé'", "'ab '"] },
    b => { type => 'boolean', plain => [qw(true false)], odd => ['"yes"', '0'], bad => ['2'],
        constants => [qw(true false)] },
    d => { type => 'date', plain => [map {qq("$_")} qw(2024-02-29 2026-01-31 1969-12-31 0001-01-01 9999-12-31)],
        odd => ['"infinity"', '"2026-1-5"', '"0044-03-15 BC"'], bad => ['"2026-02-29"', '"1900-02-29"', '"0000-01-01"'],
        constants => [map {"'$_'"} qw(2024-02-29 2026-01-31 1970-01-01 infinity -infinity)] },
    z => { type => 'timestamptz',
        plain => [map {qq("$_")} qw(2026-01-01T00:00:00Z 2026-01-01T01:00:00+01:00 2025-12-31T18:30:00.5-05:30
            1969-12-31T23:59:59.999999+00:00 0001-01-01T00:00:00+15:59)],
        odd => ['"2026-01-01T00:00:00"', '"2026-01-01T00:00:00.0000005Z"', '"2025-12-31T23:59:60Z"'],
        bad => ['"2026-01-01T00:00:00+16:00"', '"2026-01-01T25:00:00Z"'],
        constants => [map {"'$_'"} '2026-01-01 00:00Z', '2026-01-01 00:00:00.5Z', '1970-01-01Z', 'infinity', '-infinity'] },
    w => { type => 'timestamp', plain => ['"2026-01-01T00:00:00"', '"2026-01-01 12:00:00.25"'],
        odd => ['"2026-01-01T00:00:00+02:00"'], bad => ['"soon"'], constants => ["'2026-01-01'", "'2026-01-01 12:00'"] },
    g => { type => 'uuid', plain => [map {qq("${_}0000000-0000-4000-8000-000000000000")} qw(0 9 a f)],
        odd => ['"A0000000-0000-4000-8000-000000000000"'], bad => ['"a"'],
        constants => [map {"'${_}0000000-0000-4000-8000-000000000000'"} qw(0 a b)] },
    f => { type => 'real', plain => [qw(0 1.5 -2e3)], odd => ['"NaN"', '1e30'], bad => ['1e39', '1e-60'],
        constants => [0, 1.5] },
    j => { type => 'jsonb', plain => ['1', '"a"', '[1,{"a":[]}]', '{}'], odd => ['[' x 300 . ']' x 300],
        bad => ['"\u0000"', '1e9999999'], constants => ["'1'", "'null'"] },
    p => { type => q{int OPTIONS (field 'o.p')}, plain => \@integers, odd => ['"4"'], bad => ['"x"'],
        constants => \@integers },
    r => { type => 'int NOT NULL DEFAULT 3', plain => \@integers, odd => [], bad => [], constants => \@integers },
);
my @names = sort keys %columns;
my %keys = (k => { constants => ["'a'", "'b'", "'é'", "'a%'"] }, id => { constants => [1, 5, 10, 50, 200] });
my %all = (%columns, %keys);
my @not_objects = ('', 'text', '[1]', '7', '{"i":1', '{"i":1,}', '{"i":01}', qq({"t":"\xff"}), qq({"t":"\t"}),
    '{"i":1}x', '{"t":"\x"}', '{"o":{"p":1]}', "{\"i\":1}\0", qq({"x":"\xed\xa0\x80"}), '{"x":tru}', '{"x":1.}');

sub member {
    my ($name, $odd_share, $bad_share) = @_;
    my ($column, $draw) = ($columns{$name}, rand);
    my $json = ($draw < $bad_share ? pick(@{ $column->{bad} })
        : $draw < $bad_share + $odd_share ? pick(@{ $column->{odd} })
        : $draw > 0.93 && $name ne 'r' ? 'null' : undef) // pick(@{ $column->{plain} });
    my $colon = pick(':', ':', ':', " :\n\t");
    return pick(qq("o":{"q":[1],"p"$colon$json}), qq("o":{"p":9,"p":$json}), qq("o.p":$json), '"o":7') if $name eq 'p';
    return (rand() < 0.05 ? sprintf('"\u%04x"', ord $name) : qq("$name")) . $colon . $json;
}

# Some records are long, so that pages end within a partition.
sub record {
    my ($bad_share) = @_;
    return pick(@not_objects) if rand() < 3 * $bad_share;
    my @present = ((grep { rand() < 0.85 } @names), grep { rand() < 0.05 } reverse @names);
    my @members = map { member($_, 0.03, $bad_share) } @present;
    splice @members, rand @members, 0, '"pad":"' . 'p' x 140_000 . '"' if rand() < 0.01;
    push @members, pick('"x":"\u0000"', '"x":1e99999', '"\ud800":1', '"x":{"i":[{"i":8}]}') if rand() < 0.05;
    return (rand() < 0.02 ? "\xef\xbb\xbf" : '') . '{' . join(pick(',', ', '), @members) . pick('}', "}\n");
}

# name => [prefix, options, the local table with the same rows if no error occurs]
my %tables = (
    clean    => ['clean', '',                          'clean'],
    paged    => ['clean', ", fetch_size '2'",          'clean'],
    nulls    => ['dirty', ", on_invalid 'null'",       'nulls'],
    skips    => ['dirty', ", on_invalid 'skip'",       'skips'],
    plain    => ['rare',  '',                          undef],
    errors   => ['rare',  ", on_invalid 'error'",      undef],
    excludes => ['clean', ", exclude '1*'",            'excludes'],
    large    => ['large', '',                          'large'],
);
my $definition = join ', ', q{k text OPTIONS (key '1') COLLATE "C"}, q{id int OPTIONS (key '2')},
    map {"$_ $columns{$_}{type}"} @names;

sub run_or_die {
    my ($exit, undef, $problem) = $postgres->run("SET client_min_messages = error;\n$_[0]", timeout => 300);
    BAIL_OUT("setup failed: $problem") if $exit ne '0';
}

run_or_die(join('', map { "CREATE FOREIGN TABLE f_$_ ($definition) SERVER cairn "
    . "OPTIONS (prefix '$tables{$_}[0]/', format 'json'$tables{$_}[1]);\n" } sort keys %tables) . <<'END');
CREATE FOREIGN TABLE f_documents (k text OPTIONS (key '1') COLLATE "C", id int OPTIONS (key '2'),
    doc jsonb OPTIONS (role 'document')) SERVER cairn OPTIONS (prefix 'dirty/', format 'json');
INSERT INTO kv VALUES ('large/a/99', '{"i":5,"pad":"' || repeat('p', 9 << 20) || '","t":"a"}');
END

sub load_records {
    my $sql = "SET cairn.pushdown = off;\nDELETE FROM kvb WHERE key <> 'large/a/99';\n";
    for (['clean', 120, 0], ['dirty', 120, 0.02], ['rare', 40, 0.002], ['large', 10, 0]) {
        my ($prefix, $count, $bad_share) = @$_;
        my @keys = map { pick(qw(a b é a%25)) . "/$_" } 1 .. $count;
        push @keys, 'a/x', 'a/007', 'a/1/2', 'b' if $bad_share > 0.01;
        push @keys, 'a/2000000000';
        $sql .= 'INSERT INTO kvb VALUES ' . join(",\n", map { '(' . Cairn::Postgres::bytes("$prefix/$_") . ', '
            . Cairn::Postgres::bytes(record($bad_share)) . ')' } @keys) . ";\n";
    }
    $sql .= "DROP TABLE IF EXISTS n_$_;\nCREATE TABLE n_$_ AS TABLE f_$_;\n"
        for qw(clean nulls skips excludes large documents);
    run_or_die($sql);
}

# --- Queries. A constant is written <<so>>, because it may become a parameter.

sub constant { return rand() < 0.03 ? 'NULL' : '<<' . pick(@{ $all{ $_[0] }{constants} }) . '>>' }
sub column { return pick(@names, qw(i i t t k id)) }

sub atom {
    my ($name, $draw) = (column(), rand);
    my $operator = pick(qw(= = <> < <= > >=));
    return "$name $operator " . constant($name) if $draw < 0.5;
    return constant($name) . " $operator $name" if $draw < 0.6;
    return $name . pick(' IN (', ' NOT IN (') . join(', ', some(4, sub { constant($name) })) . ')' if $draw < 0.75;
    # From 17 on, the planner answers these from NOT NULL, although invalid values read as NULL.
    return $name . pick(' IS NULL', ' IS NOT NULL') if $draw < 0.87 && $name ne 'r';
    return pick(qw(t u v k)) . pick(' LIKE ', ' NOT LIKE ') . pick(map {"'$_'"} qw(a% é% ab% % a_% a %b))
        if $draw < 0.89;
    return 'b IS ' . pick('', 'NOT ') . pick(qw(TRUE FALSE UNKNOWN)) if $draw < 0.91;
    return pick(qw(d w z)) . " $operator " . pick(qw(date timestamp timestamptz)) . ' '
        . constant(pick(qw(d w z))) =~ s/NULL|<<(.*)>>/$1 \/\/ "'epoch'"/er if $draw < 0.94;
    return pick('b', 'NOT b', 'i = s', 'i % 2 = 0', "i = ANY ('{}')", "i <> ALL (NULL::int[])",
        'id BETWEEN 3 AND 300', "u COLLATE \"C\" < 'a'", "t COLLATE blind = 'A'", "z < now() - interval '1 day'",
        '6 / s > 1');
}

sub condition {
    my ($depth, $atom) = @_;
    my $draw = rand;
    return $atom->() if $depth == 0 || $draw < 0.4;
    return 'NOT (' . condition($depth - 1, $atom) . ')' if $draw < 0.5;
    return '(' . join(pick(' AND ', ' OR '), map { condition($depth - 1, $atom) } 0 .. 1 + rand 2) . ')';
}

sub aggregate {
    my $draw = rand;
    return 'count(*)' if $draw < 0.2;
    return 'count(' . column() . ')' if $draw < 0.3;
    return pick(qw(sum avg)) . '(' . pick(qw(i s l n m p r id)) . ')' if $draw < 0.7;
    return pick(qw(min max)) . '(' . pick(qw(i s l m t u v d z w p k id)) . ')';
}

sub direction { return pick('', ' DESC') . pick('', '', ' NULLS FIRST', ' NULLS LAST') }

sub limit {
    my $count = pick(0, 1, 1, 3, 10, 5000);
    return "LIMIT <<$count>>" . (rand() < 0.3 ? ' OFFSET <<' . pick(0, 2) . '>>' : '');
}

sub document_query {
    my $atom = sub { pick("doc->>'t' = " . constant('t'), "doc->>'u' IS NULL", "doc->>'v' IN ('a', '5')") };
    my $where = condition(1, $atom);
    return pick("SELECT id, doc->'i' FROM TABLE WHERE $where ORDER BY id, k",
        "SELECT doc->>'u', count(*) FROM TABLE WHERE $where GROUP BY 1 ORDER BY 1",
        "SELECT id FROM TABLE WHERE $where ORDER BY doc->>'t' COLLATE \"C\" DESC, id, k LIMIT 4",
        "SELECT sum((doc->>'r')::int) FROM TABLE WHERE (doc->>'r')::int > 2 AND $where");
}

# Returns the statement, in which TABLE stands for the table, and whether its order is defined.
sub table_query {
    my $from = 'FROM TABLE' . (rand() < 0.75 ? ' WHERE ' . condition(2, \&atom) : '');
    $from .= ($from =~ /WHERE/ ? ' AND' : ' WHERE') . " k = 'a' AND id BETWEEN <<" . pick(-90, 5, 50) . '>> AND <<200>>'
        if rand() < 0.15;    # the nodes look these keys up
    my $list = join ', ', some(3, \&column);
    my $draw = rand;
    return ("SELECT $list $from" . pick('', ' LIMIT 5'), 0) if $draw < 0.1;
    return ('SELECT ' . pick($list, $list, '*') . " $from ORDER BY k" . pick('', ' DESC') . ', id', 1) if $draw < 0.3;
    if ($draw < 0.6) {
        my $order = join ', ', some(2, sub { column() . direction() });
        return ("SELECT k, id, $list $from ORDER BY $order, id" . direction() . ', k ' . limit(), 1) if $draw < 0.55;
        return ("SELECT id FROM (SELECT id $from ORDER BY $order FETCH FIRST 3 ROWS WITH TIES) s ORDER BY 1", 1);
    }
    my $aggregates = join ', ', some(4, \&aggregate);
    return ("SELECT $aggregates $from", 1) if $draw < 0.7;
    my $groups = join ', ', some(2, sub { pick(qw(i s l m t u v b d z w g p r k)) });
    my $having = pick('', '', ' HAVING count(*) > 2', ' HAVING sum(s) > <<3>>');
    return ("SELECT $groups, $aggregates $from GROUP BY $groups$having ORDER BY $groups", 1);
}

# Returns the script that runs the statement on a table.
sub script {
    my ($statement, $table, $is_prepared) = @_;
    $statement =~ s/\bTABLE\b/$table/;
    return $statement =~ s/<<(.*?)>>/$1/gr . ";\n" if !$is_prepared;
    my @arguments;
    $statement =~ s/<<(.*?)>>/push @arguments, $1; '$' . @arguments/ge;
    return "PREPARE q AS $statement;\nEXECUTE q" . (@arguments ? '(' . join(', ', @arguments) . ')' : '')
        . ";\nDEALLOCATE q;\n";
}

# The same changes to the foreign table and its copy. The foreign ones have a pushed filter too.
sub own_writes {
    my $where = sub { pick(qw(i s p)) . ' = ' . pick(@integers) };
    return map { my $write = $_; map { $write =~ s/TABLE/$_/r } qw(f_clean n_clean) }
        'DELETE FROM TABLE WHERE ' . $where->() . ";\n", "UPDATE TABLE SET i = 4, t = 'ab' WHERE " . $where->() . ";\n",
        "INSERT INTO TABLE (k, id, i, l, r, t) VALUES ('b', 1000, 100, 7, 1, 'zz');\n";
}

my %count = map { $_ => 0 } qw(queries different local errors warnings pushed);

sub run_batch {
    my ($size) = @_;
    my $script = "SET plan_cache_mode = force_generic_plan;\n\\set ON_ERROR_ROLLBACK on\n";
    my @cases;
    for my $n (1 .. $size) {
        $script .= join '', "BEGIN;\n", own_writes() if $n == int(0.85 * $size);
        my $table = rand() < 0.005 ? 'large' : pick(qw(clean clean clean paged nulls nulls skips plain errors documents));
        $table = 'excludes' if rand() < 0.03 && $n < int(0.85 * $size);
        my ($statement, $is_ordered) = $table eq 'documents' ? (document_query(), 1) : table_query();
        my $local = !$is_ordered ? undef : $table eq 'documents' ? $table : $tables{$table}[2];
        my $is_prepared = rand() < 0.25;
        my $foreign = script($statement, "f_$table", $is_prepared);
        $script .= "\\echo ===\nSET cairn.pushdown = on;\n$foreign\\echo ---\n"
            . script("EXPLAIN $statement", "f_$table", 0) . "\\echo ---\nSET cairn.pushdown = off;\n$foreign\\echo ---\n"
            . ($local ? script($statement, "n_$local", $is_prepared) : '') . "\\echo ---\nSET cairn.pushdown = on;\n";
        push @cases, [$foreign, $local];
    }
    my (undef, $output) = run_command(['sh', '-c', 'psql -XqAt 2>&1'], input => $script, timeout => 600);
    my (undef, @answers) = split /^===\n/m, $output;
    BAIL_OUT("the session ended early:\n" . substr $output, -500) if @answers != @cases;
    judge(@{ $cases[$_] }, split /^---\n/m, $answers[$_], -1) for 0 .. $#cases;
}

sub judge {
    my ($statement, $has_local, $on, $plan, $off, $local) = @_;
    my $rows = $on =~ s/^(WARNING|DETAIL|HINT):.*\n//mgr;
    # A local table may evaluate conditions in another order, or fail on another row first.
    $has_local &&= "$on$local" !~ /^ERROR:/m;
    $count{queries}++;
    $count{local}++    if $has_local;
    $count{errors}++   if $on =~ /^ERROR:/m;
    $count{warnings}++ if $on =~ /^WARNING:/m;
    $count{pushed}++   if $plan =~ /Node (Filter|Aggregates|Top|Group)/;
    return if $on eq $off && (!$has_local || $rows eq $local);
    my ($name, $mine, $other) = $on ne $off ? ('without pushdown', $on, $off) : ('local', $rows, $local);
    my $at = ($mine ^ $other) =~ /[^\0]/ ? $-[0] : 0;
    $at = rindex($mine, "\n", $at - 1) + 1;
    diag "$statement${plan}first difference:\n" . substr($mine, $at, 400) . "\n$name:\n" . substr($other, $at, 400)
        if $count{different}++ < 3;
}

run_or_die("CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level1', deterministic = false);");
while ($count{queries} < $queries) {
    load_records();
    run_batch($BATCH);
    note join ', ', map {"$_ $count{$_}"} sort keys %count;
}
is($count{different}, 0, "$count{queries} queries agree, $count{local} of them also with a local table");
cmp_ok($count{local},  '>', $count{queries} / 2, 'most are compared with a local table');
cmp_ok($count{pushed}, '>', $count{queries} / 2, "most are pushed down ($count{pushed})");
ok($count{errors} && $count{warnings}, "some raise errors ($count{errors}) or warnings ($count{warnings})");
done_testing;
