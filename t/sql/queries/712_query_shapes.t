#!/usr/bin/perl
# Runs the queries that applications and dashboards send, on owned tables that nobody has analyzed,
# with 20,000 and then 200,000 rows in each. Every shape must return what native tables do, and
# examine no more of the 20,000 rows than the previous release does. Unless a shape says
# why it grows, its rows examined must stay near the native number, and at most double with the
# larger tables. `prove -v` prints all numbers.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Json qw(decode_json);
use Cairn::Postgres;
use Cairn::Upgrade qw(released_build);
use List::Util qw(max sum0);
use Test::More;

my ($SMALL, $LARGE, $PARTITIONS) = (20_000, 200_000, 128);
my $released = released_build();

# A user has five orders or none, and a team has 20 users. Forty orders are open. :last is the
# highest id, and at(i) is the time of order i.
my %tables = (
    users => {
        columns => 'email text, name text COLLATE "en-x-icu", phone text, team int',
        row     => "left(md5(i::text), 12), 'N' || i, 'p' || i, (i + 19) / 20",
        indexes => [qw(email name phone team)],
    },
    orders => {
        columns => 'buyer bigint, status text, created timestamptz, total int',
        row     => "(i + 4) / 5, CASE WHEN i % 500 = 0 AND i <= $SMALL THEN 'open' ELSE 'done' END, "
            . 'at(i), i * 37 % 1000',
        indexes => [ 'buyer', 'status, id', 'created, id' ],
    },
);
my $join  = 'orders o JOIN users u ON u.id = buyer';
my $email = "left(md5('77'), 12)";

