#!/usr/bin/perl
# Shows that the data directories of every release open with every key, value, version and
# attribute: after a clean stop, after SIGKILL, and with damage. The oldest also opens while a node is
# missing; released_majority.t shows that for all. It needs only the current programs.
# t/released/README.md describes the data. The ports are fixed by the topology in the data.
#
# Tier: check
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Upgrade qw(releases);
use Released qw(begin_stop check_majority check_same finish_stop recording slurp);

Released::take_ports();    # may start this test again

for my $name (@ARGV ? @ARGV : releases()) {
    my $release = recording($name);
    my %clusters = map { $_ => Released::open_folder($release, $_) } Released::kinds($release);
    for my $kind (sort keys %clusters) {
        my $cluster = $clusters{$kind};
        Released::wait_open($cluster);
        check_same(Released::digest($cluster), slurp("$release/$kind.keys"),
            "$name, $Released::folders{$kind}{what}: every key is as it was");
        check_same(Released::settings($cluster), slurp("$release/$kind.settings"),
            'and so are its indexes, quotas and schedules') if -e "$release/$kind.settings";
        check_same(Released::failures($cluster), slurp("$release/$kind.failures"),
            'and its reports of failed backups') if -e "$release/$kind.failures";
        check_same(Released::topology($cluster), slurp("$release/$kind.topology"),
            'and its gathered primaries') if -e "$release/$kind.topology";
        begin_stop($cluster);
    }
    for my $kind (sort keys %clusters) {
        is(finish_stop($clusters{$kind}), 0, "$name, $kind: its nodes stop in order");
        $clusters{$kind}->destroy;
    }
}
check_majority($ARGV[0] // (releases())[0], 'killed');
done_testing;
