#!/usr/bin/perl
# Shows `cairn undo` on plain keys: transactions, points, authors, conflicts, expiry, locks, fences,
# large values, and writers that race with it (t/lib/undo_race.c).
#
# UNDO_PARTS=1 also undoes more than one transaction can hold.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Past;

my $cluster = start_cluster();
cairn(qw(history keep k/ --for 1h));

cairn('txn', { input => "put k/t/a 1\nput k/t/b 1\n" });
as('ann', 'txn', { input => "put k/t/a 2\ndelete k/t/b\nput k/t/c 2\n" });
my $id = last_transaction('k/t/');
is(cairn('undo', $id, '--dry-run'), "update      k/t/a\ncreate      k/t/b\ndelete      k/t/c\nwould change 3 keys\n",
    'a dry run lists the changes');
is(contents('k/t/'), 'k/t/a=2 k/t/c=2', 'and makes none');
my ($undo) = cairn('undo', $id) =~ /^to undo this: cairn undo --cluster \w{8} --endpoints \S+ (\S+)$/m;
is(contents('k/t/'), 'k/t/a=1 k/t/b=1', 'a transaction is undone');
is(scalar @{ json(qw(log --transaction), $undo) }, 3, 'by one transaction');
like(cairn('undo', $id), qr/nothing to undo/, 'a second time, nothing is written');
cairn('undo', $undo);
is(contents('k/t/'), 'k/t/a=2 k/t/c=2', 'the undo can be undone');
# A cluster that has lost partitions cannot know whether a transaction before its recovery existed.
my $is_recovered = ($ENV{CAIRN_TEST_ORIGIN} // '') eq 'recovered';
is((attempt(qw(undo 1000000000000000-1)))[0], $is_recovered ? 7 : 3, 'an unknown transaction');
is((attempt(qw(undo k/t/)))[0], 2, 'a prefix needs --to');

as('ann', 'txn', { input => "put k/c/a ann\nput k/c/b ann\n" });
$id = last_transaction('k/c/');
as('bob', qw(put k/c/b bob));
my $bobs = last_transaction('k/c/');
my ($exit, $out, $err) = attempt('undo', $id);
is($exit, 4, 'a later change is a conflict');
is($out, "conflict    k/c/b  changed by (login:bob) in $bobs\n", 'which is named with its author');
like($err, qr/--skip-conflicts/, 'and with a way out');
is(contents('k/c/'), 'k/c/a=ann k/c/b=bob', 'nothing was changed');
my $report = json('undo', $id, '--skip-conflicts');
is_deeply([ map { keys_of($report->{$_}) } qw(changes conflicts) ], [qw(k/c/a k/c/b)], 'conflicts can be skipped');
is(contents('k/c/'), 'k/c/b=bob', "which keeps the other's work");
cairn('undo', $id, '--overwrite-conflicts');
is(contents('k/c/'), '', 'or overwritten');

cairn(qw(mput --atomic), { input => join '', map { "k/m/$_\t1\n" } 1 .. 40 });
cairn('txn', { input => join '', map { "delete k/m/$_\n" } 1 .. 40 });
$id = last_transaction('k/m/');
as('bob', @$_) for [qw(put k/m/7 x)], [qw(del k/m/7)];
is(keys_of(json('undo', $id, '--skip-conflicts')->{conflicts}), 'k/m/7', 'a key that came and went again conflicts');

cairn('put', "k/p/$_", 0) for qw(a b c same);
my $point = last_transaction('k/p/');
as('ann', 'put', "k/p/$_", 'ann') for qw(a b same);
as('bob', 'put', "k/p/$_", 'bob') for qw(b c d);
as('ann', @$_) for [qw(put k/p/c ann)], [qw(put k/p/same 0)];
$report = json(qw(undo k/p/ --by login:ann --skip-conflicts --to), $point);
is(contents('k/p/'), 'k/p/a=0 k/p/b=bob k/p/c=bob k/p/d=bob k/p/same=0', "--by undoes one author's changes");
is(keys_of($report->{changes}), 'k/p/a k/p/c', 'a key that is as it was is not written');
cairn(qw(undo k/p/d --to), $point);
is(contents('k/p/'), 'k/p/a=0 k/p/b=bob k/p/c=bob k/p/same=0', 'one key is undone');
cairn(qw(undo k/p/ --to), $point);
is(contents('k/p/'), 'k/p/a=0 k/p/b=0 k/p/c=0 k/p/same=0', "--to alone undoes everyone's");

cairn(qw(put k/e/long 1 --ttl 1h));
cairn(qw(put k/e/fenced 1 --fence 5));
cairn(qw(put k/e/lock plain));
cairn(qw(put k/e/short 1 --ttl 300ms));
$point = last_transaction('k/e/short', '--by', "login:" . ($ENV{LOGNAME} || getpwuid $<));
wait_until('the key to expire', sub { (attempt(qw(get k/e/short)))[0] == 3 });
cairn(qw(del k/e/long k/e/lock));
cairn(qw(put k/e/fenced 2 --fence 9));
cairn(qw(lock k/e/lock --), bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 30s undo k/e/ --to), $point);
is(contents('k/e/'), 'k/e/fenced=1 k/e/long=1', 'an expired key stays gone, and a held lock is not overwritten');
like(cairn(qw(ttl k/e/long)), qr/^3\d\d\d\./, 'an expiry is restored');
is((attempt(qw(put k/e/fenced 3 --fence 5)))[0], 4, 'a fence is not lowered');

my $large = generate { sprintf '%15d,', $_ } 560_000;
cairn(qw(put s/large), { input => $large });
cairn(qw(put s/a 1));
cairn(qw(snapshot create before s/));
cairn(@$_) for [qw(put s/a 2)], [qw(put s/a 3)], [qw(put s/b 1)], [qw(put s/large small)];
like(cairn(qw(undo s/ --to before)), qr/changed 3 keys\na snapshot keeps .*\nto undo this: /, 'a snapshot needs no rule');
ok(cairn(qw(get s/large)) eq $large, 'a large value is restored');
is(cairn(qw(ls -R .cairn)), '', 'and its copy is gone');
like(cairn(qw(undo s/ --to before)), qr/nothing to undo/, 'an equal large value is not copied again');

($exit, $out, $err) = run_command([ ($ENV{BUILD} // 'build') . '/t/undo_race', $cluster->endpoints ]);
is($exit, 0, 'writers that race with an undo lose nothing') or diag("$out$err");

if ($ENV{UNDO_PARTS}) {
    my $value = 'x' x (7 << 20);
    cairn('put', "k/big/$_", { input => "$_$value" }) for 1 .. 40;
    $point = last_transaction('k/big/');
    cairn(qw(del --prefix k/big/));
    ($exit, undef, $err) = attempt(qw(undo k/big/ --to), $point);
    like($err, qr/in parts/, 'too much for one transaction is refused');
    $report = json(qw(undo k/big/ --in-parts --to), $point, { timeout => 300 });
    cmp_ok(scalar @{ $report->{transactions} }, '>', 1, '--in-parts uses several');
    is(scalar(grep { cairn('get', "k/big/$_") eq "$_$value" } 1 .. 40), 40, 'and restores everything');
}
done_testing;
