#!/usr/bin/perl
# Shows that `cairn lock` fences a mount whose top directory its user cannot open. The command leaves
# a daemon behind, `cairn lock` is paused until the lock has passed on, and the daemon then writes.
# It writes again after `cairn lock` has exited.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'needs /dev/fuse and root' unless can_mount() && $> == 0;

my $cluster = Cairn::Cluster->new(nodes => 1, timeout => '30s', args => [qw(--partitions 4)]);
my $local   = tempdir(CLEANUP => 1);
chmod 0777, $local;
system('cp', bin('cairn'), $local) == 0 or die 'cannot copy the program';
my @lock = (qw(setpriv --reuid=65534 --regid=65534 --clear-groups), "$local/cairn", '--endpoints', $cluster->endpoints, 'lock');

sub unreadable_mount {
    my ($name) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . "/$name", options => 'allow_other');
    write_bytes($mount->path('state'), 'old');
    chmod 0666, $mount->path('state') and chmod(0711, $mount->root, $mount->{folder}) == 2 or die "chmod: $!";
    return $mount;
}

# The second mount lies in a directory that the user cannot enter. It is the working directory.
my %mounts = map { $_ => unreadable_mount($_) } qw(top inside);
chmod 0700, $mounts{inside}{folder};
sub writes_after {
    my ($cue, $mark) = @_;
    return "while [ -d $local -a ! -e $local/$cue ]; do sleep 0.1; done; "
        . "for f in state @{[ $mounts{top}->path('state') ]}; do echo former >\$f; done; touch $local/$mark";
}
my $daemon = join '; ', "touch $local/held", writes_after(qw(go done)), 'exec >/dev/null 2>&1', writes_after(qw(again ended));
my $pid = open my $output, '-|', 'env', '-C', $mounts{inside}->root, qw(sh -c), 'exec "$@" 2>&1', '-',
    @lock, qw(--ttl 5s job -- sh -c), 'setsid sh -c "trap \"\" TERM; $0" & wait', $daemon
    or die "cannot run cairn lock: $!";
wait_until('the daemon', sub { -e "$local/held" });
kill 'STOP', $pid;
my $successor = join '; ', map { 'printf new >' . $_->path('state') } values %mounts;
is(($cluster->cairn(qw(lock job -- sh -c), $successor))[0], 0, 'the lock passes on');
write_bytes("$local/go", '');
ok(!eval { wait_until('the writes', sub { -e "$local/done" }, 1) }, "the daemon's writes wait");
kill 'CONT', $pid;
my $said = join '', <$output>;
close $output;
is($? >> 8, 125, 'cairn lock reports its loss');
unlike($said, qr/\Q$_\E may still store .*: (?!it has not answered)/, 'and has not given up on the mount')
    for map { $_->root } values %mounts;
sleep 2;    # the mounts forget a process's ancestors after a second
write_bytes("$local/again", '');
wait_until('the daemon that has outlived cairn lock', sub { -e "$local/ended" });
is(read_bytes($mounts{$_}->path('state')), 'new', "the successor's file is intact: $_") for sort keys %mounts;

done_testing;
