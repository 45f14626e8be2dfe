#!/usr/bin/perl
# Shows that -o nowait mounts while the cluster is down, and that calls wait instead. Only root sees
# provisional attributes, which neither admit nor refuse another user. If the cluster then refuses
# the credentials, calls fail, but the mount stays.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX qw(WNOHANG);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);
use Cairn::Short qw(cairn transcript);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;
Cairn::Mount::hide_others();

my $cluster   = Cairn::Cluster->new(nodes => 1);
my $local     = tempdir(CLEANUP => 1);
my @as_nobody = qw(setpriv --reuid 65534 --regid 65534 --clear-groups);
$ENV{LC_ALL} = 'C';

sub mount {
    my ($prefix, $options) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . "/$prefix", options => join(',', 'nowait,allow_other', $options // ()));
    chmod 0755, $mount->{folder};
    return $mount;
}

# Starts a command, and returns its pid when it waits for a mount.
sub blocked {
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>', "$local/$$" and open STDERR, '>&', \*STDOUT and exec @_;
        POSIX::_exit(127);
    }
    wait_until("@_ to wait or end", sub {
        read_bytes("/proc/$pid/wchan") =~ /request_wait_answer|fuse/ || read_bytes("/proc/$pid/status") =~ /^State:\s*Z/m;
    });
    return $pid;
}

sub output {
    my ($pid) = @_;
    wait_until('a command to end', sub { waitpid($pid, WNOHANG) == $pid });
    return $? & 127 ? 'signal ' . ($? & 127) : read_bytes("$local/$pid");
}

my $all = mount('');
for ([ public => 0755 ], [ private => 0750 ]) {
    my ($name, $mode) = @$_;
    mkdir $all->path($name) and chmod $mode, $all->path($name) or die "$name: $!";
    is(write_bytes($all->path("$name/f"), $name), 1, "with a cluster, the mount writes $name/f");
}
$all->unmount;
cairn(qw(user add root --admin --keep-open --save), "$local/root");
cairn("--token-file=$local/root", qw(user add gone --read public/ --save), "$local/gone");
cairn("--token-file=$local/root", qw(user remove gone));
$cluster->stop(1);

# --- Without the cluster
my %mounts = (
    public  => mount('public',  'timeout=500ms'),
    private => mount('private'),
    missing => mount('missing', 'notify'),
    refused => mount('public',  "credentials=$local/gone"),
    soft    => mount('public',  'soft,timeout=500ms'),
    idle    => mount('public'),
    stopped => mount('public'),
);
my $public = $mounts{public};

my $before = blocked(@as_nobody, 'cat', $public->path('f'));
is(transcript([ qw(stat -c), '%F %a %u', $mounts{$_}->root ]), "directory 700 0\n", "$_: root gets provisional attributes")
    for qw(public private idle);
unlike(transcript([ @$_, $public->root ]), qr/^exit/m, "@$_ returns") for ['df'], [qw(ls -ld)];
like(transcript([ qw(python3 -c), 'import os, sys; print(os.listxattr(sys.argv[1]))', $public->root ]),
    qr/not supported/, 'listxattr, which newer versions of ls -l call, neither waits nor invents a list');
like(transcript([ qw(chmod g+w), $public->root ]), qr/temporarily unavailable/, 'no mode is computed from them');

my $after    = blocked(@as_nobody, 'cat', $public->path('f'));
my $stranger = blocked(@as_nobody, 'cat', $mounts{private}->path('f'));
my $writer   = blocked('sh', '-c', 'echo new >"$0"', $mounts{missing}->path('f'));
my $refused  = blocked('cat', $mounts{refused}->path('f'));
my $handler  = blocked($^X, '-e', '$SIG{USR1} = sub { }; print -s $ARGV[0] || $!', $public->path('f'));
my $killed   = blocked('ls', $public->root);
kill USR1 => $handler;
kill TERM => $killed;
is(output($killed), 'signal 15', 'a fatal signal ends a wait');

is(error_of(sub { stat $mounts{soft}->path('f') }), 'EIO', 'with soft, a call fails after the timeout');
is($mounts{soft}->unmount, 0, 'umount needs no cluster');

my $orphan = blocked('cat', $mounts{stopped}->path('f'));
kill TERM => $mounts{stopped}->pid;
is($mounts{stopped}->reap, 0, 'nor does SIGTERM');
like(output($orphan), qr/connection abort|not connected/, 'which fails the waiting calls');
wait_until('the log to name the outage', sub { $public->log_text =~ /mounted without the cluster, operations wait/ });

# --- The cluster comes
$cluster->start(1);
is(output($before),  'public', 'a user reads who asked before root');
is(output($after),   'public', 'and one who asked after root');
is(output($handler), 6,        'a handled signal has not ended a wait');
like(output($stranger), qr/Permission denied/, 'the true mode keeps a user out');
is(read_bytes($mounts{idle}->path('f')), 'public', 'a mount works on which nobody has waited');
is(transcript([ qw(stat -c %a), $mounts{idle}->root ]), "755\n", 'and root sees the true mode there');
like($public->log_text, qr/the cluster has accepted this mount/, 'the log says when the wait ended');
is(output($writer) . cairn(qw(get missing/f)), "new\n", 'a directory that the cluster lacks is an empty one');

like(output($refused), qr/Permission denied/, 'refused credentials end a wait');
is(write_bytes($mounts{refused}->path('g'), 'x'), 'error: Permission denied', 'the bare directory stays hidden');
like($mounts{refused}->log_text, qr/the cluster refuses this mount.*ERR_UNAUTHENTICATED/, 'the log has the reason');
is($mounts{$_}->unmount, 0, "$_ unmounts") for qw(public private missing refused idle);

like(transcript([ bin('cairn-fuse'), '-o', 'nowait,at=1m', $cluster->endpoints, $local ]),
    qr/nowait cannot be used with at=.*exit 2/s, 'the past needs the cluster');

done_testing;
