#!/usr/bin/perl
# Shows how many requests common work takes: the kernel's requests to the mount, and the mount's
# requests to the nodes.
#
# The budgets are exact, and the median of five runs must meet them. A single run may exceed them on
# a loaded machine, where a lease can lapse. Each run has a new mount, so that it does not inherit
# the pause that follows a lapse.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(error_of names read_bytes write_bytes);
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
$cluster->wait_settled;    # first, so that the mount never learns a primary that is about to move
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac', flags => ['-d']);

sub counters {
    my %sum;
    for my $node ($cluster->nodes) {
        my %said = $cluster->node_status($node) =~ /"(\w+)":\s*(\d+)/g;
        $sum{$_} += $said{$_} // die "no $_" for qw(gets scans looks puts deletes txns holders_asked);
    }
    return \%sum;
}

# Returns the number of requests of each kind that the code causes. The kernel's requests have
# upper-case names. `reads` is the sum of the nodes' gets, lookups and scans.
sub cost {
    my ($code) = @_;
    my ($before, $said) = (counters(), length $mount->log_text);
    $code->();
    my $asked = substr $mount->log_text, $said;
    my $after = counters();
    my %cost = map { $_ => $after->{$_} - $before->{$_} } keys %$after;
    $cost{reads} = $cost{gets} + $cost{looks} + $cost{scans};
    $cost{$1}++ while $asked =~ /opcode: (\w+)/g;
    return \%cost;
}

# A new mount acquires its first leases in the background.
sub remount {
    $mount->unmount eq '0' or die $mount->log_text;
    $mount->mount;
    wait_until('the mount to cache', sub { stat $mount->path(1 .. 5); cost(sub { stat $mount->path(1 .. 5) })->{reads} == 0 });
}

