#!/usr/bin/perl
# Shows that large writes and TRUNCATE take row locks, that a waiter gets no deleted row, and that
# requests pass waiters, as on local tables. Each story runs on local tables, and then on Cairn tables
# with its sessions on one or two servers. All runs must give the same waits, rows and errors.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $ROWS    = 1200;
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'") } 0, 1;
is($_->select->value(sprintf <<'SQL', $cluster->endpoints), '', 'tables') for @servers;
ALTER DATABASE :"DBNAME" SET session_preload_libraries = 'cairn_fdw';
CREATE SCHEMA native CREATE TABLE parent (id int PRIMARY KEY, v int) CREATE TABLE child (id int, parent int)
    CREATE TABLE other (id int) CREATE TABLE one (id int PRIMARY KEY, v int);
CREATE SERVER second FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '%s', timeout '60s', commit_timeout '60s');
CREATE FOREIGN TABLE parent (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 'parent/', format 'json');
CREATE FOREIGN TABLE child (id int OPTIONS (key '1') NOT NULL, parent int) SERVER cairn OPTIONS (prefix 'child/', format 'json');
CREATE FOREIGN TABLE other (id int OPTIONS (key '1') NOT NULL) SERVER second OPTIONS (prefix 'other/', format 'json');
CREATE FOREIGN TABLE one (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 'one/', format 'json');
CREATE FUNCTION refuse_orphans() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF EXISTS (SELECT FROM native.child WHERE parent = OLD.id) THEN
        RAISE foreign_key_violation;
    END IF;
    RETURN coalesce(NEW, OLD);
