#!/usr/bin/perl
# Shows that a release's standby is still one. It applies the next layer of that release's backup,
# and can be promoted.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::HistoryAdmin qw(fails must);
use Cairn::Standby ();
use Released qw(check_same recording releases_with slurp);

Released::take_ports();    # may start this test again

for my $name (@ARGV ? @ARGV : releases_with('standby')) {
    my $release = recording($name);
    my $cluster = Released::open_folder($release, 'standby');
    my $backup  = $cluster->folder . '/backup';
    Released::wait_open($cluster);
    check_same(Released::digest($cluster), slurp("$release/standby.keys"), "$name: every key is as it was");
    like(fails($cluster, qw(--timeout 30s put new value)), qr/read-only standby/, 'it refuses a write');

    my $follower = Cairn::Standby->start($cluster, 'restore', $backup, '--follow');
    $follower->wait_applied(2);
    is($follower->stop('TERM'), 0, 'it applies the next layer');
    unlike($follower->output, qr/^applied backup 1 /m, 'and only that');

    is(fails($cluster, qw(--timeout 30s restore), $backup, '--promote'), '', 'it is promoted');
    is(must($cluster, qw(scan)), "changed\tsecond\nkept\tfirst\nnew\tsecond\n", "with the source's keys");
    like(must($cluster, qw(history list)), qr{kept/}, 'and its history rule');
    is(fails($cluster, qw(--timeout 30s put new value)), '', 'and takes a write');
    $cluster->destroy;
}
done_testing;
