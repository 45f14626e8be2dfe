#!/usr/bin/perl
# Shows that two hosts that mount the same keys see one file system.
#
# Sequential part: random operations run one at a time, each on one of two mounts. The results and the
# final tree must match those of a local disk, including the order of modification times. Many
# directories take turns. A turn has several operations without a pause, so that a stale cache shows.
#
# Concurrent part: processes on both mounts run two to four operations on the same few names at
# once. Their results and the final tree must match those of some order of the operations on a local
# disk.
#
# SEED=n repeats a run, and SECONDS=n sets the duration of each part. Each directory has its own
# seed, which a failure prints. With FOLDERS=1 only that directory runs. REPEAT=n tries each
# concurrent case n times. CALLS='rename unlink' limits the concurrent part to these calls and skips
# everything else.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IO::Handle;
use POSIX ();
use Time::HiRes qw(time sleep);
use Cairn::Cluster;
use Cairn::FileCalls qw(begin_calls draw_call begin_call do_call show_call tree_of show_tree);
use Cairn::Mount;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = test_seed;
my $seconds = $ENV{SECONDS} // 0;
my $folders = $ENV{FOLDERS} // 40;
my $repeat = $ENV{REPEAT} // 0;
my $calls_each = 40;
my $calls_in_turn = 8;
my $name_timeout = 0.7;    # the longest that the kernel caches a name
note "SEED=$seed";
umask 022;

my $cluster = Cairn::Cluster->new(standalone => 1, args => ['--partitions', '16']);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $disk = tempdir('cairn-disk-XXXXXX', DIR => '/tmp', CLEANUP => 1);

# --- Sequential operations

my %in_turn = (replace => 14, append => 10, exclusive => 4, touch => 3, change => 6, read => 8, truncate => 3, save => 6, unlink => 7, mkdir => 10, rmdir => 5,
    rename => 10, chmod => 4, team => 2, date => 3, stat => 8, list => 5);

sub before { my ($a, $b, $least) = @_; return $b->{mtime} - $a->{mtime} > $least }

# Checks that modification times are in the same order as on the local disk. Returns '', or the
# first two files that are not. A directory's time is written at most once a second.
sub wrong_order {
    my ($right, $came) = @_;
    for my $i (0 .. $#$right) {
        for my $j (0 .. $#$right) {
            my $least = $right->[$i]{is_folder} || $right->[$j]{is_folder} ? 2.5 : 0.05;
            next if !before($right->[$i], $right->[$j], $least) || before($came->[$i], $came->[$j], 0);
            return sprintf "%s must be older than %s by %.3f s, not %.3f", map({ $right->[$_]{name} } $i, $j), map { $_->[$j]{mtime} - $_->[$i]{mtime} } $right, $came;
        }
    }
    return '';
}

# Surrounds an operation with the other mount's stat of its path, of which the first fills the caches.
sub watched {
    my ($operation) = @_;
    my ($which, $call) = @$operation;
    my $stat = [1 - $which, [stat => $call->[1], '', '', 0]];
    return ($stat, $operation, $stat);
}

# A pair is a directory on the mounts and its counterpart on the local disk.
sub new_pair {
    my ($name, $own_seed) = @_;
    begin_calls($own_seed);
    my @calls = map { [int rand 2, draw_call(\%in_turn)] } 1 .. $calls_each;
    @calls = map { $_ % 3 ? $calls[$_] : watched($calls[$_]) } keys @calls;
    unshift @calls, [0, [mkdir => 'd', '', '', 1]], [1, [replace => 'd/a', '', '<first>', 0]], [0, [append => 'a', '', '<second>', 0]];
    mkdir "$disk/$name" or die "$disk/$name: $!";
    my @roots = map { $_->path($name) } @mounts;
    mkdir $roots[0] or die "mkdir: $!";
    return { name => $name, roots => \@roots, seed => $own_seed, calls => \@calls, done => [] };
}

