#!/usr/bin/perl
# Shows what -o defer_unlink covers, what waits for its deletes, and how a failed delete is reported.
#
# The mount reaches the node over a link of its own. While that link is cut, an unlink that returns
# has not waited for the cluster, and other clients can get ahead of its delete.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use IO::Handle;
use POSIX qw(WNOHANG);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of names read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, delay => 0, args => ['--partitions', 16]);
my $there = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=30s');
my $mount;

sub cut { $cluster->host_link(1, is_cut => $_[0]) }
sub is_stored { return -e $there->path(@_) }
sub sync { sysopen my $handle, $_[0], O_RDONLY or die "$_[0]: $!"; return error_of(sub { $handle->sync }) }

# A mount that has let a writer wait gets no lease for ten seconds, so each case has a new one.
sub remount {
    my ($options) = @_;
    cut(0);
    $mount->destroy if $mount;
    $mount = Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(1),
        options => 'defer_unlink,ac,' . ($options // 'timeout=30s'));
}

sub start {
    my ($code) = @_;
    my $pid = fork // die "fork: $!";
    POSIX::_exit($code->() ? 0 : 1) if $pid == 0;
    return $pid;
}

sub ends_soon {
    my ($pid) = @_;
    for (1 .. 30) {
        return 1 if waitpid($pid, WNOHANG) == $pid;
        sleep 0.01;
    }
    return 0;
}

sub succeeds { waitpid $_[0], 0; return $? == 0 }

sub fill {
    my ($directory, @names) = @_;
    mkdir $there->path($directory);
    write_bytes($there->path($directory, $_), 'old') eq '1' or die "$_: $!" for @names;
}

# Leaves the delete of DIRECTORY/f pending, with the link cut. Returns a handle of the directory. A
# lease can lapse before the unlink, so this may take several attempts.
sub leave_pending {
    my ($directory, $options) = @_;
    return wait_until('an unlink to be deferred', sub {
        remount($options);
        fill($directory, 'f');
        sysopen my $handle, $mount->path($directory), O_RDONLY or return 0;
        stat $mount->path($directory, 'f') for 1 .. 20;
        cut(1);
        my $pid = start(sub { unlink $mount->path($directory, 'f') });
        return $? == 0 && $handle if ends_soon($pid);
        cut(0);
        succeeds($pid);
        return 0;
    }, 120);
}

# --- What waits
{
    my $handle = leave_pending('synced');
    ok(is_stored('synced/f'), 'unlink returns before its delete');
    my $sync = start(sub { $handle->sync });
    ok(!ends_soon($sync), 'fsync of the directory waits');
    cut(0);
    ok(succeeds($sync) && !is_stored('synced/f'), 'until the file is gone');
}
{
    leave_pending('again');
    my $create = start(sub { write_bytes($mount->path('again/f'), 'new', O_WRONLY | O_CREAT) eq '1' });
    ok(!ends_soon($create), 'creating the name waits');
    cut(0);
    ok(succeeds($create), 'and succeeds');
    is(sync($mount->path('again')), 'none', 'the delete has succeeded too');
    is(read_bytes($there->path('again/f')), 'new', 'and the new file stays');
}

{
    $cluster->cairn(qw(history keep reported/ --for 1h));
    remount('writeback,timeout=30s');
    fill('reported', 'f');
    stat $mount->path('reported/f') for 1 .. 20;
    $cluster->host_link(1, ms => 200);
    for ([ 'unlink f', '1 deleted' ], [ 'mkdir new && echo x > new/f', '2 created' ]) {
        my ($script, $total) = @$_;
        my (undef, undef, $report) = $cluster->cairn(qw(run -- sh -c),
            'cd "$0" && ' . $script, $mount->path('reported'));
        like($report, qr/: $total\n/, "cairn run waits before it reports `$script`");
    }
}

# --- A delete that fails
{
    leave_pending('raced');
    write_bytes($there->path('raced/f'), 'theirs') eq '1' or die "write: $!";
    fill('other', 'f');
    cut(0);
    is(error_of(sub { rmdir $mount->path('raced') }), 'EIO', 'rmdir reports a failed delete');
    like($mount->log_text, qr{a deferred unlink failed path=raced/f uid=\d+ error="another client},
        'the log names the file');
    is(read_bytes($mount->path('raced/f')), 'theirs', 'the other host\'s version stays');
    is(error_of(sub { unlink $mount->path('other/f') }), 'EIO', 'other removals fail too');
    is(sync($mount->path('raced')), 'EIO', 'fsync of the directory reports it');
    is(system('rm', '-r', map { $mount->path($_) } qw(raced other)), 0, 'then rm -r works');
    ok(!is_stored('raced') && !is_stored('other'), 'and the trees are gone');
    is($mount->unmount, 0, 'the mount exits with 0');
}
{
    leave_pending('moved');
    rename $there->path('moved/f'), $there->path('taken') or die "rename: $!";
    cut(0);
    is($mount->unmount, 1, 'after a failure that no program has received, it exits with 1');
    like($mount->log_text, qr{a deferred unlink failed path=moved/f}, 'a moved file counts as one');
}

# --- The end of the mount
leave_pending('last');
kill 'TERM', $mount->pid;
ok(!ends_soon($mount->keeper), 'the mount waits for its deletes before it exits');
cut(0);
ok($mount->reap eq '0' && !is_stored('last/f'), 'successfully');

leave_pending('abandoned', 'timeout=1s');
kill 'TERM', $mount->pid;
is($mount->reap, 1, 'in an outage it exits with 1');
like($mount->log_text, qr{a removed file may still exist path=abandoned/f}, 'and names the file');

# --- What is not deferred. Each of these has a directory of its own, which its unlink locks.
{
    remount();
    my @kinds = qw(open linked numbered);
    fill($_, 'f') for @kinds;
    link $there->path('linked/f'), $there->path('linked/g') or die "link: $!";
    sysopen my $locked, $there->path('numbered/f'), O_RDWR or die "open: $!";
    flock $locked, LOCK_EX and close $locked or die "flock: $!";
    sysopen my $open, $mount->path('open/f'), O_RDONLY or die "open: $!";
    stat $mount->path($_, 'f') for (@kinds) x 20;
    cut(1);
    my %pids = map { my $path = $mount->path($_, 'f'); $_ => start(sub { unlink $path }) } @kinds;
    ok(!ends_soon($pids{$_}), "the unlink of a file that is $_ waits") for @kinds;
    cut(0);
    ok(succeeds($pids{$_}), "and removes the $_ file") for @kinds;
}
{
    fill('held', qw(lock f));
    sysopen my $lock, $mount->path('held/lock'), O_RDWR or die "open: $!";
    flock $lock, LOCK_EX or die "flock: $!";
    stat $mount->path('held/f') for 1 .. 20;
    cut(1);
    my $pid = start(sub { unlink $mount->path('held/f') });
    ok(!ends_soon($pid), 'so does one under an exclusive lock');
    cut(0);
    succeeds($pid);
}
{
    my @names = 1 .. 270;
    fill('many', @names);
    remount();
    names($mount->path('many')) for 1, 2;
    pipe my $progress, my $report or die "pipe: $!";
    cut(1);
    my $pid = start(sub { unlink $mount->path('many', $_) and syswrite $report, '.' or return for @names; 1 });
    ends_soon($pid);
    syswrite $report, ' ';
    sysread $progress, my $dots, 1000;
    cmp_ok($dots =~ tr/.//, '<=', 256, 'at most 256 deletes are pending');
    cut(0);
    ok(succeeds($pid) && rmdir($mount->path('many')) && !is_stored('many'), 'all are carried out');
}

# --- A missing grant
fill('granted', 'f');
my $token = $cluster->folder . '/ann';
for ([qw(root --admin --keep-open --save), "$token.root"], [qw(ann --read granted/ --save), $token]) {
    ($cluster->cairn(qw(user add), @$_))[0] eq '0' or die "cannot add the user $_->[0]";
    $ENV{CAIRN_TOKEN_FILE} = "$token.root";
}
remount("timeout=30s,credentials=$token");
stat $mount->path('granted/f') for 1 .. 20;
is(error_of(sub { unlink $mount->path('granted/f') }), 'EACCES', 'a missing grant is refused at once');

is($_->unmount, 0, 'unmounted') for $mount, $there;
done_testing;
