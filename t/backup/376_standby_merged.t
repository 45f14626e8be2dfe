#!/usr/bin/perl
# Shows a standby whose directory changes under it: its own layer is merged away while it is stopped,
# a layer is only partly copied, and at last the whole directory is lost.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must state_of);

my $directory = tempdir(CLEANUP => 1) . '/backup';
my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub follow { return Cairn::Standby->start($standby, 'restore', $directory, '--follow') }
sub numbers { return map { $_->{number} } @{ decode_json(must($source, qw(restore --list -o json), $directory)) } }
sub arrives {
    my ($value) = @_;
    wait_until("$value to arrive", sub { ($standby->cairn(qw(get step)))[1] =~ /^$value$/ }, 120);
}

must($source, 'txn', { input => "put step first\nput gone x\nput stays x\n" });
my $backup   = Cairn::Standby->start($source, 'backup', $directory, qw(--follow --every 1s --retain all:1s));
my $follower = follow();
$follower->wait_applied('\d+');

my $watch = Cairn::Standby->start($standby, qw(watch --initial --key step));
$watch->wait_for(qr/first/);
must($source, qw(put step second));
$watch->wait_for(qr/^put\tstep\tsecond$/m);
is($watch->stop('TERM'), 0, 'a watch on the standby reports the changes of a layer');

# --- Merging
$follower->stop('TERM');
my ($own) = reverse $follower->output =~ /^applied backup (\d+)/mg;
must($source, 'txn', { input => "put step third\ndelete gone\n" });
wait_until("layer $own and its successor to be merged", sub { (numbers())[0] > $own + 2 }, 120);
$follower = follow();
arrives('third');
is_deeply(state_of($standby), state_of($source), 'a standby whose layer is gone compares a full one');
$follower->wait_for(qr/: [1-9]\d* keys changed/);
like($follower->output, qr/: 2 keys changed/, 'and writes only what differs');

# --- A layer that is still being copied
is($backup->stop('TERM'), 0, 'the backup ends');
$follower->stop('TERM');
must($source, qw(put step fourth));
my $number = decode_json(must($source, qw(backup -o json), $directory))->{number};
my $keys   = sprintf '%s/%06d.keys', $directory, $number;
my $bytes  = read_bytes($keys);
truncate $keys, length($bytes) / 2 or die "$keys: $!";
$follower = follow();
$follower->wait_for(qr/\Q$keys\E.*waits for an intact backup/);
like(must($standby, qw(get step)), qr/^third$/, 'half a file is named, and not applied');
write_bytes($keys, $bytes);
arrives('fourth');

# --- No directory
remove_tree($directory);
my ($exit, undef, $err) = $standby->cairn('restore', $directory, '--promote');
like("$exit $err", qr/^3 .*--skip-damaged promotes without them/, 'promotion needs the users, fences and rules');
like(($standby->cairn(qw(put new x)))[2], qr/ERR_READ_ONLY/, 'so the cluster stays a standby');
($exit, undef, $err) = $standby->cairn('restore', $directory, qw(--promote --skip-damaged));
like("$exit $err", qr/^0 .*no users, fences, history rules or schedules were restored/s, 'unless it is told to do without');
is($follower->stop, 0, 'the follower ends');
is_deeply(state_of($standby), state_of($source), 'the promoted cluster has all keys');
is(($standby->cairn(qw(put new x)))[0], 0, 'and takes writes');

done_testing;