# A name, a statement, and options. A statement with `arguments` is prepared, and has a generic plan.
# One that `is_sliced` reads to the table's end in slices, and examines their samples too.
my @shapes = map { +{ name => shift @$_, sql => shift @$_, @$_ } } (
    [ 'a row by key',        'SELECT * FROM users WHERE id = 77' ],
    [ 'a list of keys',      'SELECT * FROM users WHERE id IN (3, 77, 4000, -1)' ],
    [ 'a range of keys',     'SELECT * FROM orders WHERE id BETWEEN 1001 AND 1300' ],
    [ 'the first row',       'SELECT * FROM users ORDER BY id LIMIT 1' ],
    [ 'the newest 20',       'SELECT * FROM orders ORDER BY id DESC LIMIT 20' ],
    [ 'min and max of keys', 'SELECT min(id), max(id) FROM orders' ],
    [ 'a page by key',       'SELECT * FROM orders WHERE id > 995 ORDER BY id LIMIT 20' ],
    [ 'a page by offset',    'SELECT * FROM orders ORDER BY id LIMIT 20 OFFSET 40' ],
    [ 'rows after a key',    'SELECT * FROM orders WHERE id > :last - 30' ],

    [ 'a row by email',  "SELECT * FROM users WHERE email = $email LIMIT 1" ],
    [ 'children of many', 'SELECT * FROM orders WHERE buyer IN (5, 6, 700)' ],
    [ 'children in order', 'SELECT * FROM orders WHERE buyer = 77 ORDER BY id DESC LIMIT 20' ],
    [ 'the first by email', "SELECT * FROM users WHERE email = $email ORDER BY id LIMIT 1" ],
    [ 'a prefix',        "SELECT * FROM users WHERE email LIKE '28dd2c%'" ],
    [ 'order by text',   'SELECT * FROM users ORDER BY email LIMIT 20' ],
    [ 'a page by text',  "SELECT * FROM users WHERE email > '8' ORDER BY email LIMIT 20" ],
    [ 'a page by time',  'SELECT * FROM orders WHERE (created, id) < (at(9000), 9000) '
            . 'ORDER BY created DESC, id DESC LIMIT 20' ],
    [ 'a wide and a narrow range', 'SELECT * FROM orders WHERE id > 5 AND created > at(:last - 10)' ],
    [ 'OR of two indexes', "SELECT * FROM users WHERE email = $email OR phone = 'p9'" ],
    [ 'OR of key and index', "SELECT * FROM users WHERE id = 5 OR phone = 'p9'" ],
    [ 'OR below AND', "SELECT * FROM orders WHERE total > 9 AND (buyer = 7 OR status = 'open')" ],
    [ 'the newest by status', "SELECT * FROM orders WHERE status = 'done' ORDER BY id DESC LIMIT 20" ],
    [ 'a count by status', "SELECT count(*) FROM orders WHERE status = 'open'" ],
    [ 'sums by hour', "SELECT date_trunc('hour', created), sum(total) FROM orders "
            . 'WHERE created > at(:last - 300) GROUP BY 1' ],

    [ 'a claim from a queue', "UPDATE orders SET status = 'taken' WHERE id = (SELECT id FROM orders "
            . "WHERE status = 'open' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id" ],
    [ 'deleting the oldest',
        'DELETE FROM orders WHERE id IN (SELECT id FROM orders ORDER BY id LIMIT 10) RETURNING id' ],

    [ 'a join of two rows',    "SELECT * FROM $join WHERE o.id = 77" ],
    [ 'a join from an email',  "SELECT * FROM $join WHERE email = $email" ],
    [ 'a join from a team',    "SELECT u.id, sum(total) FROM $join WHERE team = 7 GROUP BY 1" ],
    [ 'a join from a status',  "SELECT * FROM $join WHERE status = 'open'" ],
    [ 'a join from a time',    "SELECT * FROM $join WHERE created > at(:last - 30)" ],
    [ 'the newest 20, joined', "SELECT * FROM $join ORDER BY o.id DESC LIMIT 20" ],
    [ 'IN a subquery', 'SELECT * FROM orders WHERE buyer IN (SELECT id FROM users WHERE team < 2)' ],
    [ 'EXISTS', 'SELECT * FROM users u WHERE EXISTS (SELECT FROM orders WHERE buyer = u.id) '
            . 'ORDER BY id LIMIT 20' ],
    [ 'NOT EXISTS', 'SELECT * FROM users u WHERE id > :last - 10 '
            . 'AND NOT EXISTS (SELECT FROM orders WHERE buyer = u.id)' ],
    [ 'a page with counts', 'SELECT id, (SELECT count(*) FROM orders WHERE buyer = u.id) '
            . 'FROM users u ORDER BY id LIMIT 10' ],
    [ 'the last child of each', 'SELECT u.id, o.id FROM users u, LATERAL (SELECT id FROM orders '
            . 'WHERE buyer = u.id ORDER BY id DESC LIMIT 1) o WHERE team = 7' ],

    [ 'prepared: keys', 'SELECT * FROM users WHERE id = ANY ($1)', arguments => "'{3,77}'" ],
    [ 'prepared: a page', 'SELECT * FROM orders WHERE id < $1 ORDER BY id DESC LIMIT $2',
        arguments => '9000, 20' ],
    [ 'prepared: OR', 'SELECT * FROM users WHERE email = $1 OR phone = $1', arguments => "'p9'" ],
    [ 'prepared: a join', "SELECT * FROM $join WHERE team = \$1", arguments => '7' ],
    [ 'prepared: a joined page', "SELECT * FROM $join WHERE o.id > \$1 ORDER BY o.id LIMIT 20",
        arguments => '9000' ],

    [ 'prepared: a join from a range', "SELECT * FROM $join WHERE team < \$1",
        arguments => '2', grows => 'a generic plan has no bound to count by' ],
    [ 'linguistic order', 'SELECT * FROM users ORDER BY name LIMIT 20',
        grows => 'the nodes order text only by its bytes' ],
    [ 'a search', "SELECT id FROM users WHERE email LIKE '%dd2c7%' ORDER BY id DESC LIMIT 20",
        grows => 'no B-tree finds a substring', is_sliced => 1 ],
    [ 'the first by an expression', "SELECT * FROM users WHERE lower(name) = 'n19000' ORDER BY id LIMIT 1",
        grows => 'the expression has no index', is_sliced => 1 ],
    [ 'the newest of a rare value', 'SELECT * FROM orders WHERE total = 7 ORDER BY id DESC LIMIT 30',
        grows => 'the column has no index' ],
    [ 'OR without an index', 'SELECT count(*) FROM orders WHERE buyer = 7 OR total = 7',
        grows => 'one alternative has no index' ],
    [ 'sums by status', 'SELECT status, sum(total) FROM orders GROUP BY 1',
        grows => 'it needs every row' ],
);

sub run {
    my ($session, @sql) = @_;
    my $output = $session->value(@sql);
    die "@sql: $output" if $output =~ /^\S*\s*(ERROR|WARNING):/m;
    return $output;
}

# Starts a node and a server of the build in BUILD. The schema `owned` has the Cairn tables.
sub start {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--partitions', $PARTITIONS ],
        keeps_partitions => 'the bounds depend on their number');
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
    my $session  = $postgres->session;
    run($session, 'CREATE SCHEMA owned', 'CREATE SCHEMA native', <<"SERVER", <<'FUNCTION');
CREATE SERVER app FOREIGN DATA WRAPPER cairn_fdw
    OPTIONS (endpoints '@{[ $cluster->endpoints ]}', owns 'app/', timeout '60s', commit_timeout '60s')
SERVER
CREATE FUNCTION at(i int) RETURNS timestamptz STABLE
    RETURN timestamptz '2026-01-01Z' + i * interval '1 min'
