#!/usr/bin/perl
# Shows what a mount does without a majority. With -o stale it stays readable and refuses changes,
# until the majority is back. df shows the cluster's space to any user, and never hangs.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IO::Handle;
use Time::HiRes ();
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Short qw(cairn);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '30s', args => [qw(--map-bytes 1GiB)]);
my $tokens = tempdir(CLEANUP => 1);

cairn(qw(user add root --admin --save), "$tokens/root");
$ENV{CAIRN_TOKEN_FILE} = "$tokens/root";
cairn(qw(user add ada --read etc/ --write etc/ --save), "$tokens/ada");
cairn(qw(user remove anonymous));
# A mount assumes an outage after two fifths of its timeout, which must outlast a stall and an election.
my $timeout = 12;
my $options = "stale,timeout=${timeout}s,credentials=$tokens/ada";
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,credentials=$tokens/ada");

sub space {
    my (undef, $out) = run_command([qw(df -B1), '--output=size,used,avail,iused', $mount->root]);
    my %space;
    @space{qw(size used free files)} = $out =~ /\b(\d+)\b/g;
    return \%space;
}

sub wait_for_n3 {
    my ($key, $value) = @_;
    my @get = (bin('cairn'), '--endpoints', $cluster->address(3), 'get', $key, qw(--consistency stale));
    wait_until("n3 to have $key", sub { (run_command(\@get))[1] eq $value });
}

sub open_file {
    my ($mode, $path) = @_;
    open my $file, $mode, $path or die "open $path: $!";
    return $file;
}

my $large = generate { sprintf '%15d,', $_ } 600_000;
# df shows zeroes if no node has answered within a second.
my $before = wait_until('figures from df', sub { my $space = space(); $space->{size} && $space });
cmp_ok($before->{size}, '<=', 1 << 30, 'df shows at most what one node may store');
cmp_ok($before->{free}, '>', 0, 'and free space');
cairn('put', "etc/app/$_", "value $_", '--ack', 'all') for 1 .. 20;
is(write_bytes($mount->path('etc/large'), $large), 1, 'a large file is stored');
wait_until('df to count one copy of the new bytes and keys', sub {
    my $now = space();
    my $grown = $now->{used} - $before->{used};
    return $grown > length $large && $grown < 2.5 * length $large && $now->{files} >= $before->{files} + 21;
});
pass('df follows the data');
$cluster->wait_settled;
wait_for_n3('etc/large', $large);

is($mount->unmount, 0, 'unmounted');
$mount = Cairn::Mount->new(source => $cluster->endpoints, options => $options);
my $plain = Cairn::Mount->new(source => $cluster->endpoints, options => "soft,timeout=1s,noac,credentials=$tokens/ada");

# A mount that has never written does not know the nodes' clock, so it cannot prove that a put is its own.
is(write_bytes($mount->path('etc/app/9'), 'value 9'), 1, 'the mount writes');
my $log = open_file('>>', $mount->path('etc/app/9'));
my $stored = open_file('>>', $mount->path('etc/app/10'));
syswrite $stored, ' and more' and $stored->sync or die "append: $!";
wait_for_n3('etc/app/10', 'value 10 and more');

# n3 gets another version than the one that this mount appends to. It also has one if it lags, or
# if the put of the appends lands and the reply is lost.
my $uncached = Cairn::Mount->new(source => $cluster->endpoints, options => "noac,$options");
is(write_bytes($uncached->path('etc/app/12'), 'value 12'), 1, 'so does one without a cache');
my $outdated = open_file('>>', $uncached->path('etc/app/11'));
cairn('put', 'etc/app/11', 'other');
wait_for_n3('etc/app/11', 'other');
my $followed = open_file('>>', $uncached->path('etc/app/12'));
my $follower = open_file('<', $uncached->path('etc/app/12'));

