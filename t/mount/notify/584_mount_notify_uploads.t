#!/usr/bin/perl
# Runs the manual's recipe for upload directories, with one sender and two receivers. A file that is
# stored while it is still being written is taken only when it is complete, and only once.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes);
use Cairn::Pages qw(code_blocks);
use File::Temp qw(tempdir);
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my @blocks     = map { $_->{text} } code_blocks('docs/reference/mount.md');
my ($sender)   = grep { /\bproduce\b/ } @blocks;
my ($receiver) = grep { /\bconsume\b/ } @blocks;

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=50s,notify') } 1 .. 3;
my $log     = tempdir(CLEANUP => 1) . '/consumed';
mkdir $mounts[0]->path($_) or die "mkdir: $!" for qw(partial ready taken);

# The producer has its first half stored, as happens after five seconds, and then pauses.
sub send_as {
    my ($mount, $name) = @_;
    my $produce = 'produce() { printf first,; sync /dev/stdout; sleep 0.5; echo second; }';
    my ($exit, undef, $error) = run_command([ 'sh', '-c', "cd \"\$0\"; $produce; " . $sender =~ s/report.csv/$name/r, $mount->root ]);
    return is("$exit$error", '0', "$name is sent");
}

sub await_file {
    my ($name) = @_;
    return wait_until($name, sub { read_bytes($log) =~ m{^taken/$name .*\n}m });
}

send_as($mounts[0], 'early');
my $consume   = 'consume() { echo "$1 $(cat "$1")" >>"$log"; }';
my @receivers = map {
    Cairn::Inotify->new('sh', '-c', "cd \"\$0\"; log=\$1; $consume; echo Watches established.; $receiver", $_->root, $log)
} @mounts[ 1, 2 ];
await_file('early');
send_as($mounts[0], 'remote');
await_file('remote');
send_as($mounts[1], 'local');
await_file('local');
is(read_bytes($log), join('', map { "taken/$_ first,second\n" } qw(early remote local)), 'each file is taken whole, and once');

$_->stop for @receivers;
is($_->unmount, 0, 'the mount ends') for @mounts;
done_testing;
