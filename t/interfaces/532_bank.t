#!/usr/bin/perl
# Shows concurrent money transfers through SQL, the command line and the client library, while the
# accounts are also read as files. The nodes are killed in turn, every two seconds or as soon as the
# previous one is back. Every atomic read of all accounts must find the same sum. No reader of a
# file may see an error or a partial balance. In the end, all interfaces must show the same
# balances. FAULTS_SECONDS=n sets the duration.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster;
use Cairn::Mount;
use Cairn::Postgres;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my ($accounts, $each, $seconds) = (40, 100, $ENV{FAULTS_SECONDS} // 12);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '5s', commit_timeout '5s'");
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my @names = map { "account/$_" } 0 .. $accounts - 1;
is(($cluster->cairn('txn', { input => join '', map { "put $_ $each\n" } @names }))[0], 0, 'accounts');

my $end = time + $seconds;

# Starts a client that runs until the time is up and counts the outcomes of its attempts.
sub run_beside {
    my ($turn) = @_;
    pipe my $read, my $write or die;
    my $seed = int rand 1e9;
    my $pid = fork // die;
    return [$pid, $read] if $pid;
    srand $seed;
    my %count;
    $count{ $turn->() }++ while time < $end;
    print $write join "\t", %count;
    close $write;
    POSIX::_exit(0);
}

sub heard {
    my ($pid, $read) = @{ $_[0] };
    local $/;
    my %count = split /\t/, <$read> // '';
    waitpid $pid, 0;
    return \%count;
}

sub two { my $first = int rand $accounts; return ($names[$first], $names[($first + 1 + int rand($accounts - 1)) % $accounts]) }

my $session;
my $by_sql = sub {
    my ($from, $to) = two();
    $session //= $postgres->session;
    my $text = join '', map { $session->ask($_) } 'BEGIN', "UPDATE kv SET value = (value::int - 3)::text WHERE key = '$from'",
        "UPDATE kv SET value = (value::int + 3)::text WHERE key = '$to'", 'COMMIT';
    return $text eq '' ? 'done' : $text =~ /ERROR:  (\w+)/ ? $1 : $text;
};

my $by_command = sub {
    my ($from, $to) = two();
    my ($read, $text) = $cluster->cairn('mget', $from, $to);
    my %held = $text =~ /^(\S+)\t(-?\d+)$/mg;
    return "exit $read" if keys %held < 2;
    my ($exit) = $cluster->cairn('txn', { input => "if $from value $held{$from}\nif $to value $held{$to}\nput $from @{[$held{$from} - 2]}\nput $to @{[$held{$to} + 2]}\n" });
    return $exit eq '0' ? 'done' : "exit $exit";
};

my $by_files = sub {
    my ($name) = two();
    my $text = Cairn::Mount::read_bytes($mount->path($name));
    return $text =~ /^-?\d+\z/ ? 'whole' : $text =~ /^error/ ? $text : "torn: '$text'";
};

my @library = map {
    my $pid = fork // die;
    if (!$pid) {
        open STDOUT, '>', $cluster->folder . "/bank$_.out" or POSIX::_exit(126);
        exec(($ENV{BUILD} // 'build') . '/t/bank', $cluster->endpoints, $accounts, $seconds, $_) or POSIX::_exit(127);
    }
    $pid;
} 1 .. 2;
my %client = (sql => run_beside($by_sql), command => run_beside($by_command), files => run_beside($by_files));

# Reads all accounts from one snapshot.
sub sum {
    my ($exit, $text, $why) = $cluster->cairn('--timeout', '10s', 'scan', '--snapshot', 'account/');
    return "exit $exit: $why" if $exit ne '0';
    my $sum = 0;
    $sum += $_ for $text =~ /\t(-?\d+)$/mg;
    return $sum;
}

my ($victim, $looked, $wrong) = (0, 0, 0);
while (time < $end - 2) {
    my $next = time + 2;
    $victim = $victim % 3 + 1;
    $cluster->kill9($victim);
    sleep 0.7;
    $cluster->start($victim);
    my $sum = sum();
    $looked++ if $sum !~ /^exit 5/;
    $wrong++, diag $sum if $sum !~ /^exit 5/ && $sum ne $accounts * $each;
    sleep 0.1 while time < $next;
    $cluster->wait_back($victim);
}
for my $door (sort keys %client) {
    my $count = heard($client{$door});
    cmp_ok($count->{done} // $count->{whole} // 0, '>', 0, "$door: " . join ', ', map { "$count->{$_} $_" } sort keys %$count);
    is(scalar(grep { /torn|^error/ } keys %$count), 0, "$door: nothing is torn, and no file fails");
}
waitpid($_, 0), is($?, 0, 'the library ends well') for @library;
is($wrong, 0, "all $looked sums that were seen are right");

$cluster->wait_settled;
is(sum(), $accounts * $each, 'the sum in the end');
my %held = ($cluster->cairn('scan', 'account/'))[1] =~ /^(\S+)\t(-?\d+)$/mg;
is($postgres->value("SELECT sum(value::int) FROM kv WHERE key LIKE 'account/%'"), $accounts * $each, 'SQL sees it too');
is(join(' ', map { Cairn::Mount::read_bytes($mount->path($_)) } @names), join(' ', map { $held{$_} } @names), 'and files show every balance');
done_testing;
