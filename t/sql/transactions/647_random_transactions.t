#!/usr/bin/perl
# Runs random concurrent transactions over Cairn tables, local tables and postgres_fdw tables, with
# views, functions, savepoints and all isolation levels. Shows that no backend crashes, that every
# statement sees a consistent state, and that the final state is the sum of the acknowledged commits.
#
# Each step moves an amount between two accounts or appends to a journal, so the order of the commits
# does not matter. Some transfers use the command line, which takes no row locks. They cause
# conflicts at COMMIT.
#
#   SEED=n          the seed for the transactions (default 1); their interleaving is up to the system
#   TRANSACTIONS=n  per session (default 30)
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Short qw(pick);
use JSON::PP qw(encode_json);
use POSIX ();
use Test::More;

my ($seed, $transactions) = (test_seed, $ENV{TRANSACTIONS} // 30);
my ($sessions, $accounts) = (4, 12);
note "SEED=$seed";

my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $endpoints = $cluster->endpoints;
my $postgres  = Cairn::Postgres->new(endpoints => $endpoints);
is($postgres->value(<<"SQL"), '', 'tables');
CREATE EXTENSION postgres_fdw;
CREATE SERVER loop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '$ENV{PGHOST}', dbname 'postgres');
CREATE USER MAPPING FOR PUBLIC SERVER loop OPTIONS (user 'postgres', password_required 'false');
CREATE FOREIGN TABLE account (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 'account/', format 'json');
CREATE FOREIGN TABLE journal (id int OPTIONS (key '1') NOT NULL) SERVER cairn OPTIONS (prefix 'journal/', format 'json');
CREATE VIEW account_view AS SELECT * FROM account;
CREATE TABLE local_account (id int PRIMARY KEY, v int);
CREATE TABLE local_journal (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE remote_journal (id int);
CREATE FOREIGN TABLE far_journal (id int) SERVER loop OPTIONS (table_name 'remote_journal');
INSERT INTO account SELECT g, 0 FROM generate_series(1, $accounts) g;
INSERT INTO local_account SELECT g, 0 FROM generate_series(1, $accounts) g;
CREATE FUNCTION balance(i int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v FROM account WHERE id = i); END';
CREATE FUNCTION move(a int, b int, amount int) RETURNS int SECURITY DEFINER LANGUAGE plpgsql AS \$\$ BEGIN
    UPDATE account SET v = v - amount WHERE id = a;
    BEGIN
        UPDATE account SET v = v + 1000 WHERE id = b;
        INSERT INTO far_journal VALUES (-1);
        RAISE division_by_zero;
    EXCEPTION WHEN division_by_zero THEN
        UPDATE account SET v = v + amount WHERE id = b;
    END;
    RETURN 0;
END \$\$;
CREATE FUNCTION logged(i int) RETURNS int LANGUAGE plpgsql AS \$\$ BEGIN
    INSERT INTO local_journal VALUES (i);
    INSERT INTO far_journal VALUES (i);
    RETURN 0;
END \$\$;
CREATE ROLE app;
GRANT ALL ON ALL TABLES IN SCHEMA public TO app;
ALTER DATABASE postgres SET deadlock_timeout = '20ms';
SQL

# Returns a step: its SQL, and its effects as pairs of "table id" and an amount. A query returns 0 in
# every consistent state. $id is unique.
sub random_step {
    my ($id, $kind) = @_;
    my ($from, $amount) = (1 + int rand $accounts, 1 + int rand 9);
    my $to    = 1 + ($from + int rand($accounts - 1)) % $accounts;
    my $set   = "SET v = v + CASE id WHEN $from THEN -$amount ELSE $amount END WHERE id IN ($from, $to)";
    my @moved = ("account $from", -$amount, "account $to", $amount);
    my %steps = (
        table    => ["UPDATE account $set", @moved],
        view     => ["UPDATE account_view $set", @moved],
        outside  => ['outside', @moved],
        function => ["SELECT move($from, $to, $amount)", @moved],
        upsert   => ["INSERT INTO account AS a VALUES ($from, -$amount), ($to, $amount) ON CONFLICT (id) DO UPDATE SET v = a.v + excluded.v", @moved],
        logged   => ["WITH u AS (UPDATE account $set RETURNING id) SELECT logged($id) FROM u WHERE id = $to",
                     @moved, "local_journal $id", 1, "remote_journal $id", 1],
        local    => ["UPDATE local_account $set", "local_account $from", -$amount, "local_account $to", $amount],
        journal  => ["INSERT INTO journal VALUES ($id)", "journal $id", 1],
        far      => ["INSERT INTO far_journal VALUES ($id)", "remote_journal $id", 1],
        deferred => ["INSERT INTO local_journal VALUES ($id), ($id)", "local_journal $id", 2],    # COMMIT must fail
        lock     => ["SELECT v * 0 FROM account WHERE id = $from FOR UPDATE"],
        scan     => ['SELECT sum(v) FROM local_account'],
        sum      => ['SELECT sum(v) FROM account_view'],
        stable   => ["SELECT sum(balance(g)) FROM generate_series(1, $accounts) g"],
    );
    return @{ $steps{$kind} };
}

my @writes = qw(table view function upsert logged journal);

# Returns the steps of a transaction block. Its first one writes to Cairn. Without that, PostgreSQL
# alone can fail a SERIALIZABLE transaction after postgres_fdw has committed.
sub random_block {
    my ($id) = @_;
    my @steps = (['BEGIN ISOLATION LEVEL ' . pick(('READ COMMITTED') x 3, 'REPEATABLE READ', 'SERIALIZABLE')], [random_step($id++, pick(@writes))]);
    my $depth = 0;
    for (0 .. rand 7) {
        my $kind = pick(@writes, qw(local local far far lock scan sum stable), ('savepoint') x 4, ('end') x 4, rand() < 0.3 ? 'deferred' : ());
        if ($kind eq 'savepoint' || ($kind eq 'end' && !$depth)) {
            push @steps, ['SAVEPOINT s'];
            $depth++;
        } elsif ($kind eq 'end') {
            push @steps, [pick('RELEASE s', 'ROLLBACK TO s; RELEASE s')];
            $depth--;
        } else {
            push @steps, [random_step($id++, $kind)];
        }
    }
    return @steps, [rand() < 0.9 ? 'COMMIT' : 'ROLLBACK'];
}

# Applies these effects with the command line. Returns like run_transaction.
sub transfer_outside {
    my %amounts = @_;
    my %txn;
    for my $row (sort keys %amounts) {
        my $key = $row =~ tr{ }{/}r;
        my $old = ($cluster->cairn(qw(--timeout 60s get), $key))[1];
        push @{ $txn{if} },   { key => $key, value => $old };
        push @{ $txn{then} }, { key => $key, value => $old =~ s/(-?\d+)/$1 + $amounts{$row}/er };
    }
    my ($exit, undef, $error) = $cluster->cairn(qw(--timeout 60s txn), { input => encode_json(\%txn) });
    return $exit eq '0' ? ('committed outside', @_) : $exit eq '4' ? 'refused outside' : "unexpected exit $exit: $error";
}

# Runs a transaction. Returns how it ended, and the effects that this implies.
#
# In READ COMMITTED, a block's own write hides a later change of that row from outside.
# A sum is then not 0. That is acceptable only if the write never commits.
sub run_transaction {
    my ($session, @steps) = @_;
    return transfer_outside(@{ $steps[0] }[ 1 .. 4 ]) if $steps[0][0] eq 'outside';
    my $may_hide = $steps[0][0] =~ /READ COMMITTED/;
    my (@effects, @savepoints, @wrong_sums);    # the last two are positions in @effects
    for my $step (@steps) {
        my ($sql, @own) = @$step;
        my $answer = $session->ask($sql);
        my ($state) = $answer =~ /^ERROR:  (\w+)/m;
        if ($may_hide && $sql =~ /^SELECT sum.*(account_view|balance)/ && $answer =~ /\A-?[1-9]\d*\n\z/) {
            push @wrong_sums, scalar @effects;
        } elsif ($answer !~ /\A(0\n)?\z/) {
            $session->ask('ROLLBACK');
            return $state if $state && ($state =~ /^(40001|40P01)$/ || ($state eq '23505' && $sql eq 'COMMIT'));
            return "unexpected answer to $sql: $answer";
        }
        return 'rolled back' if $sql eq 'ROLLBACK';
        push @effects, @own;
        push @savepoints, scalar @effects if $sql =~ /^SAVEPOINT/;
        splice @effects, $savepoints[-1] if $sql =~ /^ROLLBACK TO/;
        pop @savepoints if $sql =~ /RELEASE/;
        @wrong_sums = grep { $_ <= @effects } @wrong_sums;
    }
    return @wrong_sums ? 'unexpected commit after a wrong sum' : 'committed', @effects;
}

sub run_session {
    my ($number, $report) = @_;
    my $session = $postgres->session;
    srand($seed * $sessions + $number);
    $session->ask("LOAD 'cairn_fdw'; SET client_min_messages = error; SET ROLE app");
    for my $count (1 .. $transactions) {
        my $id = ($count * $sessions + $number) * 16;
        my @steps = rand() < 0.6 ? random_block($id) : [random_step($id, pick(@writes, qw(outside outside outside sum stable)))];
        my ($end, @effects) = run_transaction($session, @steps);
        print $report join("\t", $end =~ s/\s+/ /gr, @effects), "\n";
    }
    $session->close;
}

my %reports;
for my $number (1 .. $sessions) {
    my $file = "$postgres->{folder}/report$number";
    my $pid  = fork // die "fork: $!";
    if ($pid == 0) {
        open my $report, '>', $file or POSIX::_exit(1);
        my $is_done = eval { run_session($number, $report); 1 } or print STDERR $@;
        POSIX::_exit(close($report) && $is_done ? 0 : 1);
    }
    $reports{$pid} = $file;
}

my (%ends, %expected);
for my $pid (sort keys %reports) {
    waitpid $pid, 0;
    is($?, 0, 'a session has finished');
    open my $report, '<', $reports{$pid} or die "$reports{$pid}: $!";
    while (my $line = <$report>) {
        chomp $line;
        my ($end, @effects) = split /\t/, $line;
        $ends{$end}++;
        while (my ($row, $amount) = splice @effects, 0, 2) { $expected{$row} += $amount }
    }
}
note join ', ', map { "$ends{$_} $_" } sort keys %ends;
is(join("\n", grep { /^unexpected/ } keys %ends), '', 'every statement saw a consistent state, or failed as it may');
cmp_ok($ends{committed} // 0, '>=', $sessions * $transactions / 4, 'many transactions have committed');
ok($ends{'committed outside'}, 'also from outside') if ($ends{'refused outside'} // 0) > 10;

my %actual = map { split /\|/ } split /\n/, $postgres->value(join ';',
    (map { "SELECT '$_ ' || id, v FROM $_ WHERE v <> 0" } qw(account local_account)),
    (map { "SELECT '$_ ' || id, count(*) FROM $_ GROUP BY id" } qw(journal local_journal remote_journal)));
delete @expected{ grep { !$expected{$_} } keys %expected };
is_deeply(\%actual, \%expected, 'the acknowledged commits explain the final state');

open my $log, '<', "$postgres->{folder}/data/server.log" or die "server.log: $!";
is(join('', grep { /PANIC|terminated by signal|WARNING: .*(leak|not closed|still active)/ } <$log>), '', 'no backend has crashed or leaked');
done_testing;
