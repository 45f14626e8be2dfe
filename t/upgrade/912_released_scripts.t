#!/usr/bin/perl
# Shows that the SQL that was written for each release gives the same results today, on that
# release's data. So do the scripts and programs of the latest release. These also run with that
# release's own command line, mount and extension against the current nodes. t/released/README.md
# describes the files.
#
# Tier: slow
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount ();
use Cairn::Upgrade qw(latest_release release_of released_path releases);
use Released qw(check_same recording slurp stop_all);

Cairn::Mount::hide_others() if $> == 0;    # a paused or dead one would stop cairn lock --fence-mounts
Released::take_ports();    # may start this test again
my $scratch = tempdir('cairn-released-XXXXXX', DIR => '/tmp', CLEANUP => 1);

# Some members exist only while a node answers or has primaries, so this waits until each has
# appeared. Additional members are allowed.
sub check_members {
    my ($release, $name, $cluster) = @_;
    my %missing = map { $_ => 1 } split /\n/, slurp("$release/members.out");
    eval {
        wait_until('all members', sub {
            delete @missing{ split /\n/, Released::members_of_outputs($cluster) };
            return !%missing;
        });
    };
    is(join("\n", sort keys %missing), '', "$name: JSON has all members that it had");
}

# A package that pip has installed stays as it is when the system's library is upgraded.
sub check_package {
    my ($release, $name, $cluster) = @_;
    my ($commit, $checkout) = (release_of($name)->{commit}, tempdir(DIR => $scratch));
    system("git archive $commit python | tar -x -C $checkout") == 0 or die 'git archive failed';
    check_same(Released::run_python($release, $cluster, $checkout), slurp("$release/python.out"),
        "$name: its own Python package gives the same with the current library");
}

sub check_clients {
    my ($release, $name, $cluster) = @_;
    my $build = released_path();
    SKIP: {
        skip "$name is not built, because the git history is missing", 3 if !-x "$build/bin/cairn";
        check_same(Released::run_script("$release/$_.sh", $cluster, $scratch, $build),
            slurp("$release/$_.out"), "$name: its own programs give the same for $_")
            for qw(commands files);
        check_package($release, $name, $cluster) if Released::has_python($release);
        local $ENV{BUILD} = $build;
        check_same(Released::run_sql("$release/tables.sql", $cluster), slurp("$release/tables.out"),
            "$name: its own extension gives the same for tables");
    }
}

sub check_programs {
    my ($release, $name, $cluster) = @_;
    $cluster->wait_back;    # the scripts use n1's HTTP gateway
    check_members($release, $name, $cluster);
    my %came = Released::use_as_written($release, $cluster, $scratch, "$FindBin::Bin/../..");
    check_same($came{$_}, slurp("$release/$_"), "$name: $_ is as it was") for sort keys %came;
    check_clients($release, $name, $cluster) if -e '/dev/fuse';
}

for my $name (@ARGV ? @ARGV : releases()) {
    my $release = recording($name);
    my $cluster = Released::open_folder($release, 'clean', qw(--scrub-interval-ms 1000));
    Released::wait_open($cluster);
    if ($name eq latest_release()) {
        check_programs($release, $name, $cluster);
    } else {
        check_same(Released::run_sql("$release/tables.sql", $cluster), slurp("$release/tables.out"),
            "$name: tables.out is as it was");
    }
    is(stop_all($cluster), 0, 'the nodes behind them stop in order');
    $cluster->destroy;
}
done_testing;
