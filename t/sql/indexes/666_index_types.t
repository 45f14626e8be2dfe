#!/usr/bin/perl
# Shows that indexes and keys behave as on a local table for domains, enums, char(n) and
# timestamp(n), after a column has been widened, and for a column that was added with a default. The
# same statements run in the schemas "here" (local) and "there" (Cairn). Lookups must also stay
# cheap.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(must);
use Cairn::Postgres;
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @server   = (endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
my $pg       = Cairn::Postgres->new(@server);
$pg->value(<<'SQL');
CREATE SCHEMA here;
CREATE SCHEMA there;
CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN code AS char(3);
SQL
my ($here, $there) = map { $pg->session } 1, 2;
$here->ask("SET search_path = here, public; SET timezone = 'UTC'");
$there->ask("SET search_path = there, public; SET timezone = 'UTC'; LOAD 'cairn_fdw'");
$there->ask('SET client_min_messages = warning');
my $duplicate = qr/23505/;

sub plain { return $_[0] =~ s/^(LOCATION|HINT|CONTEXT|SCHEMA NAME|DETAIL):.*\n//mgr }

sub same {
    my ($sql, $pattern) = @_;
    my ($expected, $got) = map { plain($_->ask($sql)) } $here, $there;
    is($got, $expected, substr $sql, 0, 110);
    like($got, $pattern, '... as intended') if $pattern;
    return;
}

sub table {
    my ($name, $columns, $key) = @_;
    $key //= 'int';
    $here->ask("CREATE TABLE $name (id $key PRIMARY KEY, $columns)");
    is($there->ask("CREATE FOREIGN TABLE $name (id $key OPTIONS (key '1'), $columns) "
            . "SERVER cairn OPTIONS (prefix '$name/', format 'json')"), '', "table $name");
    return;
}

# Saves a row as another program might spell it. The local table converts the same text.
sub file {
    my ($name, $id, $json) = @_;
    must($cluster, 'put', "$name/$id", qq({"v":$json}));
    is($here->ask("INSERT INTO $name (id, v) VALUES ($id, '" . $json =~ tr/"//dr . "')"), '',
        "file $json");
    return;
}

sub is_cheap {
    my ($query) = @_;
    same($query);
    my ($count) = $there->ask("EXPLAIN ANALYZE $query") =~ /Node Rows Examined: (\d+)/;
    cmp_ok($count // 9999, '<', 100, '... examines few rows');
    return;
}

sub is_cheap_insert {
    my ($insert) = @_;
    my $received = 'SELECT sum(bytes_received) FROM cairn_connections';
    my $before   = $there->ask($received);
    same($insert, qr/^$/);
    cmp_ok($there->ask($received) - $before, '<', 5000, '... downloads few rows');
    return;
}

subtest 'a unique index has the equality of its type' => sub {
    my $day = '2026-01-01T00:00:0';
    my $n   = 0;
    for (    # the type, a file's member, an equal literal, and another one
        [ 'char(4)',        '"ab"',                 'ab ',       ' ab' ],
        [ 'char(4)',        '"ab       "',          'ab',        'abc' ],
        [ 'code',           '"é"',                  'é  ',       'e' ],
        [ 'varchar(3)',     '"abc   "',             'abc',       'ab ' ],
        [ 'mood',           '"ok"',                 'ok',        'sad' ],
        [ 'positive',       '"5"',                  '5',         '6' ],
        [ 'timestamp(3)',   qq("${day}0.9996"),     "${day}1",   "${day}0.999" ],
        [ 'timestamptz(0)', qq("${day}1.4+01:00"),  "${day}1+1", "${day}1" ],
        )
    {
        my ($type, $json, $equal, $other) = @$_;
        my $name = 'u' . ++$n;
        table($name, "v $type");
        same("CREATE UNIQUE INDEX ${name}_v ON $name (v)", qr/^$/);
        file($name, 1, $json);
        same("INSERT INTO $name VALUES (2, '$equal')", $duplicate);
        same("INSERT INTO $name VALUES (2, '$other')", qr/^$/);
        same("INSERT INTO $name VALUES (3, '$other')", $duplicate);
        same("INSERT INTO $name VALUES (3, '$equal') ON CONFLICT (v) DO UPDATE SET v = excluded.v "
                . 'RETURNING id', qr/^1$/);
        same("SELECT * FROM $name WHERE v = '$_'") for $equal, $other;
        like($there->ask("EXPLAIN SELECT * FROM $name WHERE v = '$other'"), qr/Cairn Index/,
            '... by the index');
    }
    like(must($cluster, qw(index list u)), qr/v:char\(4\).*v:timestamp\(3\)/s, 'they are listed');
};

subtest 'a widened column keeps its index' => sub {
    my $time = "timestamp '2026-01-01' + interval '1 us' * ";
    my $n    = 0;
    for (    # the old and the new type, and the value of row I
        [ 'varchar(5)',   'varchar(50)',   "'longer-' || I" ],
        [ 'char(2)',      'char(12)',      "('longer-' || I)::bpchar" ],
        [ 'int',          'bigint',        '5000000000 + I' ],
        [ 'smallint',     'numeric',       'I * 0.5' ],
        [ 'numeric(3,1)', 'numeric(12,1)', '1000 + I' ],
        [ 'numeric(3,1)', 'numeric(9,4)',  'I * 0.0001' ],
        [ 'timestamp(3)', 'timestamp',     "$time I" ],
        )
    {
        my ($old, $new, $value) = @$_;
        my ($name, $of_7, $of_0) = ('w' . ++$n, map { $value =~ s/\bI\b/$_/r } 7, 0);
        table($name, "v $old" . ($old =~ /char/ ? ' COLLATE "C"' : ''));
        same("CREATE UNIQUE INDEX ${name}_v ON $name (v)", qr/^$/);
        same("ALTER TABLE $name ALTER v TYPE $new" . ($old =~ /char/ ? ' COLLATE "C"' : ''), qr/^$/);
        same("INSERT INTO $name SELECT I, $value FROM generate_series(1, 600) I", qr/^$/);
        same("INSERT INTO $name VALUES (0, $of_7)", $duplicate);
        is_cheap_insert("INSERT INTO $name VALUES (0, $of_0)");
        is_cheap("SELECT * FROM $name WHERE v = $of_7");
        is_cheap("SELECT * FROM $name WHERE v > $of_0 ORDER BY v LIMIT 1");
    }
    table('tx', 'v numeric(3,1)');
    same('CREATE UNIQUE INDEX tx_v ON tx (v); BEGIN; INSERT INTO tx VALUES (1, 1.2); '
            . 'ALTER TABLE tx ALTER v TYPE numeric(5,3); '
            . 'INSERT INTO tx VALUES (2, 1.201), (3, 1.202); COMMIT; TABLE tx ORDER BY id', qr/1.202/);
};

subtest 'an index knows the value of an absent member' => sub {
    table('a', 'email text');
    same('INSERT INTO a SELECT i, i FROM generate_series(1, 600) i; '
            . 'ALTER TABLE a ADD org int DEFAULT 1; CREATE UNIQUE INDEX a_org ON a (org, email)', qr/^$/);
    is_cheap_insert("INSERT INTO a VALUES (0, 'new')");
    same("INSERT INTO a VALUES (-1, '7')",                     $duplicate);
    same("INSERT INTO a VALUES (-1, '7', 2), (-2, '7', NULL)", qr/^$/);
    $there->ask("CREATE FOREIGN TABLE outdated (id int OPTIONS (key '1'), email text) "
            . "SERVER cairn OPTIONS (prefix 'a/', format 'json')");
    like($there->ask("INSERT INTO outdated VALUES (-3, '$_')"), $duplicate,
        'also for a table without the column') for 7, 'new';
    like($there->ask(q{INSERT INTO kv VALUES ('a/-3', '{"email":"new"}')}), $duplicate,
        'and for a raw table');
    like($there->ask('ALTER TABLE a ALTER org OPTIONS (DROP missing)'), qr/2BP01/,
        'the column cannot read another value');
    must($cluster, qw(put a/-4), '{"email":"new"}');
    like(($cluster->cairn(qw(index check a/)))[1], qr{^a_org\ta/-4\ta/0$}, 'so does cairn index check');
};

subtest 'a key of type char(n)' => sub {
    table('k', 'v int', 'char(4)');
    same("INSERT INTO k VALUES ('ab', 1), ('', 2), (' a/é', 3), ('b  ', 4) RETURNING *");
    is(must($cluster, qw(scan --keys-only k/)), "k/ a%2Fé\nk/%\nk/ab\nk/b\n", 'keys have no padding');
    same("INSERT INTO k VALUES ('ab  ', 5)",  $duplicate);
    same("INSERT INTO k VALUES ('abcde', 5)", qr/22001/);
    same("SELECT id || '|', concat(id, '|'), v FROM k WHERE $_ ORDER BY v")
        for "id = 'ab'", "id = 'ab     '", "id = 'ab '::text", "id = 'ab '::varchar", "id = 'abcde'",
        "id IN ('b ', ' ')", "id > 'a'", "id <= 'ab ' COLLATE \"C\"", "id LIKE 'ab'", "id LIKE 'ab_%'";
    like($there->ask("EXPLAIN SELECT * FROM k WHERE id = 'ab'"), qr/Point Get/, 'a get by key');
    same("UPDATE k SET id = 'c ' WHERE id = 'b' RETURNING *");
    same("INSERT INTO k VALUES ('c', 9) ON CONFLICT (id) DO UPDATE SET v = excluded.v RETURNING *");
    same("CREATE UNIQUE INDEX k_v ON k (v, id); ALTER TABLE k ALTER id TYPE char(6); TABLE k ORDER BY v");
    same("SELECT id, count(*) FROM k WHERE v = 1 GROUP BY id");
    for my $key ('ab ', 'too-long') {
        must($cluster, 'put', "k/$key", '{"v":1}');
        like($there->ask("SELECT $_ FROM k"), qr/not a valid character/, "'$key' is no row for $_")
            for 'count(*)', 'sum(v)';
        must($cluster, 'del', "k/$key");
    }
};

subtest 'what the nodes must leave to PostgreSQL' => sub {
    table('o', 'v mood, d positive, f real, b bytea, s numeric(3,-1)');
    same("CREATE INDEX o_v ON o (v); INSERT INTO o VALUES (1, 'happy', 1), (2, 'sad', 2), (3, 'ok', 3)");
    same($_) for "SELECT id FROM o WHERE v < 'happy' ORDER BY v LIMIT 1", 'SELECT min(v), max(v) FROM o';
    must($cluster, qw(put o/4), '{"v":"angry","d":-1}');
    like($there->ask("SELECT count(*) FROM o WHERE v <> 'ok'"), qr/invalid input value/, 'a bad label');
    like($there->ask('SELECT sum(d) FROM o'), qr/violates check/, 'a value outside the domain');
    like($there->ask("CREATE INDEX ON o ($_)"), qr/0A000.*cannot compare column "$_".*HINT:  Use /s,
        "no index on $_") for qw(f b s);
};

done_testing;
