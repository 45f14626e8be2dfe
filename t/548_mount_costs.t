#!/usr/bin/perl
# Shows how many requests it takes to create, write, rename and remove files. It counts the kernel's
# requests to the mount, and the mount's requests to the nodes. Unlike elapsed time, these counts
# are meaningful on a busy machine.
use strict;
use warnings;
use Test::More;
use Fcntl;
use Time::HiRes qw(sleep time);
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(error_of names);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, flags => ['-d']);
$cluster->wait_settled;

# The mount caches a directory's attributes for this long (FRESH_LONG_US). In each such period it
# reads the directories of a path again, however few operations run. So a budget has two parts, [per
# operation, per period]. Load raises only the second, and an extra request in an operation exceeds
# the first.
my $CACHE_SECONDS = 0.1;

sub counters {
    my %sum;
    for my $node ($cluster->nodes) {
        my $said = decode_json(($cluster->cairn('-o', 'json', 'status', "n$node"))[1]);
        $said = $said->{metrics} // $said->{counters} // $said;
        $sum{$_} += $said->{$_} // die "no $_" for qw(gets scans looks puts deletes txns holders_asked);
    }
    return \%sum;
}

# Runs the code the given number of times, passing the iteration number. Returns the requests of
# each kind per iteration. The kernel's requests have upper-case names, and the requests to the
# nodes have lower-case names.
sub cost {
    my ($count, $code) = @_;
    my ($before, $said) = (counters(), length $mount->log_text);
    my $start = time;
    $code->($_) for 1 .. $count;
    my $periods = 1 + (time - $start) / $CACHE_SECONDS;
    my $asked = substr $mount->log_text, $said;
    my $after = counters();
    my %cost = map { $_ => ($after->{$_} - $before->{$_}) / $count } keys %$after;
    $cost{$1} += 1 / $count while $asked =~ /opcode: (\w+)/g;
    $cost{periods} = $periods / $count;
    return \%cost;
}

sub at_most {
    my ($cost, $name, %most) = @_;
    for my $kind (sort keys %most) {
        my $taken = $cost->{$kind} // 0;
        my ($per_operation, $per_period) = ref $most{$kind} ? @{ $most{$kind} } : ($most{$kind}, 0);
        my $budget = $per_operation + $per_period * $cost->{periods};
        cmp_ok($taken, '<=', $budget, sprintf "$name: %.2f $kind of at most %.2f", $taken, $budget);
    }
}

# Ten directories deep. Without caching, each path component would cost one request for its name and
# one for its attributes.
my $folder = $mount->root;
mkdir $folder .= "/$_" or die "mkdir: $!" for 1 .. 5;
my $deep = $folder;
mkdir $deep .= "/$_" or die "mkdir: $!" for 6 .. 10;
ok(!-e "$deep/none", 'a folder within others');
at_most(cost(500, sub { -e "$deep/none" }), 'looking for an absent name', LOOKUP => [3, 20], GETATTR => [1, 10], looks => 4, gets => [0.1, 11]);

sub make {
    my ($name, $mode) = @_;
    sysopen my $file, "$folder/$name", O_WRONLY | O_CREAT | O_EXCL, 0600 or die "$name: $!";
    !defined $mode or chmod $mode, $file or die "$name: $!";
    syswrite $file, 'content' or die "$name: $!";
    close $file or die "$name: $!";
}

# One lookup of the name, one put that only one creator can win, one put of the contents, and one
# get to check that the directory still exists. The rest is for the directory's mtime.
at_most(cost(100, sub { make("f$_[0]") }), 'making a file', puts => 2.9, looks => 4, scans => 0.5, gets => [1.3, 6]);
at_most(cost(50, sub { make("m$_[0]", 0640) }), 'making a file with another mode', puts => 2.9, looks => 4, scans => 0.5, gets => [1.3, 6]);
at_most(cost(100, sub { rename "$folder/f$_[0]", "$folder/g$_[0]" or die "rename: $!" }),
    'renaming it', txns => 1.1, looks => 10, scans => 0.5, gets => [1.3, 6]);
# Perl first checks whether the path is a directory.
at_most(cost(100, sub { unlink "$folder/g$_[0]" or die "unlink: $!" }), 'removing it', deletes => [1.2, 1], puts => 0.3, looks => 7, scans => 0.5, gets => [0.3, 6]);
at_most(cost(50, sub { mkdir "$folder/d$_[0]" or die "mkdir: $!" }), 'making a folder', puts => 1.3, looks => 4.5, scans => 0.5, gets => [1.3, 6]);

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

# With -o ac, a tree that this mount has just unpacked is cached as soon as it is looked up.
# Creating it did not have to wait for the mount.
$mount = Cairn::Mount->new(source => $cluster->endpoints, flags => ['-d'], options => 'ac');
$folder = $mount->path('tree');
mkdir $folder or die "mkdir: $!";
for my $d (1 .. 20) { mkdir "$folder/$d" or die "mkdir: $!"; make("$d/$_") for 1 .. 10 }
my @tree = map { my $d = $_; map { "$folder/$d/$_" } 1 .. 10 } 1 .. 20;
wait_until('the tree to be kept', sub { my $cost = cost(scalar @tree, sub { stat $tree[ $_[0] - 1 ] }); $cost->{gets} + $cost->{looks} < 0.1 });
is($mount->unmount, 0, 'unmounted');
done_testing;