END $$;
CREATE FUNCTION next(v int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN v + 1; END';
SQL

# For each server: a session that watches, and the sessions a, b and c.
my @sessions = map {
    my $server = $_->select;
    my %named  = map { $_ => $server->session } qw(watcher a b c);
    for my $session (values %named) {
        $session->{watcher} = $named{watcher};
        $session->{backend} = $session->ask("\\set VERBOSITY sqlstate\nSET client_min_messages = error; SELECT pg_backend_pid()") + 0;
    }
    \%named
} @servers;

# Returns 'waits', or the result of the session's last step.
sub outcome {
    my ($session) = @_;
    my $query = "SELECT wait_event_type = 'Lock' FROM pg_stat_activity WHERE pid = $session->{backend} AND query ~ 'step $session->{mark} '
                 AND (wait_event_type = 'Lock' OR state <> 'active')";
    my $state = wait_until('a wait or an answer', sub { $session->{watcher}->ask($query) });
    return $state eq "t\n" ? 'waits' : result($session);
}

sub result { return join ' ', split ' ', $_[0]->receive =~ s/^.*?ERROR: *//mgr }

# A step is a session, its statements, and their outcome. Without statements, it collects the result
# of the step that was waiting. 'CANCEL' cancels that step first. A wait that ends by itself is not
# reported: on a busy machine, a grant can wait visibly until an earlier commit has been applied.
sub run_story {
    my ($schema, $placement, $setup, @steps) = @_;
    my %session = map { (qw(a b c))[$_] => $sessions[substr $placement, $_, 1]{ (qw(a b c))[$_] } } 0 .. 2;
    $_->ask("RESET ALL; SET client_min_messages = error; SET search_path = $schema") for values %session;
    my @outcomes = $session{a}->ask($setup);
    my %is_waiting;
    for my $step (@steps) {
        my ($session, $sql) = ($session{ $step->[0] }, $step->[1]);
        if ($sql eq '' || $sql eq 'CANCEL') {
            $session->{watcher}->ask("SELECT pg_cancel_backend($session->{backend})") if $sql;
            push @outcomes, $is_waiting{$session} ? result($session) : 'has not waited';
        } else {
            $session->send(sprintf '/* step %d */ %s', $session->{mark} + 1, $sql =~ s/;/\\;/gr);
            push @outcomes, $step->[2] eq 'waits' ? outcome($session) : result($session);
            $is_waiting{$session} = $outcomes[-1] eq 'waits';
        }
    }
    $_->ask('ROLLBACK') for values %session;
    return \@outcomes;
}

# A placement has a digit for the server of each session.
sub story {
    my ($name, $placements, $setup, @steps) = @_;
    my @expected = ('', map { $_->[2] } @steps);
    is_deeply(run_story('native', '000', $setup, @steps), \@expected, "$name: local tables");
    is_deeply(run_story('public', $_, $setup, @steps), \@expected, "$name: servers $_") for @$placements;
}

# --- Large writes. Row 999 is late in the order of both numbers and keys.

my $many   = "TRUNCATE parent, child, other; INSERT INTO parent SELECT g, 0 FROM generate_series(1, $ROWS) g";
my $hold   = 'SELECT id FROM parent WHERE id = 999 FOR';
my $update = 'UPDATE parent SET v = v + 1';
my $values = 'SELECT v, count(*) FROM parent GROUP BY v ORDER BY v';
my $others = $ROWS - 1;
my @apart  = ('010');

story("$_->[1] waits for a holder that only locks", [@apart, $_->[1] eq $update ? '000' : ()], $many,
      [a => "BEGIN; $hold $_->[0]", 999], [b => $_->[1], 'waits'], [a => 'COMMIT', ''], [b => '', ''], [a => $values, $_->[2]])
    for ['SHARE', $update, "1|$ROWS"], ['KEY SHARE', 'DELETE FROM parent', ''], ['KEY SHARE', 'TRUNCATE parent', ''],
        ['KEY SHARE', 'UPDATE parent SET id = -id', "0|$ROWS"],
        ['UPDATE', "INSERT INTO parent SELECT generate_series(1, $ROWS) ON CONFLICT (id) DO UPDATE SET v = 1", "1|$ROWS"],
        ['SHARE', "BEGIN; $update; INSERT INTO other VALUES (1); COMMIT", "1|$ROWS"];    # two servers: no atomic commit

story('an UPDATE passes KEY SHARE and its own locks', \@apart, $many,
      [a => "BEGIN; $hold KEY SHARE", 999], [b => "BEGIN; $hold SHARE; $update; COMMIT", 999], [a => 'COMMIT', '']);

# A session locks a row at once if it has had a conflict on it, so each story takes another.
story("the new version is used: $_->[0]", \@apart, $many,
      [a => "BEGIN; UPDATE parent SET v = 10 WHERE id = $_->[1]", ''], [b => $_->[0], 'waits'], [a => 'COMMIT', ''], [b => '', ''],
      [a => $values, "1|$others 11|1"])
    for [$update, 998], ["$update WHERE random() < 2", 997];

story('a large INSERT waits for a new key', \@apart, 'TRUNCATE parent',
      [a => 'BEGIN; INSERT INTO parent VALUES (999, 5)', ''], [b => "INSERT INTO parent SELECT generate_series(1, $ROWS), 0", 'waits'],
      [a => 'COMMIT', ''], [b => '', '23505'], [a => $values, '5|1']);

story("the holder's child is seen after $_", \@apart, $many,
      [a => "BEGIN; $hold KEY SHARE; INSERT INTO child VALUES (1, 999)", 999],
      [b => "BEGIN; $_; DELETE FROM child RETURNING parent; COMMIT", 'waits'], [a => 'COMMIT', ''], [b => '', 999])
    for 'DELETE FROM parent', 'TRUNCATE parent';

my @both = qw(000 010);
my $fill = "INSERT INTO parent SELECT generate_series(1, $ROWS), 0";
my $copy = "COPY parent (id) FROM PROGRAM 'seq $ROWS'";

story("all rows are locked after $_->[0]", $_->[0] =~ /TRUNCATE/ ? \@apart : \@both, $many,
      [b => "BEGIN; $_->[0]", ''], [a => "SELECT id FROM parent WHERE id = 990 FOR $_->[1]", 'waits'], [b => 'COMMIT', ''], [a => '', $_->[2]])
    for ['DELETE FROM parent', 'KEY SHARE', ''], ['TRUNCATE parent', 'KEY SHARE', ''], ['UPDATE parent SET id = -id', 'KEY SHARE', ''],
        [$update, 'UPDATE', 990], ["$fill ON CONFLICT (id) DO UPDATE SET v = 1", 'SHARE', 990];

story("a transaction block uses the new version: $_->[0]", \@apart, $many,
      [a => "BEGIN; UPDATE parent SET v = 10 WHERE id = $_->[1]", ''], [b => "BEGIN; $_->[0]", 'waits'], [a => 'COMMIT', ''], [b => '', ''],
      [b => $values, "1|$others 11|1"], [b => 'COMMIT', ''])
    for [$update, 996], ['UPDATE parent SET v = public.next(v)', 995], ["$fill ON CONFLICT (id) DO UPDATE SET v = parent.v + 1", 994];

for my $load ([$fill, '23505'], [$copy, '23505'], ["$fill ON CONFLICT DO NOTHING", '']) {
    my ($sql, $result) = @$load;
    story("an uncommitted key stops $_", \@apart, 'TRUNCATE parent',
          [a => 'BEGIN; INSERT INTO parent VALUES (993, 5)', ''], [b => $_, 'waits'], [a => 'COMMIT', ''], [b => '', $result])
        for "BEGIN; $sql", $sql;
    story("an INSERT waits for $sql", \@both, 'TRUNCATE parent',
          [b => "BEGIN; $sql", ''], [a => 'INSERT INTO parent VALUES (992, 5)', 'waits'], [b => 'COMMIT', ''], [a => '', '23505']);
}

story('a large write fails at once in REPEATABLE READ', \@apart, $many,
      [a => 'BEGIN; UPDATE parent SET v = 10 WHERE id = 989', ''], [b => 'BEGIN ISOLATION LEVEL REPEATABLE READ; DELETE FROM parent', 'waits'],
      [a => 'COMMIT', ''], [b => '', '40001']);

story('a cursor returns no replaced row', \@apart, $many,
      [b => 'BEGIN; DECLARE c CURSOR FOR SELECT * FROM parent WHERE id IN (1, 2) AND v = 0 ORDER BY id FOR KEY SHARE; FETCH c', '1|0'],
      [a => 'DELETE FROM parent WHERE id = 2; INSERT INTO parent VALUES (2, 7)', ''], [b => 'FETCH c', '']);

story('a WITH query locks the old keys of all its rows', \@apart, $many,
      [b => 'BEGIN; WITH moved AS (UPDATE parent SET id = -id RETURNING v) SELECT v FROM moved LIMIT 1', 0],
      [a => 'TABLE parent FOR KEY SHARE SKIP LOCKED', '']);

# The trigger reads no Cairn table. Its children are local to b's server, so session c adds them.
my $row = 980;
for my $case (['AFTER DELETE', 'DELETE FROM parent'], ['BEFORE DELETE', 'DELETE FROM parent'], ['AFTER UPDATE', 'UPDATE parent SET id = -id'],
              ['BEFORE UPDATE', 'UPDATE parent SET id = -id'], ['BEFORE UPDATE', 'UPDATE parent SET id = -id WHERE id = 984']) {
    my ($event, $sql) = @$case;
    story("a trigger $event sees the holder's child: $sql", [qw(000 011)], $many,
          [b => "TRUNCATE native.child; CREATE TRIGGER refuse $event ON parent FOR EACH ROW EXECUTE FUNCTION public.refuse_orphans()", ''],
          [a => "BEGIN; SELECT id FROM parent WHERE id = $row FOR KEY SHARE", $row], [b => $sql, 'waits'],
          [c => "INSERT INTO native.child VALUES (1, $row)", ''], [a => 'COMMIT', ''], [b => '', '23503'], [b => 'DROP TRIGGER refuse ON parent', '']);
    $row++;
}

story('DO NOTHING locks no existing row', \@apart, $many,
      [b => "BEGIN; INSERT INTO parent SELECT generate_series(1, $ROWS) ON CONFLICT DO NOTHING; TABLE child", ''],
      [a => "$hold UPDATE", 999]);

story('a savepoint releases only its own rows', \@apart, $many,
      [b => "BEGIN; $update WHERE id > 1; SAVEPOINT s; DELETE FROM parent; TABLE child; ROLLBACK TO s", ''],
      [a => "$hold KEY SHARE", 999], [a => "$hold SHARE", 'waits'], [b => 'COMMIT', ''], [a => '', 999]);

story('lock_timeout and a cancel apply nothing', \@apart, $many,
      [a => "BEGIN; $hold SHARE", 999], [b => $update, 'waits'], [b => 'CANCEL', '57014'],
      [b => "SET lock_timeout = '5ms'", ''], [b => $update, '55P03'], [a => $values, "0|$ROWS"]);

story('a deadlock is detected', \@apart, $many,
      [a => "SET deadlock_timeout = '1000s'; BEGIN; $hold SHARE", 999], [b => "SET deadlock_timeout = '50ms'; BEGIN", ''],
      [b => 'SELECT id FROM parent WHERE id = 1 FOR UPDATE', 1], [a => 'SELECT id FROM parent WHERE id = 1 FOR UPDATE', 'waits'],
      [b => "$update; COMMIT", '40P01'], [a => '', 1]);

story('a statement that times out leaves the queue', \@apart, $many,
      [a => "BEGIN; $hold SHARE", 999], [b => "BEGIN; SAVEPOINT s; SET LOCAL lock_timeout = '50ms'", ''], [b => 'TRUNCATE parent', '55P03'],
      [b => 'ROLLBACK TO s', ''], [a => "COMMIT; $hold UPDATE", 999]);

subtest 'an autocommit statement, which waits in its commit' => sub {
    my ($holder, $writer) = ($sessions[0]{a}, $sessions[1]{b});
    $holder->ask("$many; BEGIN; UPDATE parent SET v = 10 WHERE id = 991");
    $writer->ask("RESET lock_timeout; ALTER SERVER cairn OPTIONS (SET commit_timeout '5s')");
    $writer->send(sprintf '/* step %d */ %s', $writer->{mark} + 1, $update);
    is(outcome($writer), 'waits', 'waits');
    sleep 5;
    is($holder->ask('COMMIT') . $writer->receive . $holder->ask($values), "1|$others\n11|1\n", 'longer than commit_timeout, and recomputes');
    $writer->ask("ALTER SERVER cairn OPTIONS (SET commit_timeout '60s')");
};

subtest 'round trips' => sub {
    my $session = $sessions[0]{a};
    my $trips   = "SELECT sum(round_trips) FROM cairn_connections";
    $session->ask("$many; CREATE TRIGGER refuse BEFORE DELETE ON parent FOR EACH ROW EXECUTE FUNCTION refuse_orphans(); TRUNCATE native.child");
    for my $sql ($update, 'UPDATE parent SET id = -id', 'DELETE FROM parent', 'TRUNCATE parent', "$fill ON CONFLICT (id) DO UPDATE SET v = 1") {
        my ($before, $after) = split /\n/, $session->ask("BEGIN; $trips; $sql; $trips; ROLLBACK");
        cmp_ok($after - $before, '<', $ROWS / 6, "locks are requested in batches: $sql");
    }
    $session->ask('DROP TRIGGER refuse ON parent');
};

# --- A row is replaced while a session waits for it

my $pair = 'TRUNCATE one; INSERT INTO one VALUES (1, 0), (2, 5)';
for my $change ('DELETE FROM one WHERE id = 1; INSERT INTO one VALUES (1, 7)',
                'UPDATE one SET id = 3, v = 7 WHERE id = 1; UPDATE one SET id = 1 WHERE id = 2',
                'SELECT FROM one WHERE id = 1 FOR UPDATE; UPDATE one SET v = 7 WHERE id = 1') {
    for my $strength ('KEY SHARE', 'SHARE', 'NO KEY UPDATE', 'UPDATE') {
        story("FOR $strength returns no old row, $_->[0]: $change", \@both, $pair,
              [a => "BEGIN; $change", ''], [b => "BEGIN ISOLATION LEVEL $_->[0]; SELECT * FROM one WHERE $_->[1] FOR $strength", 'waits'],
              [a => 'COMMIT', ''], [b => '', $_->[2]])
            for ['READ COMMITTED', 'v = 0', ''], ['READ COMMITTED', 'id = 1 AND v = 0', ''], ['REPEATABLE READ', 'id = 1', '40001'];
    }
}

# Session c holds b back at another row, so that b looks at row 2 only after both transactions.
story("FOR $_ returns no row that the next transaction has replaced", \@both, $pair,
      [c => 'BEGIN; SELECT FROM one WHERE id = 1 FOR UPDATE', ''], [b => "SELECT * FROM one WHERE v < 7 ORDER BY id FOR $_", 'waits'],
      [a => 'DELETE FROM one WHERE id = 2', ''], [a => 'INSERT INTO one VALUES (2, 7)', ''], [c => 'COMMIT', ''], [b => '', '1|0'])
    for 'KEY SHARE', 'SHARE', 'NO KEY UPDATE', 'UPDATE';

# A row is identified by its key, so replacing it has the outcome that updating it has on local tables.
sub replacing_story {
    my ($name, $steps) = @_;
    my @updating  = $steps->('SELECT FROM one WHERE id = 1 FOR UPDATE; UPDATE one SET v = 7 WHERE id = 1');
    my @replacing = $steps->('DELETE FROM one WHERE id = 1; INSERT INTO one VALUES (1, 7)');
    my @expected  = ('', map { $_->[2] } @updating);
    is_deeply(run_story('native', '000', $pair, @updating),  \@expected, "$name: an update of a local table");
    is_deeply(run_story('public', '010', $pair, @replacing), \@expected, "$name: a delete and an insert");
}

for my $case (['UPDATE one SET v = v + 1 WHERE id = 1 RETURNING v', 8], ['DELETE FROM one WHERE v = 0 RETURNING v', ''],
              ['SELECT v FROM one WHERE id = 1 FOR SHARE', 7]) {
    replacing_story($case->[0], sub { [a => "BEGIN; $_[0]", ''], [b => $case->[0], 'waits'], [a => 'COMMIT', ''], [b => '', $case->[1]] });
}

my $key_share = 'SELECT v FROM one WHERE id = 1 FOR KEY SHARE';
is_deeply(run_story('public', '010', $pair,
                    [b => "BEGIN ISOLATION LEVEL $_->[0]; SELECT v FROM one WHERE id = 2", 5],
                    [a => 'DELETE FROM one WHERE id = 1; INSERT INTO one VALUES (1, 7)', ''], [b => $key_share, 0],
                    [a => 'SELECT FROM one WHERE id = 1 FOR UPDATE NOWAIT', '55P03'], [b => 'INSERT INTO one VALUES (3, 0); COMMIT', $_->[1]]),
          ['', 5, '', 0, '55P03', $_->[1]], "FOR KEY SHARE of a replaced row protects its key: $_->[0]")
    for ['REPEATABLE READ', ''], ['SERIALIZABLE', '40001'];

# --- Queues

my $single   = 'TRUNCATE one; INSERT INTO one VALUES (1, 0)';
my $lock     = 'SELECT v FROM one WHERE id = 1 FOR';
my $add      = 'UPDATE one SET v = v + 1 WHERE id = 1 RETURNING v';
my @anywhere = qw(000 010 011 001);

story('FOR SHARE passes a waiting writer, and an upgrade goes first', \@anywhere, $single,
      [a => "BEGIN; $lock SHARE", 0], [b => $add, 'waits'], [c => "$lock SHARE NOWAIT", 0], [c => "BEGIN; $lock SHARE", 0],
      [a => $add, 'waits'], [c => 'COMMIT', ''], [a => '', 1], [a => 'COMMIT', ''], [b => '', 2]);

story('the one that has passed may upgrade', \@anywhere, $single,
      [a => "BEGIN; $lock SHARE", 0], [b => $add, 'waits'], [c => "BEGIN; $lock SHARE", 0], [a => 'COMMIT', ''],
      [c => $add, 1], [c => 'COMMIT', ''], [b => '', 2]);

story('an UPDATE passes a waiting DELETE', \@anywhere, $single,
      [a => "BEGIN; $lock KEY SHARE", 0], [b => 'DELETE FROM one WHERE id = 1 RETURNING v', 'waits'], [c => $add, 1],
      [a => "$lock UPDATE NOWAIT", 1], [a => 'COMMIT', ''], [b => '', 1]);

# Not 001: a session that waits for one of its own server has no place in the cluster's queue.
story('waiters keep their order', [qw(000 010 011)], $single,
      [a => "BEGIN; $lock UPDATE", 0], [b => "BEGIN; $add", 'waits'], [c => "$lock SHARE", 'waits'], [a => 'COMMIT', ''],
      [b => '', 1], [b => 'COMMIT', ''], [c => '', 1]);

$_->close for map { values %$_ } @sessions;
done_testing;
