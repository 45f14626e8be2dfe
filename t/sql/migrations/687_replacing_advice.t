#!/usr/bin/perl
# Shows that the advice on replacing a column or a table loses no write. Hints warn of writers and
# print no statements. The guide's transactions run one statement at a time, beside writers on a
# second server. Without the step that holds those back, a write is lost.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Examples qw(examples_of);
use Cairn::Postgres;

my $GUIDE = 'docs/guides/sql-migrations.md';
my $ROWS  = 2000;

my $cluster   = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 4)], timeout => '60s');
my $endpoints = $cluster->endpoints;
my ($first, $second) = map { Cairn::Postgres->new(endpoints => $endpoints, own_identifier => $_) } 0, 1;
my $here  = $first->select->session;
my $there = $second->select->session;
$here->ask("SET default_transaction_isolation = 'repeatable read'");    # the guide must not rely on it

my $directories = 0;

sub create_orders {
    my ($column) = @_;
    $directories++;
    $_->value('DROP SERVER IF EXISTS app CASCADE', "CREATE SERVER app FOREIGN DATA WRAPPER cairn_fdw
        OPTIONS (endpoints '$endpoints', owns 'shop$directories/', timeout '60s')") for $here, $there;
    $here->value("CREATE FOREIGN TABLE orders (id bigserial OPTIONS (key '1'), status text, $column bigint,
        currency text NOT NULL DEFAULT 'EUR') SERVER app", "INSERT INTO orders SELECT generate_series(1, $ROWS), 'open', 0");
    like($there->value("SELECT cairn_join('app')"), qr/^1$/m, 'the second server joins');
}

# Returns the session once its statement has ended or waits for a lock.
sub send_write {
    my ($session, $sql) = @_;
    my $pid = $session->value('SELECT pg_backend_pid()');
    $session->send("/* sent */ $sql");
    my $query = "SELECT query ~ 'sent' AND (state = 'idle' OR wait_event_type IN ('Extension', 'Lock')
        AND now() - query_start > '0.3 s') FROM pg_stat_activity WHERE pid = $pid";
    wait_until('the write', sub { $there->value($query) eq 't' }, 60);
    return $session;
}

# Each statement is preceded by an UPDATE, and by the COMMIT of an INSERT that began before the
# script. Each write adds 1 to the column's sum. Returns the number that was acknowledged.
sub run_beside_writers {
    my ($script, $column) = @_;
    my @statements = split /;\n/, $script;
    my @open       = map { $second->session } @statements;
    my @writers;
    is(join('', map { $_->value('BEGIN', "INSERT INTO orders ($column) VALUES (1)") } @open), '', 'writers are open');
    for my $id (1 .. @statements) {
        push @writers, send_write(shift @open, 'COMMIT'),
            send_write($second->session, "UPDATE orders SET $column = 1 WHERE id = $id");
        unlike($here->value($statements[ $id - 1 ]), qr/ERROR/, $statements[ $id - 1 ] =~ s/\n.*//sr);
    }
    my @answers = map { $_->receive } @writers;
    $_->close for @writers;
    note map { /^(.*ERROR.*\n)/m } @answers;
    my $acknowledged = grep { !/ERROR/ } @answers;
    cmp_ok($acknowledged, '>', 0, 'some writes are acknowledged');
    return $acknowledged;
}

subtest hints => sub {
    create_orders('total');
    $here->value("UPDATE orders SET status = '{}'", "CREATE FOREIGN TABLE files (id int OPTIONS (key '1'), v int)
        SERVER cairn OPTIONS (prefix 'files/', format 'json')", 'INSERT INTO files VALUES (1, 1)');
    for my $change ('orders RENAME TO sales', 'orders ALTER status TYPE jsonb', 'orders ALTER total TYPE int USING total * 2',
        'orders ALTER id TYPE int USING id + 1', 'files ALTER v TYPE text USING v * 2',
        map {"$_ ADD part int OPTIONS (key '2')"} qw(orders files))
    {
        my ($hint) = $here->value("ALTER TABLE $change") =~ /^HINT: (.*)/m;
        like($hint, qr/Stop the writers on all servers first.*Defaults, constraints and indexes/, $change);
        unlike($hint, qr/;|ALTER TABLE|UPDATE|DROP/, 'there is nothing to paste');
    }
};

subtest 'changing a type' => sub {
    my ($script) = grep {/ADD cents/} map { $_->{text} } examples_of($GUIDE);
    create_orders('total');
    my $acknowledged = run_beside_writers($script, 'total');
    is($here->value('SELECT sum(cents) FROM orders'), 100 * $acknowledged, 'no write is lost');
};

subtest 'copying a table' => sub {
    my $guide = Cairn::Examples->new($GUIDE);
    my ($script, $acknowledged);
    create_orders('cents');
    $guide->run('ADD moving',
        with  => sub { $acknowledged = run_beside_writers($script = $_[0], 'cents'); (0, '') },
        check => sub { is($here->value('SELECT sum(cents) FROM sales'), $acknowledged, 'no write is lost') });
    $guide->done;
    is($here->value("SELECT count(*) FROM kv WHERE key LIKE 'shop$directories/orders/%'"), 0, 'no old row is left');
    $there->value('DROP FOREIGN TABLE orders', "SELECT cairn_join('app')");
    is($there->value("INSERT INTO sales (status) VALUES ('open')", 'SELECT count(status) FROM sales'), $ROWS + 1,
        'the second server continues with the new table');

    create_orders('cents');
    my ($copy, $drop) = split /;\n(?=SELECT cairn_drop)/, $script =~ s/^ALTER.*\n//mr;
    $here->value($copy);
    is($there->value('INSERT INTO orders (cents) VALUES (1)'), '', 'without the ALTER, a write passes');
    $here->value($drop);
    is($here->value('SELECT sum(cents) FROM sales'), 0, 'and is lost');
};

done_testing;