# One node dies and the other hangs. The appends come afterwards, so they cannot be stored.
$cluster->wait_caught_up(3);
$cluster->kill9(1);
$cluster->pause(2);
syswrite $_, ' and more' or die "write: $!" for $log, $outdated, $followed;
my $appended = Time::HiRes::time;
my $bytes;
is(sysread($follower, $bytes, 100) ? $bytes : "error: $!", 'value 12 and more',
    'a read of appends succeeds if the mount notices the outage while it stores them');
is(read_bytes($uncached->path('etc/app/11')), 'value 11 and more',
    'appends are readable if the replica has another version');
my $began = Time::HiRes::time;
is(error_of(sub { stat $plain->path('etc') }), 'EIO', 'a mount without the option fails');
my $failed_ms = 1000 * (Time::HiRes::time - $began);
wait_until('the mount to notice', sub { -e $mount->path('etc/absent' . time); $mount->log_text =~ /no majority/ });
is(read_bytes($mount->path('etc/app/7')), 'value 7', 'a file that was never read is readable');
is(read_bytes($mount->path('etc/app/9')), 'value 9 and more', 'so is one with unstored appends');
is(read_bytes($mount->path('etc/app/10')), 'value 10 and more', 'and one with stored appends');
is(names($mount->path('etc/app')), join(' ', sort 1 .. 20), 'its directory is listed');
ok(read_bytes($mount->path('etc/large')) eq $large, 'a large file is readable');
is(error_of(sub { open my $file, '>', $mount->path('etc/app/7') }), 'EROFS', 'no file is changed');
is(error_of(sub { open my $file, '>', $mount->path('etc/new') }), 'EROFS', 'or created');
is(error_of(sub { unlink $mount->path('etc/app/7') }), 'EROFS', 'or removed');
ok(wait_until('figures from df', sub { space()->{size} }), 'df answers');

my $late = Cairn::Mount->new(source => $cluster->address(3) . '/etc', options => $options);
is(read_bytes($late->path('app/8')), 'value 8', 'a mount can start during the outage');
like($late->log_text, qr/no majority/, 'and says so');
unlike($late->log_text, qr/no such key/, 'with the error of the read that failed');

# The puts of the appends time out, so that their outcome is unknown.
Time::HiRes::sleep(0.1) while Time::HiRes::time < $appended + $timeout + 1;
$cluster->resume(2);
for my $each ($mount, $late, $uncached) {
    wait_until('the end of the outage', sub { $each->log_text =~ /a majority is back/ });
}
wait_until('a write', sub { write_bytes($mount->path('etc/app/8'), 'new') eq '1' });
is(read_bytes($late->path('app/8')), 'new', 'afterwards, reads are current again');
ok(close $log, 'and the appends are stored');
is(read_bytes($late->path('app/9')), 'value 9 and more', 'once');
ok(close $_, 'another file is closed') for $stored, $outdated, $followed, $follower;
is(read_bytes($late->path('app/11')), 'other and more', 'appends go to the newest version');
is($uncached->unmount, 0, 'unmounted');

# That mount has been idle since its failure.
wait_until('its log line', sub {
    $failed_ms = 1000 * (Time::HiRes::time - $began) unless -e $plain->path('etc/app/8');
    return $plain->log_text =~ /answers again/;
});
my ($logged_ms) = $plain->log_text =~ /answers again failed_for_ms=(\d+) since_last_failure_ms=\d+/;
cmp_ok($logged_ms // 'inf', '<=', $failed_ms, 'idle time is not logged as a part of the outage');
is($plain->unmount, 0, 'unmounted');

# The root of this mount is a key. Its attributes are cached only as long as the lease lasts.
my $hasty = Cairn::Mount->new(source => $cluster->endpoints . '/etc', options => "$options,timeout=2s");
wait_until('a file', sub { -e $hasty->path('app/8') });
$cluster->kill9($_) for 2, 3;
wait_until('the end of the lease', sub { !-e $hasty->path('app/8') });
is((run_command(['df', $_->root]))[0], 0, 'df works without any node') for $mount, $hasty;
is($_->unmount, 0, 'unmounted') for $mount, $late, $hasty;
done_testing;