# Runs the next operation of a pair. Returns a description of what is wrong, or ''.
sub step {
    my ($pair) = @_;
    my ($which, $call) = @{ shift @{ $pair->{calls} } };
    my $came = do_call($pair->{roots}[$which], @$call);
    my $right = do_call("$disk/$pair->{name}", @$call);
    # For a moment, the kernel may refuse a call by the type of a name that the other host has removed
    # (docs/reference/mount.md, "Caching"). Such a call has had no effect.
    if ($came ne $right && $came =~ /^(ENOTDIR|EISDIR)$/ && $pair->{has_removed}[ 1 - $which ]) {
        sleep $name_timeout;
        $came = do_call($pair->{roots}[$which], @$call);
    }
    $pair->{has_removed}[$which] = 1 if $right eq 'ok' && $call->[0] =~ /^(unlink|rmdir|rename)$/;
    push @{ $pair->{done} }, sprintf '%s %-28s %s', qw(M N)[$which], show_call(@$call), $right;
    return $came eq $right ? '' : "came: $came";
}

sub check_trees {
    my ($pair) = @_;
    my @right = tree_of("$disk/$pair->{name}");
    for my $which (0, 1) {
        my @came = tree_of($pair->{roots}[$which]);
        my ($shown, $wanted) = (show_tree(@came), show_tree(@right));
        return sprintf "the tree on %s:\n%s---- and on disk:\n%s", qw(M N)[$which], $shown, $wanted if $shown ne $wanted;
        my $order = wrong_order(\@right, \@came);
        return $order if $order;
    }
    return '';
}

sub complain {
    my ($pair, $what) = @_;
    diag "SEED=$pair->{seed} FOLDERS=1 repeats this:\n", map({ "  $_\n" } @{ $pair->{done} }), $what;
}

sub run_in_turn {
    my ($count, $wrong, $round) = (0, 0, 0);
    my $end = time + $seconds;
    do {
        my @pairs = map { new_pair("turn$round-$_", $seed + $round * $folders + $_) } 0 .. $folders - 1;
        while (my @busy = grep { !$_->{is_wrong} && @{ $_->{calls} } } @pairs) {
            for my $pair (map { ($_) x $calls_in_turn } @busy) {
                next if $pair->{is_wrong} || !@{ $pair->{calls} };
                my $what = step($pair);
                $count++;
                $pair->{is_wrong} = 1, $wrong++, complain($pair, $what) if $what;
            }
        }
        sleep 1.2;    # until the directories' times are written
        for my $pair (grep { !$_->{is_wrong} } @pairs) {
            my $what = check_trees($pair);
            $wrong++, complain($pair, $what) if $what;
        }
        $round++;
    } while time < $end;
    return is($wrong, 0, "$count operations in turn on two mounts: the results of a local disk");
}

# --- Concurrent operations

my %at_once = (replace => 12, append => 12, exclusive => 10, touch => 3, change => 3, read => 6, truncate => 3, unlink => 10, mkdir => 8, rmdir => 8, rename => 12);
if (my %only = map { $_ => 1 } split ' ', $ENV{CALLS} // '') {
    delete @at_once{ grep { !$only{$_} } keys %at_once };
}
my @start = ([mkdir => 'd', '', '', 1], [replace => 'a', '', '<was a>', 0], [replace => 'b', '', '<was b>', 0], [replace => 'd/a', '', '<was d/a>', 0],
    [mkdir => 'b', '', '', 1]);

# Starts a worker process on one of the mounts. It reads operations as lines and prints their
# outcomes.
sub new_worker {
    my ($mount) = @_;
    pipe(my $its_in, my $to) or die;
    pipe(my $from, my $its_out) or die;
    my $pid = fork // die;
    if ($pid == 0) {
        close $to;
        $its_out->autoflush(1);
        while (defined(my $line = <$its_in>)) {
            chomp $line;
            my ($delay, $name, @call) = split /\t/, $line, -1;
            sleep $delay;
            print $its_out do_call($mount->path($name), @call), "\n";
        }
        POSIX::_exit(0);
    }
    $to->autoflush(1);
    return { to => $to, from => $from, pid => $pid };
}

# A write is refused at close if another host changed or removed the file while it was open. Readers
# on the writer's own host may have seen the data before that.
sub is_refused { my ($act) = @_; return $act->{came} =~ /ESTALE/ }

# Returns true for two outcomes that prove nothing, and that a local disk also gives. One is a
# refused rename into a directory that has just become the source on the same host. The other is a
# read that overlapped a writer on the same host: it may have seen the data being written, or zeros
# where the kernel was truncating the file.
sub is_nothing {
    my ($act, @acts) = @_;
    my ($name, $path, $target) = @{ $act->{call} };
    my @neighbours = grep { $_ != $act && $_->{worker} >> 1 == $act->{worker} >> 1 } @acts;
    return $act->{came} eq 'EINVAL' && grep { $_->{call}[0] eq 'rename' && index($target, "$_->{call}[1]/") == 0 } @neighbours if $name eq 'rename';
    return $name eq 'read' && grep {
        my ($other, undef, undef, $text) = @{ $_->{call} };
        index($act->{came}, $text) >= 0 || $other eq 'truncate' && $act->{came} =~ /\0/;
    } @neighbours;
}

