#!/usr/bin/perl
# Shows range conditions through cairn.h (t/lib/ranges.c): which changes fail a transaction, the
# limits, and the grants that a range needs.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cwd qw(abs_path);
use IPC::Open2 qw(open2);
use List::Util qw(min);
use Cairn::Cluster qw(wait_until);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $build = abs_path($ENV{BUILD} // 'build');
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);

# Returns a function that sends lines to a new client, and returns the answer to the last one.
sub client {
    my ($of, @token) = @_;
    open2(my $out, my $in, "$build/t/ranges", $of->endpoints, @token);
    return sub {
        my $answer = 'ok';
        for my $line (@_) {
            return "before '$line': $answer" if $answer ne 'ok';
            print $in "$line\n";
            chomp($answer = <$out> // 'the client has ended');
        }
        return $answer;
    };
}

sub cairn {
    my ($exit, $out, $err) = $cluster->cairn(@_);
    die "cairn @_: $err" if $exit ne '0';
    chomp $out;
    return $out;
}
sub is_absent { return ($cluster->cairn('get', @_))[0] eq '3'; }

my $run = client($cluster);
is($run->('fill t/ 100 10'), 'ok', 'a table has 100 keys');

for my $how (qw(commit load)) {
    my $second = $how eq 'commit' ? 2 : 1;    # the index of the second range
    for my $change (['insert', qw(put t/new 1)], ['update', qw(put t/new 2)], ['delete', qw(del t/new)]) {
        my ($name, @command) = @$change;
        $run->('read empty/', 'read t/');
        cairn(@command);
        is($run->("$how refused"), "failed $second", "$how: the range with the $name is named");
    }
    ok(is_absent('refused'), "$how: nothing was written");
    $run->('read empty/', 'read t/');
    cairn(@$_) for [qw(put t/passing 1)], [qw(del t/passing)], [qw(put t0 1)], [qw(put t 1)];
    is($run->("$how t/$how"), 'ok', "$how: keys that are outside, or gone again, are no change");
    is(cairn('get', "t/$how"), 'committed', "$how: a write into the range is applied");
}

is($run->('read -', 'commit'), 'ok', 'a transaction may have only a range, and that may be all keys');
is($run->('read - b a', 'commit'), 'ok', 'a range may be empty');
$run->('read t/ t/2 t/3');
cairn('put', $_, 1) for qw(t/1 t/3);
is($run->('commit'), 'ok', 'bounds narrow a prefix');

$run->('read t/');
cairn(qw(put t/brief 1 --ttl 1ms));
wait_until('the expiry', sub { is_absent('t/brief') });
is($run->('commit'), 'ok', 'a key that has come and expired is no change');

cairn(qw(put t/large), { input => 'x' x (17 << 20) });
is($run->('link t/5 t/link', 'read t/', 'commit t/link'), 'ok', 'a range may contain large values and hard links');
is(cairn(qw(get t/5)), 'committed', 'and the transaction may write through a link');

for my $how (qw(commit load)) {
    is($run->(('read empty/') x 256, "$how x"), 'ok', "$how: 256 ranges are allowed");
    like($run->(('read empty/') x 257, "$how x"), qr/^a limit.*at most 256 key ranges/, "$how: 257 are not");
}
my $fitting = int((1 << 30) / min(16, $ENV{CAIRN_TEST_PARTITIONS} || 16) / 6e6);    # 11 with 16 partitions
is($run->('fill wide/ 1 6000000', ('read wide/') x $fitting, 'commit'), 'ok', "$fitting times 6 MB in a partition are allowed");
like($run->(('read wide/') x ($fitting + 1), 'commit'), qr/^a limit.*64 MiB of values per partition/, 'one more is not');

subtest 'grants' => sub {
    my $root = cairn(qw(user add root --admin --keep-open));
    local $ENV{CAIRN_TOKEN} = $root;
    my $alice = client($cluster, cairn(qw(user add alice --raw-prefix --read t/1 --write own/)));
    wait_until('the user', sub { $alice->('read t/1') eq 'ok' });
    is($alice->('commit own/1'), 'ok', 'a grant on the whole range is enough');
    like($alice->('read t/', "$_ own/2"), qr/^permission denied/, "$_: one on part of it is not")
      for qw(commit load);
};

done_testing;
