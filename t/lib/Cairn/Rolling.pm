package Cairn::Rolling;

# upgrade_from_latest upgrades a cluster under load, node by node, from the latest release to the
# current build. There must be no error and no lost write, and the builds must repair each other's
# stores. After the upgrade, the released client still works. If the feature level has risen, the
# released node refuses to start; otherwise the cluster can go back to it.
use strict;
use warnings;
use Exporter 'import';
use POSIX ();
use Test::More;
use Cairn::Cluster qw(bin known_level run_command wait_until);
use Cairn::Upgrade qw(latest_release released_build released_level released_path);

our @EXPORT_OK = qw(levels put_and_get restart upgrade_from_latest);

my $build     = $ENV{BUILD} // 'build';
my $known     = known_level();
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
    wait_until("n$n to be repaired", sub { $cluster->log_text($n) =~ /damaged store was repaired/ });
}

# Returns the feature level that each node logged last, or $first if it logged none.
sub levels { my ($cluster, $first) = @_; return join ' ', map { (($cluster->log_text($_) =~ /event=feature_level now=(\d+)/g)[-1]) // $first } 1 .. 3; }

# Writes keys until the file $end exists, and records the answers in the file $out.
sub start_load {
    my ($cluster, $end, $out) = @_;
    $writer = fork // die;
    if (!$writer) {
        setpgrp;
        open STDOUT, '>', $out or POSIX::_exit(126);
        for (my $round = 0; !-e $end; $round++) {
            system("$build/t/writer", $cluster->endpoints, "load/$round/", 200, 4) == 0 or POSIX::_exit(1);
        }
        POSIX::_exit(0);
    }
}

sub check_load {
    my ($cluster, $end, $out) = @_;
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
}

sub upgrade_from_latest {
    my ($release, $level) = (latest_release(), released_level());
    my $released = released_build() . '/bin/cairnd';
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)], start => 0);
    # write_victims waits for an idle flush. A restart ends this option.
    $cluster->program($_, $released), $cluster->start($_, qw(--flush-idle-ms 50)) for 1 .. 3;
    $cluster->wait_ready;
    my %versions = write_victims($cluster);
    restart($cluster, 1, undef);
    spoil_and_mend($cluster, 1, $versions{1});    # repaired by the released build

    my ($end, $out) = map { $cluster->folder . "/$_" } qw(end written);
    start_load($cluster, $end, $out);
    restart($cluster, 2, undef);
    spoil_and_mend($cluster, 3, $versions{3});    # repaired by the current build
    is(levels($cluster, $level), "$level $level $level", "while a node of $release is there, nothing newer is used");
    like(($cluster->cairn('status'))[1], qr/^n1 .* \Q$version\E  .*^n3 [^\n]* \Q$release\E  /ms, 'the status shows which nodes are upgraded');

    # All nodes can run the current build, and still go back.
    restart($cluster, 3, undef, '--feature-level-max', $level);
    put_and_get($cluster, 'capped');
    restart($cluster, 3, $released);
    restart($cluster, 2, $released);
    restart($cluster, $_, undef) for 2, 3;
    wait_until('the level to rise', sub { levels($cluster, $level) eq "$known $known $known" });
    check_load($cluster, $end, $out);

    my @client = (released_path('bin/cairn'), '--endpoints', $cluster->endpoints);
    run_command([ @client, 'put', 'client', $release ]);
    is((run_command([ @client, 'get', 'client' ]))[1], $release, 'the released client writes and reads');

    $cluster->stop($_), $cluster->program($_, $released), $cluster->start($_) for 1 .. 3;
    if ($level == $known) {
        $cluster->wait_ready;
        is(($cluster->cairn('get', 'client'))[1], $release, "the cluster goes back to $release, which has the same level");
        put_and_get($cluster, 'back');
        $cluster->destroy;
        return;
    }
    is($cluster->reap($_), 1, "the released build ends on n$_") for 1 .. 3;
    my $refusal = qr/the cluster uses feature level $known, but this version of Cairn supports only up to $level/;
    like($cluster->log_text($_), $refusal, 'and says why') for 1 .. 3;
    $cluster->destroy;
}

1;
