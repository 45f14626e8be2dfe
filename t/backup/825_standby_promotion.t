#!/usr/bin/perl
# Shows which backup a standby is promoted with: its own, a chosen one, or the newest that it can
# hold whole. A standby with part of a layer returns to a whole backup, or says that it has none.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must state_of);

my $directory = tempdir(CLEANUP => 1) . '/backup';

sub standalone { return Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 16), @_ ]) }
sub back_up { return must($_[0], 'backup', $directory, @_[ 1 .. $#_ ]) =~ /^backup (\d+)/ ? $1 : die }
sub follow  { return Cairn::Standby->start($_[0], 'restore', $directory, '--follow', @_[ 1 .. $#_ ]) }
sub promote { return join ' ', $_[0]->cairn('restore', $directory, '--promote', @_[ 1 .. $#_ ]) }

sub catch_up {
    my ($number, @standbys) = @_;
    for my $follower (map { follow($_) } @standbys) {
        $follower->wait_applied($number);
        $follower->stop('TERM');
    }
    return;
}

# Leaves the standby with part of the newest layer.
sub break_off {
    my ($standby) = @_;
    my $follower = follow($standby, qw(--max-keys 1));
    wait_until('the load', sub { ($standby->cairn(qw(health -o json)))[1] =~ /"loading": ?true/ });
    $follower->stop('KILL');
    return;
}

my $source = standalone();
my ($as_is, $by_number, $by_time, $returning, $partial) = map { standalone() } 1 .. 5;
my $small = standalone(qw(--value-bytes 8MiB));
my %state;
must($source, qw(history keep), '', qw(--for 1d --exclude *.db));
must($source, qw(put app.db data));
for my $number (1 .. 4) {
    must($source, qw(put number), $number);
    $state{ back_up($source) } = state_of($source);
    catch_up(2, $as_is, $by_number, $by_time, $small) if $number == 2;
}

# --- As it is, or at a chosen backup
my $time_of = sub { decode_json(must($source, qw(restore --list -o json), $directory))->[ $_[0] - 1 ]{moment} };
like(promote($as_is, qw(--as-is --at 3)), qr/^2 .*exclude each other/s, 'only one choice is accepted');
like(promote($as_is, '--at', $_), qr/^2 .*has passed that, and has backup 2/s, "--at $_ is in its past")
    for 1, $time_of->(1);
like(promote($as_is, qw(--at 9)), qr/^3 .*no such backup.*holds backup 2/s, '--at 9 does not exist');
like(promote($as_is, '--as-is'), qr/^0 promoted: .* backup 2 of/, 'a standby is promoted as it is');
is_deeply(state_of($as_is), $state{2}, 'with the keys that it had');
like(promote($by_time, '--at', $time_of->(3)), qr/^0 .*^promoted: .* backup 3 of/ms, 'another one at a time');
is_deeply(state_of($by_time), $state{3}, 'with the keys of that time');

my ($values) = glob "$directory/000003-*.values";
my $intact = read_bytes($values);
write_bytes($values, "\0" x length $intact);
like(promote($by_number, qw(--at 3)), qr/^1 .*chosen backup.*000003/s, 'no other backup stands in for a damaged choice');
write_bytes($values, $intact);
like(promote($by_number, qw(--at 3)), qr/^0 .*^promoted: .* backup 3 of/ms, 'an intact choice is promoted');
is_deeply(state_of($by_number), $state{3}, 'with its keys');

# --- Backups that the standby passes over
catch_up(4, $returning, $partial);
my $follower = follow($small);
must($source, qw(put number 5));
back_up($source, '--at', '1ms');
$follower->wait_for(qr/backup 5 .* lacks the keys that a history rule excludes|^applied backup 5 /m);
is_deeply(state_of($small), $state{4}, 'a backup with exclusions is not applied');

must($source, qw(put large), { input => 'x' x (9 << 20) });
back_up($source);
$follower->wait_for(qr/backup 6 has a value .* above the standby's --value-bytes: large/);
is($follower->stop('TERM'), 0, 'a value above the limit does not end the follower');
like(promote($small), qr/^1 .*--value-bytes: large.*holds backup 4/s, 'a promotion asks first');
must($source, qw(del large));
$state{ back_up($source) } = state_of($source);
catch_up(7, $small);

# --- Part of a layer
must($source, 'txn', { input => join '', map {"put many/$_ x\n"} 1 .. 3000 });
$state{ back_up($source) } = state_of($source);
break_off($_) for $returning, $partial;
like(promote($returning, '--as-is'), qr/^0 .*^promoted: .* backup 4 of/ms, '--as-is returns to the last whole backup');
is_deeply(state_of($returning), $state{4}, 'and removes the part');
rename $directory, "$directory.away" or die $!;
like(promote($partial, '--as-is'), qr/^1 .*only part of a backup.*last resort/s, 'without the directory, it is refused');
like(promote($partial, qw(--as-is --skip-damaged -o json)), qr/^1 .*"number": ?null.*holds no whole backup/s,
    'the last resort names no backup, and fails');
is(($partial->cairn(qw(put live x)))[0], 0, 'although the cluster is live');
rename "$directory.away", $directory or die $!;

# --- Another series in the directory
back_up($as_is, '--full');
$follower = follow($small);
$follower->wait_for(qr/newest backup .* is of another cluster/);
is($follower->stop('TERM'), 0, 'another series does not end the follower');
like(promote($small, qw(--at 9)), qr/^3 /, 'it cannot be chosen');
like(promote($small), qr/^1 .*another cluster.*holds backup 8/s, 'a promotion asks first');
like(promote($small, '--skip-damaged'), qr/^0 promoted: .* backup 8 of/, 'and then takes its own series');
is_deeply(state_of($small), $state{8}, 'whole');

done_testing;
