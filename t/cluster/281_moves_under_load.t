#!/usr/bin/perl
# Shows that partitions can move between nodes while clients read snapshots, watch keys and transfer
# money. Sums stay correct, and no change is missed or reported twice. In a cluster with users, only
# administrators can move partitions, and a joining node loads the users before it admits any
# client.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use POSIX ();
use Cairn::Cluster qw(bin wait_until);
use Cairn::Short qw(slurp_or_empty);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $folder = tempdir('cairn-meet-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $first = $cluster->endpoints;
my ($accounts, $each, $seconds) = (50, 100, 25);

# Starts a command in the background, with its output in a file.
sub run_beside {
    my ($name, @command) = @_;
    my $pid = fork // die;
    if ($pid == 0) {
        open STDOUT, '>', "$folder/$name" or POSIX::_exit(126);
        open STDERR, '>', "$folder/$name.err" or POSIX::_exit(126);
        { no warnings; exec @command; }
        POSIX::_exit(127);
    }
    return $pid;
}

sub program { my ($name, @arguments) = @_; return (($ENV{BUILD} // 'build') . "/t/$name", $first, @arguments) }

sub change {
    my (@words) = @_;
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '60s', @words, { timeout => 120 });
    is($exit, 0, "cairn @words") or diag $out, $err;
}

sub wait_filled { my ($n) = @_; wait_until("n$n to be filled", sub { $cluster->log_text($n) =~ /event=filled/ }) }

# --- Moves while all clients are running

$cluster->cairn('txn', { input => join '', map { "put account/$_ $each\n" } 0 .. $accounts - 1 });
my $watch = run_beside('watch', bin('cairn'), '--endpoints', $first, 'watch', 'told/', '-o', 'jsonl');
my $owner = $$;
END { local $?; kill 'KILL', $watch if $watch && $$ == $owner }
wait_until('the watch to be ready', sub { slurp_or_empty("$folder/watch") =~ /"ready"/ });
my $bank = run_beside('bank', program('bank', $accounts, $seconds, 1, "$folder/calm"));
my %readers = map { ($_ => run_beside("snapshots$_", program('snapshots', $accounts, $accounts * $each, $seconds, 10))) } 1, 2;

my $told = 0;
sub put_more { $cluster->cairn('mput', { input => join '', map { $told++; "told/" . $told % 40 . "\t$told\n" } 1 .. 40 }) for 1 .. 5 }
put_more();
$cluster->join_node(4);
wait_filled(4);
put_more();
change(qw(node drain n1));
put_more();
change(qw(node drain --undo n1));
change(qw(node remove n2));
put_more();
is($cluster->reap(2), 1, 'n2 ends');
put_more();

open my $calm, '>', "$folder/calm" or die "calm: $!";
waitpid $bank, 0;
is($?, 0, 'transfers end well') or diag slurp_or_empty("$folder/bank.err");
for my $reader (sort keys %readers) {
    waitpid $readers{$reader}, 0;
    is($?, 0, 'so does who reads snapshots') or diag slurp_or_empty("$folder/snapshots$reader.err");
    my %got = slurp_or_empty("$folder/snapshots$reader") =~ /(\w+) (\d+)/g;
    is($got{wrong}, 0, "all $got{seen} sums were right");
    cmp_ok($got{seen}, '>', 20, 'and there were some');
}
wait_until('the last change to be told', sub { my %last; $last{ $_->{key} } = $_->{value} for events(); 39 < grep { $_ > $told - 40 } values %last });
kill 'INT', $watch;
waitpid $watch, 0;
$watch = 0;
is($? >> 8, 0, 'the watch went on all the time') or diag slurp_or_empty("$folder/watch.err");
sub events { return grep { defined $_->{key} } map { eval { decode_json($_) } // {} } split /\n/, slurp_or_empty("$folder/watch") }
my %values;
push @{ $values{ $_->{key} } }, $_->{value} for events();
is_deeply(\%values, { map { my $key = $_; ("told/$key" => [ map { "$_" } grep { $_ % 40 == $key } 1 .. $told ]) } 0 .. 39 },
    'and told each change once, in order');

# --- Users

my (undef, $token) = $cluster->cairn(qw(user add root --admin));
chomp $token;
local $ENV{CAIRN_TOKEN} = $token;
my (undef, $other) = $cluster->cairn(qw(user add alice --read account/));
chomp $other;
$cluster->cairn(qw(user remove anonymous));
for my $command ([qw(node drain n3)], [qw(node remove n3)], [qw(topology pause)]) {
    local $ENV{CAIRN_TOKEN} = $other;
    my ($exit, undef, $err) = $cluster->cairn(@$command);
    is($exit, 1, "alice may not: cairn @$command");
    like($err, qr/only an administrator/, 'and is told');
}
{
    delete local $ENV{CAIRN_TOKEN};
    is(($cluster->cairn(qw(node drain n3)))[0], 1, 'nor may who is nobody');
}
$cluster->join_node(5);
wait_filled(5);
my @there = ('--endpoints', $cluster->address(5));
is(($cluster->cairn(@there, 'get', 'account/1'))[0], 0, 'a node that has joined knows who may read');
{
    local $ENV{CAIRN_TOKEN} = $other;
    is(($cluster->cairn(@there, 'put', 'account/1', 'x'))[0], 1, 'and who may not write');
    delete local $ENV{CAIRN_TOKEN};
    is(($cluster->cairn(@there, 'get', 'account/1'))[0], 1, 'nobody is let in there');
}
change(qw(node drain n3));
done_testing;
