#!/usr/bin/perl
# Shows that a smaller --keep and a shorter --retain free space on a backup disk that has no free
# byte, although a second copy of the data never fits. The backups go on, the newest one is exact,
# and health reports the merge that fails until there is room. The disk is a tmpfs.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Follow qw(one_cycle state_under);
use Cairn::Standby qw(must);

my $disk = tempdir(CLEANUP => 1);
my $is_mounted = (run_command([ qw(mount -t tmpfs -o size=8m cairn-test), $disk ]))[0] eq '0'
    or plan skip_all => 'no tmpfs can be mounted here';
END { local $?; system('umount', '-l', $disk) if $is_mounted }

my ($source, $target) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;
must($source, qw(put k/cold -), { input => 'c' x 1_700_000 });

# Three keys take turns, so that a merge of all layers is larger than the reserve.
my $changes = 0;
sub change { $changes++; must($source, 'put', 'k/hot' . int($changes / 3) % 3, '-', { input => "$changes " x 40_000 }) }
sub fill_disk { run_command([ 'sh', '-c', "cat /dev/zero >>$disk/filler" ]) }
sub said { return join ' ', $source->cairn(@_) }
sub numbers { return join ' ', map { $_->{number} } @{ decode_json(must($source, qw(-o json restore --list), $_[0])) } }

sub restores {
    my ($directory, $into) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    must($target, 'restore', $directory, 'k/', '--into', $into);
    is_deeply(state_under($target, $into), state_under($source, 'k/'), 'the newest backup is exact');
    like(said('verify', $directory), qr/\A0 .*intact/, 'and all are intact');
}

# --- --keep
my $kept = "$disk/kept";
for (1 .. 9) {
    change();
    must($source, qw(backup --keep 20), $kept);
}
fill_disk();
change();
like(said(qw(backup --keep 20), $kept), qr/\A1 .*the local disk is full/s, 'a full disk fails the backup');
is(numbers($kept), '1 2 3 4 5 6 7 8 9', 'and removes nothing that is to stay');
like(said(qw(backup --keep 2), $kept), qr/\A1 backup 10:.*could not be removed: the local disk is full/s,
    'a smaller --keep makes room for the backup, but not for a second full one');
is(numbers($kept), '1 9 10', 'so the old incremental layers are merged');
restores($kept, 'kept/');
like(said('health'), qr/\A1 .*cannot be pruned/s, 'health reports that');
must($source, qw(backups forget), $_->{name}) for @{ decode_json(must($source, qw(-o json backups list))) };
system('rm', '-r', $kept, "$disk/filler") == 0 or die 'rm failed';

# The disk is full before there are twice N backups, so only the merge that makes room fails.
for (1 .. 5) {
    must($source, qw(put k/hot0 -), { input => "$_ " x 60_000 });
    must($source, qw(backup --keep 3), $kept);
}
fill_disk();
must($source, qw(put k/hot0 -), { input => '6 ' x 20_000 });
like(said(qw(backup --keep 3), $kept), qr/\A0 backup 6:.*not all old backups/s, 'the backup fits');
ok(wait_until('the report', sub { said('health') =~ /cannot be pruned/ }), 'health reports the merge');
must($source, qw(backups forget), $_->{name}) for @{ decode_json(must($source, qw(-o json backups list))) };
system('rm', '-r', $kept, "$disk/filler") == 0 or die 'rm failed';

# --- --follow
my $followed = "$disk/followed";
for (1 .. 8) {
    sleep 1 if $_ == 8;    # ages count from the newest layer
    change();
    one_cycle($source, $followed);
}
fill_disk();
change();
my $backup = Cairn::Follow->start($source, $followed, qw(--every 1s --retain all:1s));
$backup->wait_for(qr/cannot back up: the local disk is full/);
$backup->wait_layers(1);
restores($followed, 'followed/');
$backup->wait_for(qr/cannot merge old backups: the local disk is full/);
ok(wait_until('the report', sub { said('health') =~ /\A1 .*cannot be pruned/s }, 120), 'health reports the merge that does not fit');
unlink "$disk/filler" or die "unlink: $!";
wait_until('the full layer to be replaced', sub { !-e "$followed/000001.keys" }, 120);
ok(wait_until('the report', sub { said('health') =~ /\A0 / }, 120), 'until there is room');
is($backup->stop('TERM'), 0, 'the command has kept running');
done_testing;
