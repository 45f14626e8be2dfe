#!/usr/bin/perl
# Shows that one full node of three refuses no write: it hands its primaries over, gets none back
# while it is full, not even after a restart, and leads again when keys have been deleted.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);

my @small = ('--map-bytes', '32MiB');
my $cluster = Cairn::Cluster->new(nodes => 3, start => 0,
    args => ['--partitions', '16', '--flush-idle-ms', '100']);
$cluster->start($_, $_ == 3 ? @small : ()) for 1 .. 3;
$cluster->wait_ready;
$cluster->wait_settled;

sub put_many {
    my ($prefix, $count, $value) = @_;
    my ($exit, undef, $err) = $cluster->cairn('--timeout', '20s', 'mput',
        { input => join '', map { "$prefix/$_\t$value\n" } 1 .. $count });
    return "$exit" eq '0' ? '' : $err;
}

sub is_led_by_others {
    my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
    return $exit eq '0' && !grep { ($_->{primary} // 'n3') eq 'n3' } @{ decode_json($out) };
}

is(join('', map { put_many("large/$_", 30, 'x' x 100_000) } 1 .. 11), '',
    'no write is refused while n3 fills up');
ok($cluster->wait_log(3, qr/event=room_short/), 'n3 logs why it hands over');
wait_until('n3 to lead nothing', \&is_led_by_others);

$cluster->stop(3);
$cluster->start(3, @small);
$cluster->wait_back(3);
is(put_many('small', 200, 'x'), '', 'no write is refused after n3 has restarted');
# n3 may have been stopped before it had applied everything, so it needs a moment to be full again.
wait_until('the restarted n3 to report that it is full', sub {
    return 1 if $cluster->log_text(3) =~ / stopped\n.*event=room_short/s;
    my $error = put_many('large/more', 5, 'x' x 100_000);
    die "a write was refused: $error" if $error;
    return 0;
}, 60);
wait_until('n3 to lead nothing', \&is_led_by_others);

is(($cluster->cairn('del', '--prefix', 'large/'))[0], 0, 'keys are deleted');
$cluster->wait_settled;
like($cluster->log_text(3), qr/event=room_found/, 'n3 has room and leads again');
is($cluster->stop($_), 0, "n$_ stops") for 1 .. 3;
done_testing;
