#!/usr/bin/perl
# Continues 910_released.t with the checks that need a mount or take longer. The data of every
# release shows the same files and history, is repaired, survives a restart and can be undone. Its
# backups are restored, and its continuous backup is continued.
#
# Tier: slow
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Follow qw(one_cycle);
use Cairn::HistoryAdmin qw(fails must);
use Cairn::Upgrade qw(counters_of releases);
use Released qw(begin_stop check_same finish_stop recording slurp stop_all);

Released::take_ports();    # may start this test again

sub has_tree { return -e "$_[0].tree" && -e '/dev/fuse' }
sub has_past { return -e "$_[0].past" && -e '/dev/fuse' }

sub check_repair {
    my ($release, $cluster) = @_;
    wait_until('the damaged log to be filled',
        sub { counters_of($cluster, 2)->{log_holes_filled} }, 60);
    wait_until('the damaged store to be repaired',
        sub { counters_of($cluster, 3)->{replicas_repaired} }, 60);
    check_same(Released::digest($cluster), slurp("$release/damaged.keys"),
        'every key is as it was after the repair');
}

sub check_undo {
    my ($cluster) = @_;
    is(fails($cluster, qw(--timeout 30s undo past/ --to first)), '',
        'the changes that the release has recorded can be undone');
    my ($then, $now) = map { must($cluster, qw(scan past/), @$_) } [qw(--at first)], [];
    like($then, qr{past/deleted\tthe first text}, 'to a snapshot with a deleted file');
    is($now, $then, 'which restores its keys');
}

# Returns the directory of a backup, unpacked.
sub unpack_backup {
    my ($release, $name) = @_;
    my $scratch = tempdir(CLEANUP => 1);
    system('tar', '-C', $scratch, '-xJf', "$release/$name.tar.xz") == 0 or die 'tar failed';
    return "$scratch/$name";
}

# A restore gives keys new versions and write times. Everything else, including a file's mtime, must
# be as it was saved.
sub check_backup {
    my ($release, $directory, $what, $keys) = @_;
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    is(fails($cluster, qw(--timeout 30s restore), $directory), '', "$what is restored");
    my @digests = (Released::digest($cluster), $keys // slurp("$release/killed.keys"));
    s/^(\S+ \S+) \d+((?: \S+){3}) \S+/$1$2/gm for @digests;
    check_same(@digests, 'with every key');
    check_same(Released::tree($cluster), slurp("$release/killed.tree"), 'and every file')
        if has_tree("$release/killed");
    check_same(Released::settings($cluster), slurp("$release/killed.settings"), 'and its settings')
        if -e "$release/killed.settings";
    $cluster->destroy;
}

sub check_restart {
    my ($release, $name, $cluster) = @_;
    $cluster->start($_) for $cluster->nodes;
    Released::wait_open($cluster);
    check_same(Released::digest($cluster), slurp("$release/killed.keys"),
        'and start again on what they wrote');
    check_undo($cluster) if has_past("$release/killed");
    if (-e "$release/follow.tar.xz") {
        my $directory = unpack_backup($release, 'follow');
        check_backup($release, $directory, "$name: its continuous backup");
        one_cycle($cluster, $directory);
        check_backup($release, $directory, 'a further layer on it', Released::digest($cluster));
    }
    is(stop_all($cluster), 0, 'the restarted nodes stop in order');
}

for my $name (@ARGV ? @ARGV : releases()) {
    my $release = recording($name);
    # For the other kinds, 910_released.t has checked all that there is.
    my @kinds = grep { /killed|damaged/ || -e "$release/$_.tree" } Released::kinds($release);
    my %clusters =
        map { $_ => Released::open_folder($release, $_, qw(--scrub-interval-ms 1000)) } @kinds;
    # The clusters elect their primaries meanwhile.
    check_backup($release, unpack_backup($release, 'backup'), "$name: its backup")
        if -e "$release/backup.tar.xz";
    for my $kind (@kinds) {
        my $cluster = $clusters{$kind};
        Released::wait_open($cluster);
        check_same(Released::tree($cluster), slurp("$release/$kind.tree"),
            "$name, $Released::folders{$kind}{what}: every file is as it was")
            if has_tree("$release/$kind");
        check_same(Released::past($cluster), slurp("$release/$kind.past"),
            'and so are its history, snapshots and file ids') if has_past("$release/$kind");
        check_repair($release, $cluster) if $kind eq 'damaged';
        begin_stop($cluster);
    }
    for my $kind (reverse @kinds) {    # the others stop while `killed` is restarted
        my $cluster = $clusters{$kind};
        is(finish_stop($cluster), 0, "$name, $kind: its nodes stop in order");
        check_restart($release, $name, $cluster) if $kind eq 'killed';
        $cluster->destroy;
    }
}
done_testing;
