#!/usr/bin/perl
# Shows that a cycle of `backup --follow` without a change adds no layer and writes to no partition,
# that it misses no kind of change, and that the backup's age and a standby's lag stay right.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Follow;
use Cairn::HistoryAdmin qw(json_of);
use Cairn::Json qw(decode_json);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must state_of);
use Cairn::Upgrade qw(counters_of);

my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub health { return decode_json(($_[0]->cairn(qw(health -o json)))[1]) }
sub soon   { return eval { wait_until('a check', $_[0]) } // 0 }
sub files  { return join ' ', grep { !/\.part$/ } glob "$directory/*" }

must($source, qw(user add admin --admin --keep-open --save), "$folder/admin.token");
$ENV{CAIRN_TOKEN_FILE} = "$folder/admin.token";
must($source, qw(user add saver --backup --save), "$folder/saver.token");
must($source, qw(history keep), '', qw(--for 1h --exclude *.o));
must($source, qw(put first x));
my $backup = Cairn::Follow->start($source, $directory, qw(--every 1s --token-file), "$folder/saver.token");

# Returns the report of an idle cycle that has begun after this call.
sub wait_idle {
    return wait_until('an idle cycle', sub { my $cycle = $backup->settle; !$cycle->{bytes_written} && $cycle }, 60);
}

# --- Idle cycles
my $idle     = wait_idle();
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied($idle->{number});
my ($files, $cycles, $entries) = (files(), $backup->count, counters_of($source, 1)->{log_entries});
my $later = $backup->wait_layers($cycles + 6);
$entries = counters_of($source, 1)->{log_entries} - $entries;
cmp_ok($entries, '<=', $backup->count - $cycles + 1, "an idle cycle writes one log entry ($entries in all)");
is(files(), $files, 'and adds no file');
is("@$later{qw(number keys changed bytes_added bytes_written)}", "$idle->{number} 1 0 0 0", 'it reports the last layer');
cmp_ok($later->{moment}, 'gt', $idle->{moment}, 'with a later time');

# The layer is over six seconds old by now.
ok(soon(sub { health($source)->{backup_age_ms} < 3000 }), "the backup's age counts from the last cycle");
ok(soon(sub { health($standby)->{standby}{lag_seconds} < 3 }), "so does the standby's lag");
is(scalar(() = $follower->output =~ /^applied/mg), 1, 'which has applied only one backup');

# --- Every kind of change gets a layer
my @changes = (
    [ 'a new key',                    qw(put second x) ],
    [ 'a key that the rule excludes', qw(put main.o x) ],
    [ 'a delete',                     qw(del first) ],
    [ 'a transaction',                'txn', { input => join '', map {"put txn/$_ x\n"} 1 .. 9 } ],
    [ 'a fence without a key',        qw(del --fence 7 absent) ],
    [ 'a user',                       qw(user add reader --read txn/) ],
    [ 'a setting',                    qw(history keep other/ --for 2h --exclude *.o) ],
);
for (@changes) {
    my ($name, @command) = @$_;
    must($source, @command);
    my $number = $idle->{number};
    cmp_ok(($idle = wait_idle())->{number}, '>', $number, "$name gets a layer");
}
must($source, qw(snapshot remove), $_->{name}) for @{ json_of($source, qw(snapshot list)) };
must($source, qw(put main.o y));
$follower->wait_applied(($idle = wait_idle())->{number});
is_deeply(state_of($standby), state_of($source), 'the rule does not stand in for a snapshot that is gone');

# --- A backup that stops
is($backup->stop('TERM'), 0, 'the command ends in order');
unlike($backup->output, qr/^cairn:/m, 'and has never warned');
ok(wait_until('health to notice', sub { grep { $_->{trouble} =~ /backup has stopped reporting/ } @{ health($source)->{troubles} } }, 60),
    'health notices that it has stopped');
cmp_ok(health($source)->{backup_age_ms}, '>', 10_000, 'its age grows');
cmp_ok(health($standby)->{standby}{lag_seconds}, '>=', 10, 'and so does the lag');

# This bit puts the date centuries ahead.
$follower->stop('TERM');
my $unchanged = read_bytes("$directory/unchanged");
substr($unchanged, 18, 1) ^= "\x40";
write_bytes("$directory/unchanged", $unchanged);
$follower = Cairn::Standby->start($standby, 'restore', $directory, qw(--follow --max-lag 1h));
wait_until('the new limit', sub { health($standby)->{standby}{max_lag_seconds} == 3600 });
is($follower->stop('TERM'), 0, 'the standby goes on with a damaged file `unchanged`');
cmp_ok(health($standby)->{standby}{lag_seconds}, '>=', 10, 'and ignores it');

my $layer = json_of($source, qw(restore --list), $directory)->[-1];
like(must($standby, 'restore', $directory, qw(--promote --at), $layer->{moment}), qr/^promoted: .* backup $layer->{number} of/m,
    'it can be promoted at a time within the idle period');

$backup = Cairn::Follow->start($source, $directory, qw(--every 1s));
ok(!$backup->wait_layers(1)->{scanned}, 'the next run continues without a scan');
unlike($backup->output, qr/^cairn:/m, 'and finds the backup that the cluster remembers');
done_testing;
