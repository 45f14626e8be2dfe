# Shows that builds of different versions work together in one cluster.
#
# The first part uses a simulated future build (mk/next.mk) that supports one more feature level.
# While it runs beside two current nodes, its level is not used and it can be downgraded. Once all
# three nodes run it, the level rises, and a current node that missed this learns of it and exits.
#
# The second part upgrades a cluster under load, node by node, from each release to the current
# build. There must be no error and no lost write, and the builds must repair each other's stores.
# After the upgrade, the released client still works. If the feature level has risen, the released
# node refuses to start; otherwise the cluster can go back to it.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(run_command wait_until bin known_level);
use Cairn::Upgrade qw(released_path);
use Cwd qw(abs_path);

my $build    = abs_path($ENV{BUILD} // 'build');
my $next     = "$build/t/cairnd-next";
my $known    = known_level();
my $coming   = $known + 1;
# Each release: its version and feature level, and how it refuses the data of a higher level.
my @releases = ([ '0.1.0-alpha', '0.1.0', 1, qr/store of format 4, this build knows 2/ ],
                [ '0.1.0', '0.1.0', 12, qr/the cluster uses feature level $known, and this version of Cairn knows up to 12/ ],
                [ '0.2.0', '0.2.0', 13, qr/the cluster uses feature level $known, but this version of Cairn supports only up to 13/ ],
                [ '0.3.0', '0.3.0', 14, qr/the cluster uses feature level $known, but this version of Cairn supports only up to 14/ ],
                [ '0.4.0', '0.4.0', 15, qr/the cluster uses feature level $known, but this version of Cairn supports only up to 15/ ]);

my ($version) = (run_command([ bin('cairnd'), '--version' ]))[1] =~ /^cairnd (\S+)/;

my $writer;
END { kill 'TERM', -$writer if $writer }

sub times_ready { my ($cluster, $n) = @_; return scalar(() = $cluster->log_text($n) =~ / ready nodes=/g); }

sub restart {
    my ($cluster, $n, $program, @options) = @_;
    my $before = times_ready($cluster, $n);
    is($cluster->stop($n), 0, "n$n stops");
    $cluster->program($n, $program);
    $cluster->start($n, @options);
    wait_until("n$n to be ready again", sub { times_ready($cluster, $n) > $before });
    $cluster->wait_ready;
}

sub put_and_get {
    my ($cluster, $name) = @_;
    my $wrong = 0;
    for my $i (1 .. 8) {    # several keys, to reach different primaries
        my ($put) = $cluster->cairn('put', "$name/$i", "$name $i");
        my (undef, $value) = $cluster->cairn('get', "$name/$i");
        $wrong++ if $put ne '0' || $value ne "$name $i";
    }
    is($wrong, 0, "writes go on: $name");
}

# Writes the records that will be corrupted, and lets all nodes flush them.
sub write_victims {
    my ($cluster) = @_;
    my %versions = map { $_ => ($cluster->cairn('put', "victim/$_", "a value that rots on n$_"))[1] } $cluster->nodes;
    for my $n ($cluster->nodes) {
        wait_until("the value to be flushed on n$n", sub { index(slurp_store($cluster, $n), "a value that rots on n$n") >= 0 });
    }
    chomp %versions;
    return %versions;
}

sub slurp_store { my ($cluster, $n) = @_; open my $file, '<:raw', $cluster->folder($n) . '/store/data.mdb' or die $!; local $/; return scalar <$file>; }

# Corrupts a node's copy of a record while the node is down. A conditional write then reads the
# record and detects the damage, and the node receives a replica snapshot of the partition.
sub spoil_and_mend {
    my ($cluster, $n, $version) = @_;
    is($cluster->stop($n), 0, "n$n stops");
    my $content = slurp_store($cluster, $n);
    open my $file, '+<:raw', $cluster->folder($n) . '/store/data.mdb' or die $!;
    while ($content =~ /a value that rots on n$n/g) { seek $file, $-[0], 0; print $file 'A' }
    close $file or die $!;
    $cluster->start($n);
    $cluster->wait_ready;
    is(($cluster->cairn('put', '--if-version', $version, "victim/$n", 'new'))[0], 0, "a write looks at what rotted on n$n");
    # The releases log "whole again".
    wait_until("n$n to be repaired", sub { $cluster->log_text($n) =~ /damaged store was repaired| whole again/ });
}

# Returns the feature level that each node logged last, or $first if it logged none.
sub levels { my ($cluster, $first) = @_; return join ' ', map { (($cluster->log_text($_) =~ /event=feature_level now=(\d+)/g)[-1]) // $first } 1 .. 3; }

{
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
    put_and_get($cluster, 'today');
    restart($cluster, 3, $next);
    put_and_get($cluster, 'mixed');
    is(levels($cluster, $known), "$known $known $known", 'the level of one is not used');
    restart($cluster, 3, undef);
    is(($cluster->cairn('get', 'mixed/3'))[1], 'mixed 3', 'it went back, and reads what the newer build wrote');

    is($cluster->stop(3), 0, 'n3 stops');
    is(system('cp', '-a', $cluster->folder(3), $cluster->folder(3) . '.before'), 0, 'its folder is kept');
    $cluster->program(3, $next);
    $cluster->start(3);
    restart($cluster, $_, $next) for 1, 2;
    wait_until('the level to rise', sub { levels($cluster, $known) eq "$coming $coming $coming" });
    put_and_get($cluster, 'next');

    # The data directory does not record the new level; the node learns it from the others.
    is($cluster->stop(3), 0, 'n3 stops');
    is(system('mv', $cluster->folder(3), $cluster->folder(3) . '.after'), 0, 'its folder is put back');
    is(system('mv', $cluster->folder(3) . '.before', $cluster->folder(3)), 0, 'to the state before');
    $cluster->program(3, undef);
    $cluster->start(3);
    is($cluster->reap(3), 1, "today's build ends");
    like($cluster->log_text(3), qr/the cluster uses feature level $coming, but this version of Cairn supports only up to $known: start a newer version/, 'and says why');
    $cluster->destroy;
}

for my $release (@releases) { SKIP: {
    my ($commit, $released_version, $level, $refusal) = @$release;
    my $released = released_path($commit, 'bin/cairnd');
    skip "$commit is not built, because the git history is missing", 1 if !-x $released;
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)], start => 0);
    # write_victims waits for an idle flush. A restart ends this option.
    $cluster->program($_, $released), $cluster->start($_, qw(--flush-idle-ms 50)) for 1 .. 3;
    $cluster->wait_ready;
    my %versions = write_victims($cluster);
    restart($cluster, 1, undef);
    spoil_and_mend($cluster, 1, $versions{1});    # repaired by the released build

    my ($end, $out) = map { $cluster->folder . "/$_" } qw(end written);
    $writer = fork // die;
    if (!$writer) {
        setpgrp;
        open STDOUT, '>', $out or POSIX::_exit(126);
        for (my $round = 0; !-e $end; $round++) {
            system("$build/t/writer", $cluster->endpoints, "load/$round/", 200, 4) == 0 or POSIX::_exit(1);
        }
        POSIX::_exit(0);
    }
    restart($cluster, 2, undef);
    spoil_and_mend($cluster, 3, $versions{3});    # repaired by the current build
    is(levels($cluster, $level), "$level $level $level", "while a node of $commit is there, nothing newer is used");
    like(($cluster->cairn('status'))[1], qr/^n1 .* \Q$version\E  .*^n3 [^\n]* \Q$released_version\E  /ms, 'the status shows which nodes are upgraded');
    if ($level > 1) {    # all nodes can run the current build, and still go back
        restart($cluster, 3, undef, '--feature-level-max', $level);
        put_and_get($cluster, 'capped');
        restart($cluster, 3, $released);
    }
    restart($cluster, 2, $released);
    restart($cluster, $_, undef) for 2, 3;
    wait_until('the level to rise', sub { levels($cluster, $level) eq "$known $known $known" });
    open my $file, '>', $end or die;
    close $file;
    waitpid $writer, 0;
    undef $writer;
    is($?, 0, 'the writer ends well');

    open $file, '<', $out or die;
    my (%written, @other);
    while (<$file>) {
        if   (/^ok (\S+)/) { $written{$1} = 1 }
        else               { push @other, $_ if !/^gap/ }
    }
    cmp_ok(scalar keys %written, '>', 200, 'writes were acknowledged all the time: ' . keys %written);
    is("@other[0 .. ($#other < 5 ? $#other : 5)]", '', 'and none failed');
    delete $written{$_} for split /\n/, ($cluster->cairn('ls', '-R', 'load/'))[1];
    is(scalar keys %written, 0, 'none is lost') or diag((sort keys %written)[0]);

    my @client = (released_path($commit, 'bin/cairn'), '--endpoints', $cluster->endpoints);
    run_command([ @client, 'put', 'client', $commit ]);
    is((run_command([ @client, 'get', 'client' ]))[1], $commit, 'the released client writes and reads');

    $cluster->stop($_), $cluster->program($_, $released), $cluster->start($_) for 1 .. 3;
    if ($level == $known) {
        $cluster->wait_ready;
        is(($cluster->cairn('get', 'client'))[1], $commit, "the cluster goes back to $commit, which has the same level");
        put_and_get($cluster, 'back');
        $cluster->destroy;
        next;
    }
    is($cluster->reap($_), 1, "the released build ends on n$_") for 1 .. 3;
    like($cluster->log_text($_), $refusal, 'and says why') for 1 .. 3;
} }
done_testing;
