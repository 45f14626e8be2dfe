#!/usr/bin/perl
# Shows what returns from a continuous backup that a backup user took: users, fences, hard links,
# history rules and schedules. Also shows `restore --into`, and the snapshot of a single backup.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Follow qw(one_cycle state_under);
use Cairn::Standby qw(must);

my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my ($source, $target, $third) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1 .. 3;
my @root  = ('--token-file', "$folder/root");
my @saver = ('--token-file', "$folder/saver");

sub said { return join ' ', $_[0]->cairn(@_[ 1 .. $#_ ]) }
sub json { return decode_json(must(@_, qw(-o json))) }
sub settings {
    my ($cluster, @options) = @_;
    my @rules = map { { %$_{qw(prefix keep_ms max_bytes max_versions exclude)} } } @{ json($cluster, qw(history list), @options) };
    my @schedules = map { { %$_{qw(name prefix every_ms keep)} } } @{ json($cluster, qw(snapshot schedules), @options) };
    return { rules => \@rules, schedules => \@schedules };
}
sub has_fence {
    my ($cluster, $key, $fence) = @_;
    return '4 0' eq join ' ', map { ($cluster->cairn('put', '--fence', $_, $key, 'probe', @root))[0] } $fence - 1, $fence;
}

must($source, qw(user add root --admin --save), "$folder/root");
must($source, qw(user add saver --backup --save), "$folder/saver", @root);
must($source, qw(user add reader --read), '', '--save', "$folder/reader", @root);
must($source, qw(user remove anonymous), @root);
like(said($source, qw(backup --follow), $directory, '--token-file', "$folder/reader"), qr/\A1 .*ERR_DENIED/, 'reading all keys is not enough');
one_cycle($source, $directory, @saver);

# All of this arrives in the second layer.
my $long = 'app/' . 'x' x 507;
must($source, qw(history keep app/ --for 30d --bytes 1GiB --versions 7 --exclude *.tmp), @root);
must($source, qw(history keep), "\xff/", qw(--for 1h), @root);
must($source, qw(snapshot schedule app/ --name daily --every 1d --keep 3), @root);
must($source, qw(import -), @root, { input => join '', map { qq({"key":"app/$_","value":"x","link":"00000000000000aa"}\n) } qw(one two) });
must($source, qw(put --fence 6 app/one linked), @root);
must($source, qw(put --fence 9), $_, 'saved', @root) for 'app/plain', 'app/gone', 'other', $long;
must($source, qw(del app/gone), @root);
ok(!one_cycle($source, $directory, @saver)->{scanned}, 'a backup user can read the journal');
my $state = state_under($source, 'app/', @root);

# --- The whole cluster
like(said($target, 'restore', $directory), qr/\A0 5\n.*restored the history rule app\/.*restored the snapshot schedule daily/s, 'restore names the settings');
my $settings = settings($source, @root);
is_deeply(settings($target, @root), $settings, 'rules and schedules return');
is(scalar(grep { !defined } map { values %$_ } $settings->{rules}[0], $settings->{schedules}[0]), 0, 'with all their fields');
is(must($target, qw(user list), @root), must($source, qw(user list), @root), 'so do the users');
is_deeply(state_under($target, 'app/', @root), $state, 'and the keys');
like(must($target, qw(log app/plain), @root), qr/create/, "history has the restore's own write");
wait_until('the first scheduled snapshot', sub { @{ json($target, qw(snapshot list), @root) } });
is(must($target, qw(get app/plain --at), json($target, qw(snapshot list), @root)->[0]{name}, @root), 'saved', 'the schedule starts after the keys');
must($target, qw(put app/plain mistake), @root);
must($target, qw(undo --last app/plain), @root);
is(must($target, qw(get app/plain), @root), 'saved', 'the first write after the restore can be undone');
ok(has_fence($target, "app/$_->[0]", $_->[1]), "app/$_->[0] has its fence") for [ plain => 9 ], [ gone => 9 ], [ two => 6 ];

# --- One prefix
must($third, 'restore', $directory, 'app/t');
ok(has_fence($third, 'app/two', 6), 'one hard link has the fence of its file');
is_deeply(settings($third, @root), { rules => [], schedules => [] }, 'a prefix brings no settings');
must($third, qw(history keep app/ --for 1h), @root);
must($third, 'restore', $directory, qw(app/t --merge --settings), @root);
is(join(' ', map { $_->{keep_ms} } @{ settings($third, @root)->{rules} }), '3600000 3600000', '--settings adds the missing ones, and changes none');
must($source, qw(snapshot unschedule daily), @root);
must($source, qw(restore --merge), $directory, @root);
is_deeply(settings($source, @root)->{schedules}, [], 'a schedule that the same cluster has removed stays removed');

# --- Into another prefix
must($source, qw(put app/one today), @root);
is(must($source, 'restore', $directory, qw(app/ --into old/), @root), "4\n", '--into needs no empty cluster');
is_deeply(state_under($source, 'old/', @root), $state, 'the copy has the saved state');
is(must($source, qw(get app/two), @root), 'today', 'and shares no file with the original');
is(($source->cairn(qw(put --fence 1 old/plain x), @root))[0], 0, 'nor its fences');
like(said($source, 'restore', $directory, qw(app/ --into old/), @root), qr/\A4 .*--into is not empty/, 'the new prefix must be empty');
must($source, 'restore', $directory, qw(app/ --into old/ --merge), @root);
is_deeply(state_under($source, 'old/', @root), $state, 'unless --merge is given');
like(said($source, 'restore', $directory, qw(app/ --into longer/), @root), qr/\A2 .*longer than 511 bytes; nothing was restored/s, 'a key that would be too long');
is(must($source, qw(ls longer/), @root), '', 'stops the restore before it writes');
like(said($source, 'restore', $directory, @$_, @root), qr/\A2 .*--into/, "restore @$_ is refused")
    for [ '--into', '' ], [qw(app/ --into old)], [qw(--into .cairn-links/)], [qw(a --into .)];
must($source, 'del', $long, 'old/' . substr($long, 4), @root);
must($source, 'backup', $directory, @saver);
must($third, 'restore', $directory, qw(--into all/), @root);
is_deeply(state_under($third, 'all/', @root), state_under($source, '', @root), 'all keys go under one prefix');
is(must($third, qw(ls all/.cairn-), @root), '', 'without the internal ones');

# --- A single backup reads a named snapshot, which is removed here while the backup is stopped.
my $busy = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
sub snapshots { return @{ json($busy, qw(snapshot list)) } }
must($busy, qw(history keep), '', qw(--for 1h --exclude *.o));
must($busy, 'mput', { input => join '', map { "k/$_.o\t" . 'x' x 2000 . "\n" } 1 .. 10_000 });
my $stopped;
for my $attempt (1 .. 20) {    # until the run is caught in the middle
    my $run = Cairn::Standby->start($busy, qw(--timeout 60s -o jsonl backup), "$folder/single$attempt");
    wait_until('some values', sub { defined $run->result || grep { -s > 1e5 } glob "$folder/single$attempt/*.values" });
    $run->signal('STOP');
    my ($size) = map { -s } glob "$folder/single$attempt/*.values";
    $stopped = $run, last if $size < 10e6;
    $run->stop('CONT');
}
my ($snapshot) = snapshots();
ok($snapshot->{expires_at}, 'the snapshot of a single backup expires');
must($busy, qw(snapshot remove), $snapshot->{name});
is($stopped->stop('CONT'), 0, 'a backup outlasts the loss of its snapshot');
is(decode_json($stopped->output)->{keys}, 10_000, 'and does not mistake the rule, which excludes the keys, for it');
is(scalar snapshots(), 0, 'it leaves no snapshot');
done_testing;