# `prepare` gets a number that is new for each run, and returns the code to measure.
my $runs = 0;
sub costs_at_most {
    my ($name, $prepare, %budget) = @_;
    my (@within, @over);
    while (@within < 3 && @over < 3) {    # three equal verdicts decide the median
        remount();
        my $cost = cost($prepare->(++$runs));
        my $is_over = grep { ($cost->{$_} // 0) > $budget{$_} } keys %budget;
        push @{ $is_over ? \@over : \@within }, join ', ', map {"$_ $cost->{$_}"} sort keys %$cost;
    }
    my $passed = ok(@within > @over, "$name: " . join ', ', map {"$_ <= $budget{$_}"} sort keys %budget);
    ($passed ? \&note : \&diag)->("over the budget: $_") for @over;
}

sub run { return must_run([@_]) }

# Stores keys without the mount, in one transaction.
sub put_all {
    my (@keys) = @_;
    my ($exit, undef, $err) = run_command([bin('cairn'), '--endpoints', $cluster->endpoints, 'txn'],
        input => join '', map {"put\t$_\ttext\n"} @keys);
    die $err if $exit ne '0';
}

my $folder = $mount->root;
mkdir $folder .= "/$_" or die "mkdir: $!" for 1 .. 5;

sub make {
    my ($name, $mode) = @_;
    sysopen my $file, "$folder/$name", O_WRONLY | O_CREAT | O_EXCL, 0600 or die "$name: $!";
    !defined $mode or chmod $mode, $file or die "$name: $!";
    syswrite $file, 'content' or die "$name: $!";
    close $file or die "$name: $!";
}

# --- Unpacking and reading a tree of 8 directories and 80 files
my $source = tempdir(CLEANUP => 1);
my @files = map { my $d = $_; map {"d$d/f$_"} 1 .. 10 } 1 .. 8;
mkdir "$source/d$_" for 1 .. 8;
write_bytes("$source/$_", "text of $_\n") for @files;
run('tar', 'cf', "$source/all.tar", '-C', $source, map {"d$_"} 1 .. 8);

my $tree;
costs_at_most('tar x', sub {
    mkdir $tree = $mount->path("tar$_[0]") or die "mkdir: $!";
    return sub { run('tar', 'xf', "$source/all.tar", '-C', $tree) };
}, reads => 0, holders_asked => 0);

my $grep = sub { run('grep', '-r', 'text', $tree) =~ tr/\n// == @files or die 'grep missed files' };
costs_at_most('a warm grep -r', sub { $grep->(); $grep },
    reads => 0, puts => 0, OPEN => 80, READ => 0, FLUSH => 0, LOOKUP => 2, GETATTR => 2 * 9);

# git stores its packs by link and unlink, which leaves linked inodes.
costs_at_most('warm reads of hard links', sub {
    my @links = map { $mount->path("link$_[0]-$_") } 1, 2;
    write_bytes($links[0], 'text');
    link $links[0], $links[1] or die "link: $!";
    my $code = sub { read_bytes($_) eq 'text' && (stat)[3] == 2 or die "wrong $_" for @links };
    sleep 1;    # a new link is not warm until the timeout that the kernel got for the file has passed
    $code->() for 1, 2;
    return $code;
}, reads => 0);

# The kernel's timeouts are shorter than a lease, so it may renew each of the 89 names once, and
# the attributes of the root.
my $stat = sub { stat "$tree/$_" or die "$_: $!" for (@files) x 5 };
costs_at_most('400 warm stats', sub { $stat->(); $stat }, reads => 0, LOOKUP => 89, GETATTR => 1);

my $read = sub { read_bytes("$tree/$_") eq "text of $_\n" or die "wrong $_" for @files };
costs_at_most('80 warm reads', sub { $read->(); $stat->(); $read },
    reads => 0, OPEN => 80, READ => 0, FLUSH => 0, LOOKUP => 89, GETATTR => 1);

costs_at_most('500 lookups of an absent name', sub {
    names("$tree/d1");
    return sub { -e "$tree/d1/none" and die 'it exists' for 1 .. 500 };
}, reads => 0, LOOKUP => 4);

# --- What others have written. A scan is one request to each of three nodes.
costs_at_most('a cold ls -l of 100 files', sub {
    my $name = "cold$_[0]";
    put_all(map {"$name/$_"} 1 .. 100);
    stat $mount->path($name);
    return sub { stat $mount->path($name, $_) for split ' ', names($mount->path($name)) };
}, gets => 0, looks => 0, scans => 6, LOOKUP => 1);

costs_at_most('a cold ls -lR of 40 directories', sub {
    my $name = "walk$_[0]";
    put_all(map { ("$name/d$_/a", "$name/d$_/b") } 1 .. 40);
    stat $mount->path($name);
    return sub { run('ls', '-lR', $mount->path($name)) };
}, gets => 0, looks => 0, scans => 12);

# --- Changes in a leased directory. Its modification time is one more put.
sub twenty {
    my ($prepare, $code) = @_;
    return sub {
        my $name = "run$_[0]";
        mkdir "$folder/$name" or die "mkdir: $!";
        $prepare->("$name/$_") for 1 .. 20;
        return sub { $code->("$name/$_") or die "$name/$_: $!" for 1 .. 20 };
    };
}
costs_at_most('20 exclusive creates', twenty(sub { }, sub { make($_[0], 0640) }),
    puts => 42, reads => 0, holders_asked => 0);
costs_at_most('20 renames', twenty(\&make, sub { rename "$folder/$_[0]", "$folder/$_[0].new" }),
    txns => 20, reads => 0, holders_asked => 0);
costs_at_most('20 unlinks', twenty(\&make, sub { unlink "$folder/$_[0]" }),
    deletes => 20, reads => 0, holders_asked => 0);
costs_at_most('20 mkdirs', twenty(sub { }, sub { mkdir "$folder/$_[0]" }),
    puts => 22, reads => 0, holders_asked => 0);
make('m1', 0640);
mkdir "$folder/d1" or die "mkdir: $!";

# The saved requests must not cost correctness.
my $there = Cairn::Mount->new(source => $cluster->endpoints);
my $theirs = $there->path(1 .. 5);
is(sprintf('%o', (stat "$theirs/m1")[2]), '100640', 'the mode is stored with the content');
{
    sysopen my $file, "$folder/long", O_WRONLY | O_CREAT | O_EXCL, 0600 or die "long: $!";
    chmod 0644, $file or die "long: $!";
    is(sprintf('%o', (stat "$folder/long")[2]), '100644', 'who makes a file sees its new mode');
    wait_until('its mode to be stored while it is open', sub { ((stat "$theirs/long")[2] & 0777) == 0644 });
    chmod 0600, $file or die "long: $!";
    close $file or die "long: $!";
    is(sprintf('%o', (stat "$theirs/long")[2]), '100600', 'and everybody, at its close');
}
make('taken');
is(error_of(sub { sysopen my $file, "$theirs/taken", O_WRONLY | O_CREAT | O_EXCL }), 'EEXIST', 'a file has one maker');
is(error_of(sub { mkdir "$theirs/d1" }), 'EEXIST', 'a folder, too');
is(error_of(sub { mkdir "$theirs/taken" }), 'EEXIST', 'and none takes a file\'s place');
$cluster->cairn('put', '1/2/3/4/5/implied/file', 'x');
is(error_of(sub { mkdir "$folder/implied" }), 'EEXIST', 'nor that of one which is there for what is in it');
make('source');
make('target');
$cluster->cairn('put', '1/2/3/4/5/target', 'newer');
ok(rename("$folder/source", "$folder/target"), 'a file is renamed over one that has just changed');
is(($cluster->cairn('get', '1/2/3/4/5/target'))[1], 'content', 'and takes its place');

is($_->unmount, 0, 'unmounted') for $mount, $there;
done_testing;
