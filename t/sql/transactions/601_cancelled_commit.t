#!/usr/bin/perl
# Shows that a cancelled commit says "may have been applied" if it was sent and the cluster does not
# answer, and that a plain cancellation means that nothing is applied. A proxy in front of the node
# forces each order: a backend that waits for the cluster has not necessarily sent its commit.
#
# Tier: slow
use strict;
use warnings;
use Cairn::Cluster qw(free_ports wait_until);
use Cairn::Postgres;
use Cairn::Standby qw(must);
use Cairn::Timing qw(timing_ok);
use File::Temp qw(tempdir);
use IO::Select;
use IO::Socket::INET;
use POSIX ();
use Test::More;
use Time::HiRes qw(time);

my $flags   = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 16)]);
my $address = '127.0.0.1:' . (free_ports(1))[0];

sub hold { open my $flag, '>', "$flags/held" or die "held: $!" }
sub is_held { return -e "$flags/held" }
sub release { unlink "$flags/held" }

# Forwards nothing while it is held, and loses nothing. It holds itself as soon as it has forwarded
# a request with a new value "hold-NUMBER.".
sub run_proxy {
    my ($listener, $parent) = @_;
    my $sockets = IO::Select->new($listener);
    my (%peer, %tail, %seen);
    local $SIG{PIPE} = 'IGNORE';
    while (getppid == $parent) {
        for my $socket ($sockets->can_read(0.1)) {
            if (is_held()) {
                Time::HiRes::sleep(0.01);
                last;
            }
            if ($socket == $listener) {
                my ($client, $node) = (scalar $listener->accept, IO::Socket::INET->new($cluster->address(1)));
                next if !$client || !$node;
                @peer{ $client, $node } = ($node, $client);
                @tail{ $client, $node } = ('', '');
                $sockets->add($client, $node);
            } elsif (sysread $socket, my $bytes, 1 << 16) {
                print { $peer{$socket} } $bytes;
                hold() if grep { !$seen{$_}++ } "$tail{$socket}$bytes" =~ /hold-(\d+)\./g;
                $tail{$socket} = substr "$tail{$socket}$bytes", -20;
            } else {
                $sockets->remove($socket, $peer{$socket});
                delete $peer{ delete $peer{$socket} };
                last;
            }
        }
    }
}

my $listener = IO::Socket::INET->new(LocalAddr => $address, Listen => 64) or die "listen: $!";
my $parent = $$;
if ((fork // die "fork: $!") == 0) {
    eval { run_proxy($listener, $parent) };
    POSIX::_exit(0);
}
$cluster->start(1, '--advertise', $address);
$cluster->wait_ready;
my $postgres = Cairn::Postgres->new(endpoints => $address, options => "timeout '60s', commit_timeout '60s'");
$postgres->value("CREATE SERVER second FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$address', timeout '60s', commit_timeout '60s');
    CREATE FOREIGN TABLE second (key text, value text) SERVER second") eq '' or die 'cannot create the second server';

sub exists_now { return ($cluster->cairn(qw(--timeout 60s get), $_[0]))[0] eq '0' }

# Sends the statement, cancels it once $wait has returned, and returns the answer.
sub cancel {
    my ($session, $sql, $wait) = @_;
    chomp(my $pid = $session->ask('SELECT pg_backend_pid()'));
    $session->send($sql);
    $wait->($pid);
    $postgres->value("SELECT pg_cancel_backend($pid)");
    my $answer = $session->receive;
    release();
    return $answer;
}

my $number = 0;
sub marked { return "'hold-" . ++$number . ".'" }

my $session = $postgres->session;
hold();
my $answer = cancel($session, "INSERT INTO kv VALUES ('unsent', 'x')", sub { $postgres->wait_blocked(@_) });
like($answer, qr/\AERROR:  57014.*user request/, 'a cancel before the commit is sent');
unlike($answer, qr/applied/, 'is a plain cancellation');

for my $form ('%s', 'BEGIN; %s; COMMIT') {
    my $key = "sent$number";
    $answer = cancel($session, sprintf($form, "INSERT INTO kv VALUES ('$key', " . marked() . ')'),
        sub { wait_until('the commit', \&is_held) });
    like($answer, qr/57014.*user request\nDETAIL:  The write to key "$key" may have been applied/, "a cancel after it is sent says so ($form)");
    ok(wait_until('the write', sub { exists_now($key) }), 'and it is applied');
}
ok(!exists_now('unsent'), 'the unsent one is not');
$session->close;

$session = $postgres->session;
like(cancel($session, "INSERT INTO kv VALUES ('a', 'x'), ('b', " . marked() . ')', sub { wait_until('the commit', \&is_held) }),
    qr/57014.*\nDETAIL:  The transaction was applied either completely or not at all/, 'so does a cancelled commit of two writes');
$session->close;

# PostgreSQL signals both the backend and its process group, so one cancel can arrive twice. A stall
# can use up the second for which the backend waits. That run does not count.
ok(wait_until('a commit that is answered after two cancels', sub {
    $session = $postgres->session;
    my $start;
    my $answer = cancel($session, "INSERT INTO kv VALUES ('twice$number', " . marked() . ')', sub {
        wait_until('the commit', \&is_held);
        $start = time;
        for (1, 2) {
            kill 'INT', $_[0];
            Time::HiRes::sleep(0.05);
        }
        release();
        Time::HiRes::sleep(0.2);
    });
    $session->close;
    return time - $start < 1 && [$answer];
}, 120)->[0] !~ /applied/, 'a repeated cancel does not hide the outcome');

# A stall can use up the timeout before the commit is sent. That run does not count.
my $elapsed;
wait_until('a commit that is sent within its timeout', sub {
    $session = $postgres->session;
    my $start = time;
    $answer = $session->ask("SET statement_timeout = '500ms'; INSERT INTO kv VALUES ('late$number', " . marked() . ')');
    $elapsed = time - $start;
    $session->close;
    return is_held();
}, 120);
release();
like($answer, qr/57014.*statement timeout\nDETAIL:  The write to key "late\d+" may have been applied/,
    'statement_timeout covers the commit of a statement');
timing_ok($elapsed, '<', 3, 'in time');

# Whichever server comes first, its writes are only a part of the transaction.
sub write_both {
    my @rows = map { "('$_$number', " . marked() . ')' } qw(p q r s);
    return "BEGIN; INSERT INTO kv VALUES $rows[0], $rows[1]; "
        . "INSERT INTO second VALUES $rows[2], $rows[3]; COMMIT";
}
my $first_part = qr/DETAIL:  The first 2 of 4 writes may have been applied, and the others were not/;
$session = $postgres->session;
like(cancel($session, write_both(), sub { wait_until('the commit', \&is_held) }),
    qr/57014.*\n$first_part/, 'a cancel in the first part of a commit');
$session->close;

$postgres->value("ALTER SERVER $_ OPTIONS (SET commit_timeout '500ms')") for qw(cairn second);
wait_until('a first part that is sent within its timeout', sub {
    $session = $postgres->session;
    $answer  = $session->ask(write_both());
    $session->close;
    return is_held();
}, 120);
release();
like($answer, qr/ERROR:  40003.*\n$first_part/, 'a first part without an answer');
done_testing;