FUNCTION
    for my $name (sort keys %tables) {
        my $columns = $tables{$name}{columns};
        run($session, "CREATE TABLE native.$name (id bigint PRIMARY KEY, $columns)",
            "CREATE FOREIGN TABLE owned.$name (id bigint OPTIONS (key '1'), $columns) SERVER app");
        run($session, "CREATE INDEX ON native.$name ($_)", "CREATE INDEX ON owned.$name ($_)")
            for @{ $tables{$name}{indexes} };
    }
    $session->close;
    return $postgres;
}

# Adds the rows with these ids.
sub fill {
    my ($session, $schema, $first, $last) = @_;
    for my $name (sort keys %tables) {
        for (my $id = $first; $id <= $last; $id += $SMALL) {
            run($session, "INSERT INTO $schema.$name SELECT i, $tables{$name}{row} "
                    . "FROM generate_series($id, $id + $SMALL - 1) i");
        }
        run($session, "ANALYZE native.$name") if $schema eq 'native';
    }
}

# Makes the session forget its estimates.
sub reconnect {
    my ($session, $schema) = @_;
    run($session, "\\connect\nSET search_path = $schema, public", 'SET jit = off',
        'SET max_parallel_workers_per_gather = 0', 'SET plan_cache_mode = force_generic_plan');
}

sub examined {
    my ($plan) = @_;
    my %count = map { $_ => $plan->{$_} // 0 } 'Node Rows Examined', 'Keys Read', 'Rows Removed by Filter';
    my $own = $plan->{'Node Type'} =~ /^(Seq|Index|Index Only|Bitmap Heap) Scan$/
        ? ($plan->{'Actual Rows'} + $count{'Rows Removed by Filter'}) * $plan->{'Actual Loops'}
        : max(@count{ 'Node Rows Examined', 'Keys Read' });
    return $own + sum0 map { examined($_) } @{ $plan->{Plans} // [] };
}

# Returns the statement that runs a shape.
sub prepare {
    my ($session, $shape, $last) = @_;
    return $shape->{sql} =~ s/:last/$last/gr if !$shape->{arguments};
    run($session, 'DEALLOCATE ALL', "PREPARE shape AS $shape->{sql}");
    return "EXECUTE shape($shape->{arguments})" =~ s/:last/$last/gr;
}

# Grows the tables, and stores each shape's rows examined, result and plan under the label.
sub measure {
    my ($label, $postgres, $schema, $first, $last) = @_;
    my $session = $postgres->select->session;
    my $stalls  = 0;
    fill($session, $schema, $first, $last);
    reconnect($session, $schema);
    for my $shape (@shapes) {
        my $sql    = prepare($session, $shape, $last);
        my $format = $shape->{sql} =~ /^SELECT/ ? '%s' : 'BEGIN; %s; ROLLBACK';
        my $json   = run($session, sprintf $format, "EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) $sql");
        my $report = decode_json($json)->[0];
        if ($report->{'Planning Time'} >= 500) {    # the planner may have given up an estimate
            die 'planning is always slow' if ++$stalls > 20;
            reconnect($session, $schema);
            redo;
        }
        $shape->{examined}{$label} = examined($report->{Plan});
        next if $label eq 'released';
        my @rows = split /\n/, run($session, sprintf $format, $sql);
        $shape->{rows}{$label} = [ $shape->{sql} =~ /ORDER BY [^()]*$/ ? @rows : sort @rows ];
        $shape->{plan}{$label} = run($session, "EXPLAIN $sql");
    }
    $session->close;
}

my $postgres = start();
measure('small',        $postgres, 'owned',  1,          $SMALL);
measure('native small', $postgres, 'native', 1,          $SMALL);
measure('large',        $postgres, 'owned',  $SMALL + 1, $LARGE);
measure('native large', $postgres, 'native', $SMALL + 1, $LARGE);
measure('released', do { local $ENV{BUILD} = $released; start() }, 'owned', 1, $SMALL);

for my $shape (@shapes) {
    my ($name, $rows, $plan) = @$shape{qw(name rows plan)};
    my ($small, $large, $before, $native) = @{ $shape->{examined} }{ qw(small large released), 'native large' };
    note sprintf '%-30s before %6d, now %6d; large %6d, native %6d  %s', $name, $before, $small, $large,
        $native, $shape->{grows} // '';
    ok(@{ $rows->{small} } && $small > 0, "$name: finds and examines rows");
    is_deeply($rows->{$_}, $rows->{"native $_"}, "$name: the native result in $_ tables") for qw(small large);
    cmp_ok($small, '<=', $before * ($shape->{is_sliced} ? 1.05 : 1), "$name: examines no more than the previous release")
        or diag $plan->{small};
    next if $shape->{grows};
    cmp_ok($large, '<=', 2 * $small, "$name: does not grow with the tables") or diag $plan->{large};
    cmp_ok($large, '<=', 2 * $native + 20, "$name: stays near the native number");
}
done_testing;
