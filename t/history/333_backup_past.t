#!/usr/bin/perl
# Shows `cairn backup --at`: a backup from a named snapshot has that state, and can be restored. It
# does not count as the newest backup. A restore says if a backup of 0.2.0 has no history rules.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Bytes qw(generate);
use Cairn::Cluster;
use Cairn::Past;
use Cairn::Upgrade qw(recorded_backup);

my $cluster = start_cluster();
my $backups = tempdir(CLEANUP => 1) . '/backups';
my $large = generate { sprintf '%15d,', $_ } 560_000;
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

sub listed { return join ' ', map { $_->{number} } @{ json(qw(restore --list), $_[0]) }; }

# Returns the keys under k/ that a restore with these arguments writes.
sub restored {
    cairn(qw(del --prefix k/));
    cairn(qw(restore --merge), @_, 'k/');
    return contents('k/');
}

is(listed($backups), '2 1', 'the list is in the order of the data');
is(restored($backups), 'k/a=2 k/c=2', 'a restore takes the newest data');
like((attempt(qw(restore --merge), $backups, 'k/'))[2], qr/\Acairn: restoring backup 1,.*--at 2\)\n/, 'and says so');

my $kept = "$backups-kept";
cairn('backup', $kept);
cairn(qw(backup --keep 1 --at nightly), $kept);
is(listed($kept), '2 1', '--keep removes neither the newest data nor the backup that it has just taken');
cairn(qw(backup --keep 1 --at nightly), $kept);
is(listed($kept), '3 1', 'but an earlier backup of the past');
cairn(qw(put k/a 3));
cairn(qw(del k/c));
cairn('backup', $kept);
is(restored($kept), 'k/a=3', 'an incremental backup after one of the past has the present');
cairn(qw(backup --at nightly), $kept);
cairn(qw(backup --keep 1 --at nightly), $kept);
is(listed($kept), '6 4', 'backups are removed before and between those that stay');
cairn('verify', $kept);
is(restored(qw(--at 6), $kept), 'k/a=1 k/b=1', 'which still restore the past');
is(restored($kept), 'k/a=3', 'and the present');
truncate +(glob "$kept/*-000004.keys")[0], 10 or die "truncate: $!";
like((attempt(qw(restore --merge), $kept))[2], qr/000004\.keys.*--at chooses an older backup/,
    'old data does not silently replace a damaged newer backup');
like(join(' ', attempt(qw(restore --merge --at now), $kept, 'none/')), qr/\A0 0\n cairn: warning: skipping backup 4.*000004\.keys/,
    'nor with a time');
like(join(' ', attempt(qw(restore --merge --at 4), $kept)), qr/\A3 .*000004\.keys is damaged/, 'its number names the damage');
is((attempt(qw(restore --merge --at 0), $backups))[0], 3, 'number 0 is not the newest backup');
like((attempt('verify', $kept))[1], qr/take a new backup: /, 'and verify asks for a new one');

# The third backup in this directory is of a named snapshot from before the first.
my $recorded = recorded_backup('0.2.0');
is(listed($recorded), '3 1 2', 'a backup of the past by 0.2.0 is recognized');

cairn(qw(history keep k/ --for 1h));
is((attempt('backup', "$backups-rules"))[2], '', 'a backup has the rules, and gives no warning');
$cluster->destroy;

start_cluster(nodes => 1);
cairn(qw(restore --at 2), $backups);
is(contents('k/'), 'k/a=1 k/b=1', 'its restore has the state of the snapshot');
ok(cairn(qw(get large)) eq $large, 'with a large value that was deleted since');
cairn(qw(restore --merge --at 2999-01-01T00:00:00Z), $backups);
is(cairn(qw(get k/a)), 2, 'a time chooses the latest state, not the last backup');
like(join(' ', attempt(qw(restore --merge), "$backups-rules")),
    qr/\A0 1\n .*another cluster.*\ncairn: restored the history rule k\/\ncairn: changed 1 key, and left 3 .*\n\z/,
    'a restore into another cluster creates them');
like((attempt(qw(restore --merge), $recorded, 'past/'))[2], qr/warning: .*no history rules.*cairn history keep/,
    'or warns that a backup of 0.2.0 has none');
done_testing;