# Returns true for cases that are known to differ from a local disk. A file and a directory with the
# same name are two keys, and a directory's key is separate from those of its files. So if two hosts
# create both, or one removes a directory while the other creates a file in it, both calls succeed
# and both objects exist.
sub is_left_out {
    my ($start, @acts) = @_;
    my %is_folder = map { $_->[1] => 1 } grep { $_->[0] eq 'mkdir' } @$start, map { $_->{call} } @acts;
    for my $act (@acts) {
        my ($name, $path, $other) = @{ $act->{call} };
        my @touched = $name =~ /^(mkdir|rmdir)$/ ? $path : $name eq 'rename' && $is_folder{$path} ? ($path, $other) : next;
        for my $made (map { $_->{call}[0] eq 'rename' ? $_->{call}[2] : $_->{call}[1] } grep { $_->{worker} >> 1 != $act->{worker} >> 1 } @acts) {
            return 1 if grep { $made eq $_ || index($made, "$_/") == 0 } @touched;
        }
    }
    return 0;
}

# Returns true if a call may take effect in two steps: its open(2), and the rest. On one host, other
# calls may come in between, as on a local disk. A new file exists, empty,
# on its own host, and with O_EXCL on every host. An appender follows a file that any host renames
# after the open. A rewriter's fstat shows it another host's append, which it then overwrites.
sub may_rest {
    my ($act, @acts) = @_;
    my ($name, $path) = @{ $act->{call} };
    return 1 if $name eq 'append' && grep { $_->{call}[0] eq 'rename' && $_->{call}[1] eq $path } @acts;
    return 1 if $name eq 'replace' && grep { $_->{call}[0] eq 'append' && $_->{call}[1] eq $path } @acts;
    return $name eq 'exclusive' || $name ne 'read' && grep { $_ != $act && $_->{worker} >> 1 == $act->{worker} >> 1 && $_->{call}[1] eq $path } @acts;
}

# Returns true if the reader must not see that the act has truncated its file.
sub hides_from {
    my ($act, $reader) = @_;
    return 0 if $act->{call}[0] ne 'replace' || $act->{creates} || $act->{call}[1] ne $reader->{call}[1];
    return $act->{worker} >> 1 != $reader->{worker} >> 1;
}

# Returns all orders of the acts, each as [act, …]. An act that may take two steps appears twice.
sub orders {
    my ($left, $begun) = @_;
    return [] unless @$left || @$begun;
    my @orders;
    for my $act (@$left) {
        next if $act->{call}[0] eq 'read' && grep { hides_from($_, $act) } @$begun;
        my @rest = grep { $_ != $act } @$left;
        push @orders, map { [$act, @$_] } orders(\@rest, $act->{may_rest} ? [@$begun, $act] : $begun);
    }
    for my $act (@$begun) {
        push @orders, map { [$act, @$_] } orders($left, [grep { $_ != $act } @$begun]);
    }
    return @orders;
}

# Returns the call with the paths that it has after these acts. A path that a program has resolved
# in a directory follows a rename of that directory on the same host.
sub follow {
    my ($act, @before) = @_;
    my @call = @{ $act->{call} };
    return @call if $act->{came} eq 'ENOENT';
    for my $other (grep { $_->{call}[0] eq 'rename' && $_->{came} eq 'ok' && $_->{worker} >> 1 == $act->{worker} >> 1 } @before) {
        my (undef, $from, $to) = @{ $other->{call} };
        s{^\Q$from\E/}{$to/} for @call[1, 2];
    }
    return @call;
}

my $scratches = 0;

