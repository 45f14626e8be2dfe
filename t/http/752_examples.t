#!/usr/bin/perl
# Runs the programs of examples/: compare-and-set, a transfer and a lock, and a watch that misses and
# repeats nothing when its node is killed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Api;
use Cairn::Cluster qw(run_command);

my $major = (run_command([ 'node', '--version' ]))[1] =~ /^v(\d+)/ ? $1 : 0;
plan skip_all => 'Node.js 18 or later is not installed (make deps)' if $major < 18;

my $api     = Cairn::Api->new;
my $cluster = $api->cluster;
$ENV{CAIRN_URL} = join ',', map {"http://$_"} $api->addresses;
my %examples = (
    http  => [ $Cairn::Api::PYTHON, 'examples/http_example.py' ],
    grpc  => [ $Cairn::Api::PYTHON, 'examples/grpc_example.py' ],
    fetch => [ 'node',              'examples/fetch_example.js' ],
);
my @names = sort keys %examples;

sub example { my ($name, @words) = @_; return join '|', run_command([ @{ $examples{$name} }, @words ]); }
sub value { my ($key) = @_; return ($cluster->cairn('get', $key))[1] =~ s/\n$//r; }

my (%watchers, %pids);
END { local $?; kill 'TERM', values %pids }
local $SIG{ALRM} = sub { die 'a watcher takes too long' };
alarm 180;
for my $name (@names) {
    $pids{$name} = open $watchers{$name}, '-|', @{ $examples{$name} }, 'watch', 'w/' or die "$name: $!";
    is(readline $watchers{$name}, "ready \n", "$name: the watch starts");
}
$cluster->cairn('put', 'w/before', '1');
is(readline $watchers{$_}, "put w/before\n", "$_: it reports a change") for @names;

# The watchers are stopped, so that the next change happens while they have no connection.
kill 'STOP', values %pids;
$cluster->kill9(1);
$cluster->cairn('--timeout', '30s', 'put', 'w/meanwhile', '1');
kill 'CONT', values %pids;
for my $name (@names) {
    my $line = readline $watchers{$name};
    $line = readline $watchers{$name} if $line eq "ready \n";
    is($line, "put w/meanwhile\n", "$name: it resumes at another node");
}
kill 'TERM', values %pids;
%pids = ();
close $_ for values %watchers;
alarm 0;

# The first node is still down, so each program must also move on to the second.
$cluster->cairn('--timeout', '30s', 'put', 'account/a', '100');
my $count = 0;
for my $name (@names) {
    $count++;
    is(example($name, 'increment', 'visits'), "0|$count\n|", "$name: compare-and-set");
    is(example($name, 'transfer', 'account/a', 'account/b', 30), '0||', "$name: a transfer");
    is(value('account/a') . ' ' . value('account/b'), (100 - 30 * $count) . ' ' . 30 * $count, "$name: it has moved the money");
    is(example($name, 'lock', 'locks/report', "report/$name"), '0||', "$name: a lock");
    is(value("report/$name") . ' ' . ($cluster->cairn('get', 'locks/report'))[0], 'done 3', "$name: it has written and released");
}
is(example($_, 'transfer', 'account/a', 'account/b', 30), "1||insufficient funds\n", "$_: no overdraft") for @names;
$cluster->cairn('put', 'binary', "\xff");
$cluster->cairn('put', 'text', 'abc');
for my $name (@names) {
    like(example($name, 'transfer', 'account/a', 'account/b', $_), qr/^1\|\|the amount must be/, "$name: the amount $_ is refused") for '-5', 'x';
    like(example($name, 'increment', $_), qr/^1\|\|/, "$name: $_ is not incremented") for qw(binary text);
}
is(join(' ', map { value($_) } qw(account/a binary text)), "10 \xff abc", 'and nothing is overwritten');
done_testing;
