package Soak::Upgrade;

# Upgrades the site as docs/guides/upgrade.md says. The nodes restart one by one while
# the programs work. The programs are then stopped for the upgrade of the clients.
use strict;
use warnings;
use Carp;
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin known_level run_command);
use Cairn::Seed;

# Returns a time at which only one node still ran the latest release.
sub upgrade_nodes {
    my ($site, $workloads) = @_;
    my ($live, $standby) = ($site->live, $site->standby);
    my @left = $live->nodes;
    my $mixed_time;
    while (@left) {
        if (@left == 1) {
            $mixed_time = time;
            $workloads->rest(2);
            $workloads->wait_progress;
        }
        my $n = splice @left, rand @left, 1;
        stop_node($workloads, $live, $n);
        $site->start_node($n);
        wait_logged($workloads, $live, $n, qr/pid=${\ $live->pid($n)}\n.* ready nodes=/s);
    }
    stop_node($workloads, $standby, 1);
    $standby->start(1);
    my $level = known_level();
    wait_logged($workloads, $live, $_, qr/event=feature_level now=$level /) for $live->nodes;
    return $mixed_time;
}

sub stop_node {
    my ($workloads, $cluster, $n) = @_;
    $cluster->signal($n, 'TERM');
    my $exit = $cluster->reap($n, $workloads->HANG_SECONDS);
    die "crash\tthe released n$n has stopped with $exit\n" if $exit ne '0';
    $cluster->program($n, undef);
}

sub wait_logged {
    my ($workloads, $cluster, $n, $pattern) = @_;
    $workloads->wait_for(sub { $cluster->log_text($n) =~ $pattern ? () : "n$n does not log $pattern" });
}

sub upgrade_clients {
    my ($site) = @_;
    for my $host (@Soak::Site::HOSTS) {
        $site->mount($host)->unmount;
        $site->remount($host);
    }
    for my $postgres (map { $site->postgres($_) } 0, 1) {
        for my $words (['stop'], [ 'start', bin('../pgext') ]) {
            my ($exit, undef, $err) = run_command([ 't/lib/private-pg', $postgres->{folder}, @$words ], timeout => 300);
            $exit eq '0' or croak "private-pg @$words: $err";
        }
        my ($exit, undef, $err) = $postgres->select->run('ALTER EXTENSION cairn_fdw UPDATE');
        $exit eq '0' or croak "ALTER EXTENSION: $err";
    }
    $site->processes->kill9(qw(backup follower));
    $site->protect;
    $site->start_follower(bin('cairn'));
}

1;
