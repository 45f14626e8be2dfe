#!/usr/bin/perl
# Shows what an operator sees during an outage: `cairn health` and `cairn status` report what is
# down, and a write that could not be applied says so. The test kills two of three nodes, and fills
# a store. t/sim/scenarios/outage_test.c shows that a node's refusal always comes in time.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP;
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Timing qw(timing_ok);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s');
my ($exit, $out, $err);
like($cluster->wait_healthy, qr/\Aok: 3 nodes, 128 partitions\n(note: the cluster can lose any 1 node\n)?\z/, 'all is well: exit 0');

# A new cluster hands groups over to their preferred primaries. Each has none for a moment.
sub without_primary { return grep { !defined $_->{primary} } @{ decode_json(($cluster->cairn('partition', 'list', '-o', 'json'))[1]) }; }
ok(eval { wait_until('primaries', sub { !without_primary() }, 20) }, 'every partition has a primary, group 0 included');
is((run_command([bin('cairn'), qw(--timeout 30s --endpoints), 'localhost:' . ($cluster->address(1) =~ /(\d+)$/)[0], 'put', 'a', '1']))[0], 0, 'a node is reached as localhost');

# Runs the code until its report has heard from these nodes. One that stalls is rightly unreachable.
sub having_heard {
    my ($nodes, $code) = @_;
    wait_until("an answer from $nodes", sub { (($exit, $out) = $code->())[1] !~ /^($nodes)\b.*unreachable/m }, 60);
    return $out;
}

like(having_heard('n2', sub { $cluster->cairn('status') }), qr/^  n2: store \d.* of [\d.]+ [GT]iB \(file \d.*\), disk .* free, \d+ of \d+ descriptors$/m, 'status says how full each node is');

$cluster->kill9(2);
having_heard('n1|n3', sub { $cluster->health });
is($exit, 1, 'one of three is away: exit 1, everything is served');
like($out, qr/^degraded: .*\nn2: unreachable; start it/, 'and it is named, with what to do');
is(($cluster->cairn('put', 'a', '2'))[0], 0, 'writes go on');

$cluster->kill9(3);
($exit, $out) = $cluster->health;
is($exit, 5, 'two of three are away: exit 5');
like($out, qr/^128 of 128 partitions have no majority/m, 'and why');
like($out, qr/^n1: no majority/m, 'and where');
my $health = decode_json(($cluster->health(qw(-o json)))[1]);
is($health->{status}, 'down', 'as JSON, too');

# Runs a command with a short timeout until n1 has answered it. A node that stalls meanwhile cannot,
# and the command then rightly reports silence. `$words` gets the number of the attempt.
sub answered {
    my ($timeout, $words) = @_;
    my $attempt = 0;
    wait_until('n1 to answer', sub {
        my $begin = time;
        ($exit, $out, $err) = $cluster->cairn('--timeout', "${timeout}s", $words->(++$attempt));
        timing_ok(time - $begin, '<', $timeout + 1.5, 'the command ends in time');
        return $err !~ /ERR_(UNKNOWN_OUTCOME|TIMEOUT|CONNECT)|all nodes are unreachable/;
    }, 60);
    timing_ok($attempt, '==', 1, 'n1 answers the first attempt');
    return $attempt;
}

# The surviving node holds a write until its deadline, which comes before the client's timeout.
my @refused;
for my $timeout (1, 2) {
    my $attempt = answered($timeout, sub { ('put', "b/$timeout/$_[0]", 'x') });
    is($exit, 5, "--timeout ${timeout}s: the write was not applied, and says so") or diag $err;
    like($err, qr/ERR_UNAVAILABLE/, 'by name');
    push @refused, "b/$timeout/$attempt";
}
answered(1, sub { ('mput', { input => join '', map { "m$_\tx\n" } 1 .. 50 }) });
is($exit, 5, 'many at once, too') or diag $err;
($exit) = $cluster->cairn('--timeout', '1s', 'get', 'a');
is($exit, 5, 'reads are unavailable');
my $folder = tempdir(CLEANUP => 1);
for my $command ('backup', 'export') {
    answered(0.5, sub { ($command, "$folder/$command$_[0]") });
    like("$exit $err", qr/^5 cairn: no majority for 128 partitions: no answer from n2, n3 /, "$command names the cause");
}
($exit, $out) = $cluster->cairn('status');
like($out, qr/^n1 .* up .*  no majority$/m, 'status says what n1 lacks');
like($out, qr/^n3 .* unreachable .*  unreachable$/m, 'and who is away');

$cluster->start($_) for 2, 3;
$cluster->wait_healthy(60);
is(($cluster->cairn('get', 'a'))[1], '2', 'what was acknowledged is there');
is(($cluster->cairn('get', $_))[0], 3, 'what was not applied is not') for @refused;
is(scalar(grep { $cluster->stop($_) != 0 } 1 .. 3), 0, 'all stop in order');
($exit, $out, $err) = $cluster->cairn('--timeout', '4s', 'health');    # outlasts its own stall
is($exit, 5, 'no node at all: exit 5');
like($err, qr/no node could be reached: 127\.0\.0\.1:\d+: Connection refused/, 'with an address and the cause');

# A node that is waiting for other nodes reports that to clients.
my $young = Cairn::Cluster->new(nodes => 3, start => 0);
$young->start(1);
# Only a node that runs during these 300 ms can answer.
wait_until('n1 to answer', sub { (($exit, $out, $err) = $young->cairn(qw(--timeout 300ms put a b)))[2] =~ /not formed/ });
is($exit, 5, 'a cluster that is not formed yet: exit 5');
like($err, qr/not formed yet/, 'and why');

my $small = Cairn::Cluster->new(standalone => 1, args => ['--map-bytes', '8MiB', '--partitions', '16', '--flush-idle-ms', '100']);
my $rows = join '', map { "fill/$_\t" . ('x' x 20000) . "\n" } 1 .. 100;
for (1 .. 20) {
    ($exit, $out, $err) = $small->cairn('mput', { input => $rows =~ s/fill/fill$_/gr });
    last if $exit;
}
is($exit, 5, 'a full store refuses: exit 5');
like($err, qr/ERR_STORE_FULL/, 'by name, not as unknown') or diag $err;
wait_until('health to tell', sub { (($exit, $out) = $small->cairn('health'))[0] == 5 });
like($out, qr/^n1: store full; delete keys.*`cairn du --wide`/m, 'health says what to do');

done_testing;
