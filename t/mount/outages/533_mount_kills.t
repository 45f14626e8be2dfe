#!/usr/bin/perl
# Shows that programs on a mount do not notice node failures. They create, read, change, link,
# rename and remove files and directories. Meanwhile the nodes are killed in turn, every two seconds
# or as soon as the previous one is back. Every call must succeed and see the effects of the earlier
# ones. FAULTS_SECONDS=n sets the duration.
#
# Tier: slow
use strict;
use warnings;
use Fcntl;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes write_bytes names);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seconds = $ENV{FAULTS_SECONDS} // 12;
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my $soft    = Cairn::Mount->new(source => $cluster->endpoints, options => 'soft');    # no failover may outlast the default timeout
my $end = time + $seconds;

# The calls in the life of one file. Each returns true if its result is correct.
sub calls {
    my ($folder, $number) = @_;
    my ($file, $old, $new) = map { "$folder/$_$number" } qw(file old new);
    return (
        ['create', sub { write_bytes($file, 'first') eq '1' }],
        ['append', sub { write_bytes($file, ' second', O_WRONLY | O_APPEND) eq '1' }],
        ['read', sub { read_bytes($file) eq 'first second' }],
        ['rename', sub { rename $file, "$file.moved" }],
        ['link', sub { link "$file.moved", "$file.link" }],
        ['mkdir', sub { mkdir $old }],
        ['move into a folder', sub { rename "$file.link", "$old/name" }],
        ['rename a folder', sub { rename $old, $new }],
        ['list', sub { names($folder) =~ /\bnew$number\b/ }],
        ['stat', sub { ((stat "$new/name")[3] // 0) == 2 }],
        ['unlink', sub { unlink "$new/name", "$file.moved" }],
        ['rmdir', sub { rmdir $new }],
    );
}

# Prints each failure, and at the end the number of files processed.
sub work {
    my ($folder, $out) = @_;
    my $count = 0;
    for (; time < $end; $count++) {
        for my $call (calls($folder, $count)) {
            my ($name, $code) = @$call;
            my $began = time;
            $! = 0;
            printf $out "%s of file %d: %s after %.1f s\n", $name, $count, $!, time - $began if !$code->();
        }
    }
    print $out "done $count\n";
    close $out;
}

my @workers = map {
    my $folder = ($_ == 3 ? $soft : $mount)->path("worker$_");
    mkdir $folder or die "$folder: $!";
    pipe my $read, my $write or die;
    my $pid = fork // die;
    if (!$pid) {
        work($folder, $write);
        POSIX::_exit(0);
    }
    [$pid, $read];
} 1 .. 3;

my $kills = 0;
while (time < $end - 2) {
    my ($next, $victim) = (time + 2, 1 + $kills++ % 3);
    $cluster->kill9($victim);
    sleep 0.7;
    $cluster->start($victim);
    sleep 0.1 while time < $next;
    $cluster->wait_back($victim);
}
cmp_ok($kills, '>', 0, "$kills kills");
for my $worker (@workers) {
    my ($pid, $read) = @$worker;
    local $/;
    my $text = <$read>;
    waitpid $pid, 0;
    my ($count) = $text =~ s/^done (\d+)\n//m ? $1 : 0;
    cmp_ok($count, '>', 0, "$count files");
    is($text, '', 'no call failed');
}
done_testing;
