#!/usr/bin/perl
# Shows that all features work together, through an upgrade and through faults. Real programs use
# one site (Soak/Site.pm), and record what they were told (programs/). An operator upgrades it from
# the latest release, and then moves, compacts, undoes and restores, while two faults at a time
# strike (Soak/Faults.pm). The records must match the cluster, its history, its snapshots, its
# backups, and at the end the promoted standby. No program may hang, and no resource may keep
# growing.
#
# By default this runs three pairs of faults. MINUTES=n goes on for that long (`make soak`). A failed
# run keeps its logs, records and data. t/soak/README.md describes the rules and those files.
#
# Tier: slow
use strict;
use warnings;
use lib 't/soak';
use Test::More;
use List::Util qw(uniq);
use Time::HiRes qw(time);
use Cairn::Cluster;
use Cairn::Mount qw(can_mount read_bytes write_bytes);

BEGIN {
    my $obstacle = !can_mount ? 'no /dev/fuse here' : $> != 0 ? 'needs root' : undef;
    $ENV{MINUTES} ? die "cannot soak: $obstacle\n" : plan skip_all => $obstacle if $obstacle;
    Cairn::Mount::hide_others();
    $ENV{PATH} .= ':/usr/sbin';
}

use Cairn::Follow qw(state_under);
use Cairn::Pki qw(files);
use Cairn::Seed;
use Cairn::Upgrade qw(released_build);
use Soak::Faults;
use Soak::Resources;
use Soak::Site;
use Soak::Upgrade;
use Soak::Workloads;

use constant ROUNDS_MIN => 3;

my ($begin, $owner) = (time, $$);
my $seconds = 60 * ($ENV{MINUTES} // 0);
my $site    = Soak::Site->new(released_build(), $seconds > 0);
my ($workloads, $resources, $mixed_time, $has_passed);

END {
    if ($site && $$ == $owner) {
        local $?;
        $site->destroy(!$has_passed);
        diag sprintf 'SEED=%d MINUTES=%s has failed, and has left its evidence in %s',
            test_seed, $ENV{MINUTES} // 0, $site->run if !$has_passed;
    }
}

sub elapsed { return sprintf '%2d:%02d', (time - $begin) / 60, (time - $begin) % 60 }

# Runs one stage, and ends the test if it fails. A violation is a line with a rule and a tab.
sub stage {
    my ($name, $code) = @_;
    return pass(elapsed() . " $name") if eval { $code->(); 1 };
    my $error = $@;
    write_bytes($site->run . '/violations', $error) if !-s $site->run . '/violations';
    my @rules = uniq $error =~ /^(\w+)\t/mg;
    fail(elapsed() . " $name: " . (@rules ? join ', ', map {"rule $_"} @rules : 'the soak cannot go on'));
    diag join "\n", grep {defined} (split /\n/, $error)[ 0 .. 9 ];
    done_testing;
    exit 1;
}

sub wait_for_standby {
    my $applied = sub { (0, read_bytes($site->run . '/logs/follower') =~ /^applied backup (\d+) /mg)[-1] };
    my $saved   = sub { (0, read_bytes($site->run . '/logs/backup') =~ /^backup (\d+) /mg)[-1] };
    my $wanted  = $saved->() + 2;    # the next one may have its snapshot already
    $workloads->wait_for(sub { $applied->() >= $wanted ? () : "the standby does not get backup $wanted" });
}

rand for 1 .. 3;    # the first numbers of neighbouring seeds are alike
note sprintf 'SEED=%d, in %s', test_seed, $site->run;

stage 'the programs work on the latest release', sub {
    $site->start;
    $workloads = Soak::Workloads->new($site);
    $workloads->must('prepare');
    $workloads->start_early;
    $workloads->must('before-upgrade');
    $workloads->wait_progress;
};

stage 'they work through the upgrade of the nodes', sub {
    $mixed_time = Soak::Upgrade::upgrade_nodes($site, $workloads);
    $workloads->wait_progress;
};

stage 'the upgraded site has its past', sub {
    $workloads->stop;
    Soak::Upgrade::upgrade_clients($site);
    $workloads->insist('after-upgrade', $mixed_time);
    $site->insist($site->live, undef, qw(history keep site/ --for 2m --force));
};

stage 'it gets owned tables and an archive', sub {
    $workloads->must('open-shop');
    $workloads->insist('load-archive');
    return if !$seconds;
    wait_for_standby();
    $workloads->wait_for(sub { map {"the data of n$_ fits its memory"} $site->memory->nodes_that_fit });
};

stage 'the programs and the operator work through faults', sub {
    my $faults = Soak::Faults->new($site, $workloads);
    $resources = Soak::Resources->new($site);
    $workloads->start_all;
    $site->memory->sample;
    for (my $round = 1; $round <= ROUNDS_MIN || time - $begin < $seconds; $round++) {
        $faults->spare_backup if $seconds && time - $begin > $seconds / 4;
        $site->memory->evict($site->live->nodes) if !$seconds;
        note elapsed(), ' ', $faults->inflict($seconds > 0);
        $workloads->wait_progress;
        $_->sample for $resources, $site->memory;
    }
    $workloads->wait_progress(is_last => 1);
    $workloads->stop;
};

stage 'memory, descriptors and disk use are bounded', sub {
    note $_ for $resources->summary;
    my @complaints = $resources->complaints;
    die map {"resources\t$_\n"} @complaints if @complaints;
};

if (my $lack = $site->memory->lack) {
    diag "the soak has no cold reads, because this machine lacks $lack";
} else {
    stage 'the nodes have read from their disks', sub { note $site->memory->judge };
}

stage 'the mounts and the cluster match the records', sub {
    # A mount may still be storing files whose close has failed.
    $workloads->insist('compare-mounts');
    for my $host (@Soak::Site::HOSTS) {
        my $exit = $site->mount($host)->unmount;
        die "crash\tmount $host has ended with $exit\n" if $exit ne '0';
    }
    $workloads->insist(judge => 'live');
    die map {"crash\tPostgreSQL: $_\n"} @$_
        for grep {@$_} map { [ $site->postgres_log($_) =~ /(.*terminated by signal (?!9\b).*)/g ] } 0, 1;
};

stage 'the promoted standby matches them too', sub {
    wait_for_standby();
    my $source = state_under($site->live, 'site/');
    $site->processes->kill9(qw(backup follower));
    $site->live->kill9($_) for $site->live->nodes;
    $site->insist($site->standby, undef, 'restore', $site->backup, '--promote');
    $workloads->insist(judge => 'standby');
    is_deeply(state_under($site->standby, 'site/'), $source, 'it has the same keys and attributes')
        or die "standby\tit differs from the source\n";
    $site->insist($site->standby, undef, files('web'), qw(put site/promoted yes));
};

note $_ for split /\n/, $workloads->must('summary');
$has_passed = 1;
done_testing;
