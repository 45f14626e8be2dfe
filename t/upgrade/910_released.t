#!/usr/bin/perl
# Shows that what users have from a released version keeps working. Its data directories open with
# every key, value, version and attribute: after a clean stop, after SIGKILL, and with damage.
# Scripts, a C program and SQL that were written for it give the same results. t/released/README.md
# describes these files. The ports are fixed by the topology in the data.
#
# Tier: check
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(data_root wait_until);
use Released;

Released::take_ports();    # may start this test again
my @releases = grep { -d } glob "$FindBin::Bin/../released/*";
my $scratch = tempdir('cairn-released-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $data    = tempdir('cairn-released-XXXXXX', DIR => data_root(), CLEANUP => 1);

sub slurp { my ($path) = @_; open my $file, '<:raw', $path or die "$path: $!"; local $/; return scalar <$file>; }

# Returns the first lines that differ, or ''.
sub difference {
    my ($right, $came) = map { [split /\n/, $_, -1] } @_;
    my @said;
    for my $i (0 .. ($#$right > $#$came ? $#$right : $#$came)) {
        my ($a, $b) = map { $_ // '(nothing)' } $right->[$i], $came->[$i];
        push @said, 'line ' . ($i + 1) . ":\n  right $a\n  came  $b" if $a ne $b;
    }
    return join "\n", splice @said, 0, 5;
}

# Returns the expected lines that are missing. Additional lines are allowed.
sub missing {
    my ($right, $came) = @_;
    my %there = map { $_ => 1 } split /\n/, $came;
    return join "\n", grep { !$there{$_} } split /\n/, $right;
}

# Stops all nodes at once. Returns how many did not exit cleanly.
sub stop_all {
    my ($cluster) = @_;
    $cluster->wait_back;    # a node that is still starting has no signal handler
    $cluster->signal($_, 'TERM') for $cluster->nodes;
    return 0 + grep { $cluster->reap($_) ne '0' } $cluster->nodes;
}

sub counter {
    my ($cluster, $n, $name) = @_;
    my ($exit, $out) = $cluster->cairn('-o', 'json', 'status', "n$n");
    return $exit eq '0' ? decode_json($out)->{counters}{$name} // 0 : 0;
}

sub has_tree { return -e "$_[0].tree" && -e '/dev/fuse' }
sub has_past { return -e "$_[0].past" && -e '/dev/fuse' }

sub check_undo {
    my ($cluster) = @_;
    my ($exit, undef, $err) = $cluster->cairn(qw(--timeout 30s undo past/ --to first));
    is($exit, 0, 'the changes that the release has recorded can be undone') or diag $err;
    my ($then, $now) = map { ($cluster->cairn(qw(scan past/), @$_))[1] } [qw(--at first)], [];
    like($then, qr{past/deleted\tthe first text}, 'to a snapshot with a deleted file');
    is($now, $then, 'which restores its keys');
}

# The release's own command line and mount run its scripts against the current nodes.
sub check_clients {
    my ($release, $name, $cluster) = @_;
    my $build = ($ENV{BUILD} // 'build') . "/released/$name/build";
    SKIP: {
        skip "$name is not built, because the git history is missing", 2 if !-x "$build/bin/cairn";
        is(difference(slurp("$release/$_.out"), Released::run_script("$release/$_.sh", $cluster, $scratch, $build)), '',
            "$name: its own programs give the same for $_") for qw(commands files);
    }
}

# A restore gives keys new versions and write times. Everything else, including a file's mtime, must
# be as it was saved.
sub check_backup {
    my ($release, $name) = @_;
    system('tar', '-C', "$scratch/$name", '-xJf', "$release/backup.tar.xz") == 0 or die 'tar failed';
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my ($exit, undef, $err) = $cluster->cairn('restore', "$scratch/$name/backup");
    is($exit, 0, "$name: its backup is restored") or diag $err;
    my @digests = map { s/^(\S+ \S+) \d+((?: \S+){3}) \S+/$1$2/gmr } slurp("$release/killed.keys"), Released::digest($cluster);
    is(difference(@digests), '', 'with every key');
    is(difference(slurp("$release/killed.tree"), Released::tree($cluster)), '', 'and every file') if has_tree("$release/killed");
    $cluster->destroy;
}

for my $release (@releases) {
    my ($name) = $release =~ m{([^/]+)$};
    mkdir "$_/$name" or die for $scratch, $data;
    my @kinds = Released::kinds($release);
    my %clusters = map { $_ => Released::open_folder($release, $_, "$data/$name", '--scrub-interval-ms', '1000') } @kinds;
    for my $kind (@kinds) {
        my $cluster = $clusters{$kind};
        my $right = slurp("$release/$kind.keys");
        eval { $cluster->wait_ready(30); 1 } or diag "$kind: nobody answers\n", map { "n$_: " . join "\nn$_: ", grep { /warn|error/ } split /\n/, $cluster->log_text($_) } $cluster->nodes;
        is(difference($right, Released::digest($cluster)), '', "$name, $Released::folders{$kind}{what}: every key is as it was");
        is(difference(slurp("$release/$kind.tree"), Released::tree($cluster)), '', 'and so is every file') if has_tree("$release/$kind");
        is(difference(slurp("$release/$kind.past"), Released::past($cluster)), '', 'and its history, snapshots and file ids')
            if has_past("$release/$kind");
        if ($kind eq 'damaged') {
            wait_until('the damaged log to be filled', sub { counter($cluster, 2, 'log_holes_filled') > 0 });
            wait_until('the damaged store to be repaired', sub { counter($cluster, 3, 'replicas_repaired') > 0 });
            is(difference($right, Released::digest($cluster)), '', 'also when the others have mended it');
        }
        next if $kind eq 'clean';
        is(stop_all($cluster), 0, 'its nodes stop in order');
    }
    my $again = $clusters{killed};
    $again->start($_) for $again->nodes;
    $again->wait_ready;
    is(difference(slurp("$release/killed.keys"), Released::digest($again)), '', 'and start again on what they wrote');
    check_undo($again) if has_past("$release/killed");
    is(stop_all($again), 0, 'which they can stop, too');

    my %came = Released::use_as_written($release, $clusters{clean}, $scratch, "$FindBin::Bin/../../src/client");
    is(missing(slurp("$release/members.out"), delete $came{'members.out'}), '', "$name: JSON has all members that it had");
    is(difference(slurp("$release/$_"), $came{$_}), '', "$name: " . s/\.out$//r . ' as people wrote them give what they gave') for sort keys %came;
    check_clients($release, $name, $clusters{clean}) if has_past("$release/clean");
    is(stop_all($clusters{clean}), 0, 'the nodes behind them stop in order');
    check_backup($release, $name) if -e "$release/backup.tar.xz";
}
done_testing;
