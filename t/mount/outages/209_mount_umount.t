#!/usr/bin/perl
# Shows that umount(8) and `cairn umount` wait for pending changes, and save those that cannot be
# stored. An unmount that fails or is interrupted gives up nothing.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(cairn must_run transcript try_cairn);
use Cairn::System qw(is_waiting job_result saved_files start_job);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;
Cairn::System::enter();

my $cluster = Cairn::Cluster->new(nodes => 1);
my @nobody  = qw(setpriv --reuid 65534 --regid 65534 --clear-groups);
my %mounts;

sub root       { return $mounts{ $_[0] }->root }
sub is_mounted { return Cairn::Mount::is_mounted(root(@_)) }
sub saved      { return saved_files($mounts{ $_[0] }) }

sub mount {
    my ($name, %settings) = @_;
    $mounts{$name} = Cairn::Mount->new(source => $cluster->endpoints . "/$name", options => 'allow_other,rescue_max=1M', %settings);
    chmod 0755, $mounts{$name}{folder};
    return;
}

# Begins an outage, in which each of these mounts has a closed file that contains the mount's name.
# Its writer was killed. A restart of the node ends the outage.
sub begin_outage {
    my @names  = @_;
    my $script = 'open F, ">", "$ARGV[0]/f" or die; mkdir "/run/open-$$"; select undef, undef, undef, 0.05 until -e "/run/go-$$";'
        . 'syswrite F, $ARGV[1] or die; kill KILL => $$';
    my @writers = map { start_job($^X, '-e', $script, root($_), $_) } @names;
    wait_until('an open file', sub { -e "/run/open-$_" }) for @writers;
    $cluster->kill9(1);
    mkdir "/run/go-$_" for @writers;
    job_result($_) eq 'signal 9' or die 'a writer has failed' for @writers;
    return;
}

subtest 'with a cluster' => sub {
    mount('deferred', options => 'writeback');
    mkdir root('deferred') . '/new';
    write_bytes(root('deferred') . "/new/$_", 'text', O_WRONLY | O_CREAT | O_EXCL) for 1 .. 200;
    is(transcript([ 'umount', root('deferred') ]), '', 'umount succeeds');
    $mounts{deferred}->signal('KILL');
    is(cairn(qw(get deferred/new/200)), 'text', 'and the last deferred file is stored by then');

    mount('busy');
    start_job('sh', '-c', 'exec >$0/f; echo half; mkdir /run/half; exec sleep 999', root('busy'));
    wait_until('a writer', sub { -e '/run/half' });
    like(transcript([ 'umount', root('busy') ]), qr/^umount: .*target is busy.\nexit 32$/, 'a busy mount stays');
    is_deeply(saved('busy'), [], 'and its open file is not saved');

    mount('refused');
    open my $file, '>>', root('refused') . '/f' or die "open: $!";
    syswrite $file, 'a' and $file->sync or die "write: $!";
    cairn(qw(quota set refused/ --bytes 1));
    wait_until('the quota to refuse a commit', sub { syswrite($file, 'a') && !$file->sync });
    close $file;
    like(transcript([ 'umount', root('refused') ]), qr/1 change was not stored.*exit 1$/s, 'a file that a quota refuses is reported');
    $mounts{refused}->reap;
    is(scalar @{ saved('refused') }, 1, 'and is saved only once');

    mount('dead');
    $mounts{dead}->signal('KILL');
    $mounts{dead}->reap;
    is(transcript([ 'umount', root('dead') ]), '', 'a dead mount is unmounted');

    must_run([qw(mknod -m 666 /run/fuse c 10 229)]);
    must_run([qw(mount --bind /run/fuse /dev/fuse)]);
    must_run([ 'install', bin('cairn-fuse'), '/run' ]);
    must_run([ qw(install -d -o 65534), '/run/a user' ]);
    for my $user (\@nobody, []) {
        must_run([ @nobody, '/run/cairn-fuse', $cluster->endpoints, '/run/a user' ]);
        is(transcript([ @$user, 'umount', '/run/a user' ]), '', "a user's mount is unmounted by " . (@$user ? 'that user' : 'root'));
    }
    like(transcript([ bin('cairn'), qw(umount /run/absent) ]), qr/^fusermount3: .*exit 1$/s, 'a wrong path is an error');
    like(transcript([ 'umount.fuse.cairn' ]), qr/^usage: .*exit 1$/s, 'and so is none');
};