# Returns true if running the operations in this order on the local disk gives the same results and
# the same tree. A prefix of the order that already differs is recorded in $dead, so that other
# orders with that prefix are skipped.
sub explains {
    my ($order, $try, $tree, $dead) = @_;
    my $begin = '';
    return 0 if grep { $dead->{ $begin .= "$_->{worker} " } } @$order;
    $begin = '';
    my $root = "$disk/order" . $scratches++;
    my %rest;
    mkdir $root or die "$root: $!";
    do_call($root, @$_) for @{ $try->{start} };
    my @before;
    for my $act (@$order) {
        $begin .= "$act->{worker} ";
        my $came = $rest{$act} ? delete($rest{$act})->() : begin_call($root, follow($act, @before));
        push @before, $act;
        # The file was created, but another host wrote to it first.
        next if ref $came && $act->{came} =~ /ESTALE/ && $act->{call}[0] eq 'exclusive';
        $came = $came->() if ref $came && !$act->{may_rest};
        $rest{$act} = $came, next if ref $came;
        return !($dead->{$begin} = 1) if $came ne $act->{came} && !is_refused($act);
    }
    return show_tree(tree_of($root)) eq $tree;
}

sub judge {
    my ($try) = @_;
    my ($tree, $other) = map { show_tree(tree_of($_->path($try->{name}))) } @mounts;
    my @acts = grep { !is_nothing($_, @{ $try->{acts} }) } @{ $try->{acts} };
    my @done = grep { !is_refused($_) || $_->{call}[0] eq 'exclusive' } @acts;
    for my $which ($tree ne $other ? () : @done < @acts ? (\@done, \@acts) : \@acts) {
        for my $splits (0, 1) {
            my %dead;
            $_->{may_rest} = $splits && may_rest($_, @$which) for @$which;
            for my $order (orders($which, [])) {
                return '' if explains($order, $try, $tree, \%dead);
            }
        }
    }
    return "SEED=$try->{seed} FOLDERS=1 REPEAT=100 may repeat this:\n" . join('', map({ '  before: ' . show_call(@$_) . "\n" } @{ $try->{start} }),
        map({ sprintf "  at once, %s: %-24s %s\n", $_->{worker} < 2 ? 'M' : 'N', show_call(@{ $_->{call} }), $_->{came} } @{ $try->{acts} }))
        . ($tree eq $other ? "no order of these gives it and leaves\n$tree" : "M has\n${tree}and N\n$other");
}

# Picks a few random operations on a few names, prepares them, and runs them concurrently.
sub try_at_once {
    my ($name, $own_seed, $workers) = @_;
    my $root = $mounts[0]->path($name);
    begin_calls($own_seed);
    my $try = { name => $name, seed => $own_seed, start => [grep { rand 3 < 2 } @start] };
    my @free = sort { $a->[0] <=> $b->[0] } map { [rand, $_] } 0 .. $#$workers;
    my $size = 2 + int rand 3;
    $try->{acts} = [];
    for (1 .. 1000) {    # one host's operations may leave none possible for the other
        last if @{ $try->{acts} } == $size;
        my $act = { call => draw_call(\%at_once, 'a', 'b', 'd', 'd/a'), worker => $free[0][1], delay => rand 2 < 1 ? 0 : rand 0.001 };
        next if is_left_out($try->{start}, @{ $try->{acts} }, $act);
        $act->{creates} = !grep { $_->[1] eq $act->{call}[1] } @{ $try->{start} };
        push @{ $try->{acts} }, $act;
        shift @free;
    }
    mkdir $root or die "mkdir: $!";
    do_call($root, @$_) for @{ $try->{start} };
    print { $workers->[$_->{worker}]{to} } join("\t", $_->{delay}, $name, @{ $_->{call} }), "\n" for @{ $try->{acts} };
    for my $act (@{ $try->{acts} }) {
        $act->{came} = readline $workers->[$act->{worker}]{from};
        chomp $act->{came};
    }
    return $try;
}

sub run_at_once {
    my @workers = map { new_worker($mounts[$_ / 2]) } 0 .. 3;
    my ($count, $wrong, $round) = (0, 0, 0);
    my $end = time + $seconds;
    do {
        my $first = $seed + ($repeat ? 0 : $round * $folders);
        my @tries = map { try_at_once("once$round-$_", $first + $_, \@workers) } 0 .. $folders - 1;
        for my $what (grep { $_ } map { judge($_) } @tries) {
            diag $what if $wrong++ < 10;
        }
        $count += @tries;
        $round++;
    } while $round < ($repeat || 8) || time < $end;
    close $_->{to} for @workers;
    waitpid $_->{pid}, 0 for @workers;
    return is($wrong, 0, "$count times some operations at once on two mounts: each time some order explains what came");
}

run_in_turn() unless $ENV{CALLS};
run_at_once();
done_testing;
