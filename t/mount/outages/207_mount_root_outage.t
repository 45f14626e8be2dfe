#!/usr/bin/perl
# Shows that tools which only inspect a mount point do not wait for an outage, and that they get
# current attributes again afterwards. Calls below the root still wait.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(must_run transcript);
use Cairn::Timing qw(timing_ok);
use Time::HiRes qw(time);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;
Cairn::Mount::hide_others();

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 4)]);
my $all     = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,nlink');
must_run([ qw(install -d -m 751 -o 7), $all->path('app') ]);
write_bytes($all->path('app/file'), 'text');

my %options = (unused => '', cached => ',ac', uncached => ',noac', counting => ',nlink', soft => ',soft,timeout=5m');
my %mounts = map {
    $_ => Cairn::Mount->new(source => $cluster->endpoints . '/app', options => "allow_other$options{$_}")
} keys %options;
chmod 0755, map { $_->{folder} } values %mounts;
my @nobody = qw(setpriv --reuid 65534 --regid 65534 --clear-groups);

sub bounded { return transcript([ qw(timeout -s KILL 20), @_ ]) }
sub rights  { my ($mount, @user) = @_; return bounded(@user, qw(stat -c %a:%u), $mount->root) }
sub blocks  { return bounded(qw(stat -f -c %b), $_[0]->root) }

is(rights($mounts{$_}), "751:7\n", "$_: the root has its directory's rights") for qw(cached uncached counting soft);
wait_until('figures from statfs', sub { blocks($_) > 0 }) for values %mounts;

$cluster->kill9($_) for 2, 3;
is(rights($mounts{uncached}), "751:7\n", 'stat answers when the outage has only just begun');
$cluster->pause(1);
for my $name (qw(uncached unused counting soft cached)) {
    is(rights($mounts{$name}, @nobody), "751:7\n", "$name: any user gets the last known attributes");
    like(blocks($mounts{$name}), qr/^[1-9]\d*$/, "$name: and the last known space");
}
like(rights($all), qr/^755:0$/, 'a mount of all keys does not wait for its link count');

my $root = $mounts{uncached}->root;
unlike(bounded(@$_, $root), qr/exit/, "@$_ answers") for ['df'], [ @nobody, 'df' ], [qw(findmnt --df)], ['mountpoint'], [qw(realpath -e)];
is(bounded(qw(python3 -c), 'import os, sys; print(os.listxattr(sys.argv[1]))', $root), "[]\n",
    'so does listxattr, which newer versions of ls -l call');
my $began = time;
is(bounded(qw(stat -c %a), ($root) x 20), "751\n" x 20, 'a series of calls does not wait anew for each');
timing_ok(time - $began, '<', 7, 'twenty calls');
like(bounded(@nobody, 'ls', $root), qr/Permission denied/, 'the last known mode is enforced');
is(transcript([ qw(timeout 4 cat), "$root/file" ]), 'exit 124', 'a file still waits');
is(bounded('umount', $mounts{cached}->root), '', 'umount works');

$cluster->resume(1);
$cluster->start($_) for 2, 3;
chmod 0700, $all->path('app') or die "chmod: $!";
ok(wait_until('the new mode', sub { rights($mounts{$_}) eq "700:7\n" }), "$_: the attributes are current again") for qw(uncached unused);
done_testing;
