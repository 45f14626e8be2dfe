#!/usr/bin/perl
# Shows that a lock which its user may no longer remove ends, although the mount stays busy.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $tokens  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, timeout => '30s');

sub admin {
    my ($exit, $out, $err) = $cluster->cairn('--token-file', "$tokens/root", @_);
    die "cairn @_: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub mount_as {
    return Cairn::Mount->new(source => $cluster->endpoints,
        options => "timeout=30s,credentials=$tokens/$_[0]");
}

sub hold {
    my ($path) = @_;
    open my $file, '<', $path or die "$path: $!";
    flock $file, LOCK_EX or die "flock: $!";
    return $file;
}

sub is_free { return (run_command([ qw(flock -n), $_[0], 'true' ]))[0] eq '0' }

$cluster->cairn(qw(user add root --admin --save), "$tokens/root");
admin(qw(user add writer --read a/ --write a/ --read b/ --write b/ --save), "$tokens/writer");
admin(qw(user add reader --read a/ --read b/ --save), "$tokens/reader");
admin(qw(user remove anonymous));
admin('put', $_, 'x') for qw(a/other b/revoked);
my ($writer, $reader) = map { mount_as($_) } qw(writer reader);

# The reader loses its grant on a locked file, and keeps taking other locks.
my $revoked = hold($reader->path('b/revoked'));
admin(qw(user revoke reader --read b/));
wait_until('the grant to end',
    sub { ($cluster->cairn('--token-file', "$tokens/reader", qw(get b/revoked)))[0] ne '0' });
close $revoked;
ok(eval { wait_until('the lock to end', sub {
    close hold($reader->path('a/other'));
    return is_free($writer->path('b/revoked'));
}) }, 'a lock that its user may not remove ends on a busy mount');
done_testing;
