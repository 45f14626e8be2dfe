#!/usr/bin/perl
# Shows that deletes go on when all nodes are full and one has no disk space at all: that node hands
# its primaries to the others, although they are full too.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster      qw(wait_until);
use Cairn::HistoryAdmin qw(fails json_of must);

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, timeout => '30s',
    args => [qw(--partitions 16 --reserve-bytes 0)]);
my $disk = $cluster->folder(3);
mkdir $disk or die "mkdir: $!";
system(qw(mount -t tmpfs -o size=200m cairn-test), $disk) == 0
    or plan skip_all => 'no tmpfs can be mounted here';
END { local $?; system('umount', '-l', $disk) if $disk }

$cluster->start($_, qw(--map-bytes 16MiB --flush-idle-ms 100)) for 1, 2;
$cluster->start(3, qw(--flush-idle-ms 1h));
$cluster->wait_ready;
$cluster->wait_settled;

sub count_led { return grep { ($_->{primary} // '') eq 'n3' } @{ json_of($cluster, qw(partition list)) } }

# These writes use up most of the first log segment, of 32 MiB.
must($cluster, 'mput', { input => "old/0\t" . 'x' x 200_000 . "\n" }) for 1 .. 70;
must($cluster, 'mput', { input => join '', map { "old/$_\t" . 'x' x 20_000 . "\n" } 1 .. 100 });
my $round = 0;
wait_until('two full stores', sub {
    $cluster->cairn('put', 'more/' . $round++, '-', { input => 'x' x 200_000 });
    return !grep { $cluster->log_text($_) !~ /event=room_short/ } 1, 2;
}, 120);
cmp_ok(count_led(), '>', 0, 'n3 has room, and leads');

# n3 can no longer flush, so it cannot reuse its log, which deletes of long keys then use up.
open my $ballast, '>', "$disk/ballast" or die "ballast: $!";
1 while syswrite $ballast, 'x' x 4096;
close $ballast;
my $error = '';
for my $batch (1 .. 40) {
    $error ||= fails($cluster, 'del', map { "absent/$batch/$_/" . 'k' x 490 } 1 .. 2000);
}
is($error, '', 'no delete is refused');
ok(eval { wait_until('n3 to lead nothing', sub { count_led() == 0 }) }, 'n3 has handed over');

is(fails($cluster, qw(del --prefix), $_), '', "the keys under $_ are deleted") for qw(old/ more/);
wait_until('room', sub { !fails($cluster, qw(put new yes)) }, 60);
unlink "$disk/ballast" or die "ballast: $!";
$cluster->wait_settled(120);
is(must($cluster, qw(ls)), "new\n", 'n3 leads again when it has room');
done_testing;
