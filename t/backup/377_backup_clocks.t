#!/usr/bin/perl
# Shows that a single backup from a host with a wrong clock does no harm to a standby, or to the
# continuous backup in the same directory.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster;
use Cairn::Follow qw(one_cycle);
use Cairn::Mount qw(write_bytes);
use Cairn::Standby qw(must state_of);

my $DAY       = 24 * 3600;
my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

# Writes a key, and takes a single backup with a clock that is so many seconds ahead.
sub back_up {
    my ($seconds) = @_;
    must($source, 'put', "before$seconds", 'x');
    write_bytes("$folder/shim", pack 'q4', $seconds * 1e6, 0, 0, 0);
    local @ENV{qw(LD_PRELOAD CAIRN_SHIM)} = (abs_path($ENV{BUILD} // 'build') . '/t/shim.so', "$folder/shim");
    return decode_json(must($source, qw(-o json backup), $directory));
}

must($source, qw(put first x));
one_cycle($source, "$folder/stale") for 1 .. 7;
one_cycle($source, $directory);
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied(1);

my $ahead = back_up(100 * $DAY);
$follower->wait_applied($ahead->{number});
must($source, qw(put later x));
my $layer = one_cycle($source, $directory);
cmp_ok($layer->{moment}, 'lt', $ahead->{moment}, '--follow does not take over a date in the future');
$follower->wait_applied($layer->{number});
is_deeply(state_of($standby), state_of($source), 'and the standby goes on after it');
is($follower->stop('TERM'), 0, 'the follower ends');

my ($exit, undef, $err) = $standby->cairn('restore', "$folder/stale", '--promote');
like("$exit $err", qr/^3 .*only older backups/, 'the higher numbers of another directory do not count');

# A planned switch
must($source, qw(history keep late/ --for 1d));
my $last = back_up(-$DAY)->{number};
like(must($standby, 'restore', $directory, '--promote'), qr/data of backup $last /, 'promotion takes a last backup with an earlier date');
is_deeply(state_of($standby), state_of($source), 'so nothing is lost');
like(must($standby, qw(history list)), qr{late/}, 'and the rules are those of that backup');

done_testing;
