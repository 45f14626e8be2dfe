#!/usr/bin/perl
# Shows `cairn backup --at`: a backup from a named snapshot has that state, and can be restored.
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Past;

my $cluster = start_cluster();
my $backups = tempdir(CLEANUP => 1) . '/backups';
my $large = join '', map { sprintf '%15d,', $_ } 1 .. 560_000;
cairn(qw(put large), { input => $large });
cairn('put', "k/$_", 1) for qw(a b);
my $created = json(qw(snapshot create nightly))->{created_at};
cairn(qw(snapshot create part k/));
cairn(@$_) for [qw(put k/a 2)], [qw(del k/b large)], [qw(put k/c 2)];

my ($exit, undef, $err) = attempt(qw(backup --at part), $backups);
is($exit, 2, 'a snapshot of a prefix is refused');
like($err, qr/cairn export --at part FILE k\//, 'with an alternative');
is((attempt(qw(backup --at 1s), $backups))[0], 7, 'so is a time that is not kept');

is(json('backup', $backups)->{keys}, 2, 'a backup of the present');
my $summary = json(qw(backup --at nightly), $backups);
is_deeply([ @$summary{qw(number moment keys changed gone)} ], [ 2, $created, 3, 3, 1 ],
    'is followed by an incremental one of the past');
cairn('verify', $backups);
$cluster->destroy;

start_cluster(nodes => 1);
cairn(qw(restore --at 2), $backups);
is(contents('k/'), 'k/a=1 k/b=1', 'its restore has the state of the snapshot');
ok(cairn(qw(get large)) eq $large, 'with a large value that was deleted since');
cairn(qw(restore --merge --at 2999-01-01T00:00:00Z), $backups);
is(cairn(qw(get k/a)), 2, 'a time chooses the latest state, not the last backup');
done_testing;