my @names = qw(plain systemd recursive namespace command lazy forced bound busy twice full signal stranger late);
mount($_) for @names, qw(idle stopped);
mkdir '/run/bind';
must_run([ qw(mount --bind), root('bound'), '/run/bind' ]);
my %users = map { $_ => start_job('sh', '-c', 'cd $0 && : >/run/in-$1 && exec sleep 999', root($_), $_) } qw(busy twice);
wait_until('a working directory', sub { -e "/run/in-$_" }) for keys %users;
mkdir $mounts{full}->rescue_directory, 0700;
write_bytes($mounts{full}->rescue_directory . '/20260101T000000Z-00000000-filler', 'x' x (1 << 20));
begin_outage(@names);
kill 'STOP', $mounts{stopped}->pid;

my %options = (systemd => ['-c'], stopped => ['-c'], recursive => ['-R'], lazy => ['-l'], forced => ['-f']);
my %jobs = map { $_ => start_job('umount', root($_), @{ $options{$_} // [] }) } keys %options, qw(plain idle busy twice full signal);
$jobs{namespace} = start_job(qw(umount -N), $$, root('namespace'));
$jobs{command}   = start_job('env', '-C', $mounts{command}{folder}, bin('cairn'), qw(umount mnt/));
$jobs{stranger}  = start_job(@nobody, 'umount.fuse.cairn', root('stranger'));
sleep 2;
kill 'TERM', -$jobs{signal};

for my $name (qw(systemd plain recursive namespace command)) {
    like(job_result($jobs{$name}), qr/1 change was not stored.*\Q$mounts{$name}{folder}\E\/rescue.*exit 1$/s, "$name: the failure is reported");
    is_deeply([ is_mounted($name), saved($name) ], [ 0, [$name] ], "$name: the mount is gone, and the file is saved");
}
for my $name (qw(lazy forced)) {
    is(job_result($jobs{$name}), '', "$name: umount does not wait");
    is_deeply([ $mounts{$name}->reap, saved($name) ], [ 1, [$name] ], "$name: the daemon saves the file afterwards");
}
is(job_result($jobs{idle}), '', 'a mount without pending changes needs no cluster');
like(job_result($jobs{stopped}), qr/does not answer.*exit 1$/s, 'a stopped daemon is reported');
ok(!is_mounted('stopped'), 'and unmounted');
is(transcript([qw(umount /run/bind)]), '', 'a bind mount goes without a failure, because the mount remains');
like(job_result($jobs{$_}), qr/target is busy.*exit 32$/s, 'a busy mount stays') for qw(busy twice);
like(job_result($jobs{full}), qr/not unmounted.*exit 32$/s, 'so does one that cannot save its file');
like(job_result($jobs{signal}), qr/signal 15$/, 'a signal ends the wait');
like(job_result($jobs{stranger}), qr/exit \d+$/, 'another user cannot unmount');
is_deeply([ is_mounted($_), saved($_) ], [ 1, [] ], "$_: the mount stays, and has saved nothing") for qw(bound signal stranger);

unlink glob $mounts{twice}->rescue_directory . '/*';
kill 'KILL', values %users;
job_result($_) for values %users;
is(transcript([ qw(umount -l), root('twice') ]), '', 'a mount ends after its copy was deleted');
is_deeply([ $mounts{twice}->reap, saved('twice') ], [ 1, ['twice'] ], 'and saves the file again');

my $late = start_job('umount', root('late'), '-c');
sleep 1;
ok(is_waiting($late), 'umount waits');
$cluster->start(1);
unlike(job_result($late), qr/exit/, 'and succeeds if the cluster returns in time');
is(cairn(qw(get late/f)), 'late', 'with the file stored');
for my $name (qw(bound busy full signal stranger)) {
    ok(wait_until('the file', sub { (try_cairn('get', "$name/f"))[1] eq $name }), "$name: nothing was given up");
    unlike(transcript([ 'umount', root($name) ]), qr/exit/, "$name: umount succeeds now");
    is($mounts{$name}->reap, 0, "$name: and so does the daemon");
}
done_testing;
