#!/usr/bin/perl
# Shows that a mount of the latest release and a current one share files safely: their locks exclude
# each other, also after a rename, and neither loses the other's appends.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use IO::Handle;
use Cairn::Cluster;
use Cairn::Mount qw(read_bytes error_of);
use Cairn::Upgrade qw(released_build);

my $released = released_build() . '/bin/cairn-fuse';
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);

sub opened { my ($path, $flags) = @_; sysopen my $file, $path, $flags | O_CREAT or die "$path: $!"; return $file }

my %try_lock = (
    flock => sub { flock $_[0], LOCK_EX | LOCK_NB },
    fcntl => sub { fcntl $_[0], F_SETLK, my $range = pack 's s x4 q q l x4', F_WRLCK, 0, 5, 10, 0 },
);

my $source = $cluster->endpoints . '/shared';
my %mounts = (current => Cairn::Mount->new(source => $source),
    released => Cairn::Mount->new(source => $source, program => $released));

for my $first (sort keys %mounts) {
    my ($here, $there) = map { $mounts{$_}->root } $first, grep { $_ ne $first } keys %mounts;
    for my $kind (sort keys %try_lock) {
        my ($name, $lock) = ("$first-$kind", $try_lock{$kind});
        my $probe = sub { my $file = opened("$there/$_[0]", O_RDWR); error_of(sub { $lock->($file) }) };
        my $holder = opened("$here/$name", O_RDWR);
        $lock->($holder) or die "$kind: $!";
        is($probe->($name), 'EAGAIN', "$kind: the $first mount excludes the other");
        syswrite $holder, 'written';
        $holder->sync or die "fsync: $!";
        rename "$here/$name", "$here/$name.1" or die "rename: $!";
        rename "$there/$name.1", "$there/$name.2" or die "rename: $!";
        is($probe->("$name.2"), 'EAGAIN', 'also after it has written, and both have renamed the file');
        is($probe->($name), 'none', 'a new file of the old name is free');
    }

    my @logs = map { opened("$_/$first.log", O_WRONLY | O_APPEND) } $here, $there;
    for my $turn (0 .. 3) {
        syswrite $logs[ $turn % 2 ], $turn;
        $logs[ $turn % 2 ]->sync or die "fsync: $!";
    }
    is(read_bytes("$here/$first.log"), '0123', "both append to a log that the $first mount has created");
}

{
    my $log = opened($mounts{released}->path('current.log'), O_WRONLY | O_APPEND);
    rename $mounts{current}->path('current.log'), $mounts{current}->path('rotated') or die "rename: $!";
    syswrite $log, '4';
    close $log;
    is(read_bytes($mounts{current}->path('rotated')), '01234', 'the released mount follows a log that the current one renames');
}

is($_->unmount, 0, 'umount') for values %mounts;
done_testing();
