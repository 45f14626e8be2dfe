#!/usr/bin/perl
# Shows that a crash stops a mount only if something is lost, and that lost writes stop it at most
# once. Several users have idle programs when the worker dies, and these wake up one by one. After
# each, a new login tries a change.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin);
use Cairn::Crashes;

my $cluster = start_cluster();
my $cairn   = bin('cairn') . ' --endpoints ' . $cluster->endpoints;
my ($mount, $count, @shells);

# Starts a program that runs the first statements, and the second ones when it is woken.
sub idle_python { return qq{coproc python3 -ISc '$_[0]; print(flush=True); input(); $_[1]' 2>/dev/null; pid=\$!; read <&\$COPROC} }
my $wake = 'echo >&${COPROC[1]}; wait $pid';

# What each one does before the crash, and after it.
my %survivors = (
    pager   => [ idle_python('f = open("report", "rb"); f.read(100)', 'assert len(f.read()) > 10**6'), $wake ],
    loop    => [ 'exec 3<>input',   'read -u 3 line' ],
    cat     => [ 'exec 3<>input',   'setsid -w cat <&3 | grep -q old' ],
    starter => [ 'exec 3>>fresh',   'exec 3>&-; test -e fresh' ],
    logger  => [ 'exec 3>>log',     'echo late >&3' ],
    lister  => [ idle_python('import os; d = os.open(".", os.O_RDONLY)', 'os.listdir(d)'), $wake ],
);
my %holders = (
    holder => [ 'exec 9<lock; flock 9',  'touch state; exec 9<&-' ],
    cron   => [ 'exec 9>blank; flock 9', 'touch state; exec 9>&-' ],
);

# Their files are removed, so they lose their next write.
my %writers = map { $_ => [ "exec 3>>$_\$\$; sync $_\$\$; rm $_\$\$", 'echo late >&3' ] } qw(spooler sorter);
my %programs = (%survivors, %holders, %writers);

sub stops { return scalar(() = $mount->log_text =~ /(?:\A|losses are accepted).*?a crash has stopped the mount/gs) }
sub others_write { return $mount->login('echo line >>new') eq '' }

# Logs in as another user, and starts the program. Returns code that wakes it, and goes on with its script.
sub start {
    my ($name) = @_;
    my $shell = new_shell($mount->root);
    my $uid   = 60000 + push @shells, $shell;
    $shell->("exec setpriv --reuid $uid --regid $uid --clear-groups env PATH=/usr/bin:/bin bash");
    is($shell->($programs{$name}[0]), '', "the $name is idle");
    return sub {
        my $said = $shell->("$programs{$name}[1]; echo \$?");
        is($said, '0', "the $name notices nothing") if $survivors{$name};
        is($said, "EIO\n1", "the $name fails") if $writers{$name};
        is($shell->('rm -f input'), 'EIO', "the script of the $name cannot go on") if $holders{$name};
    };
}

sub stops_nobody {
    my (%idle) = @_;
    for my $name (sort keys %idle) {
        $idle{$name}->();
        ok(others_write(), 'others can');
    }
}

sub with_mount {
    my ($name, $code) = @_;
    $mount = Cairn::Crashes->new(source => $cluster->endpoints . '/' . ++$count, options => 'allow_other');
    chmod 0755, $mount->{folder};
    $mount->login('umask 0; chmod 777 .; seq 300000 >report; echo old | tee input lock log >mapped; : >blank');
    subtest $name => $code or diag $mount->log_text;
    $_->() for splice @shells;
    $mount->unmount;
}

with_mount 'a crash that loses no bytes', sub {
    my %idle = map { $_ => start($_) } keys %survivors, keys %holders;
    $mount->crash;
    stops_nobody(%idle);
    is(stops(), 0, 'the mount needs no operator');
};

with_mount 'a crash that takes a mapped page', sub {
    local $programs{mapper} = [ idle_python('import fcntl, mmap; f = open("mapped", "r+b"); fcntl.lockf(f, fcntl.LOCK_SH, 1); m = mmap.mmap(f.fileno(), 0); m[0] = 65', 'm.flush()'), $wake ];
    my %idle = map { $_ => start($_) } sort keys %programs;
    $mount->crash;
    ok(!others_write(), 'the mount is stopped before any program wakes up');
    is($mount->accept_losses, '', 'the losses are accepted');
    stops_nobody(%idle);
    is(stops(), 1, 'one acceptance was enough');
    like($mount->log_text, qr/losses are accepted.*changes lost path=spooler\d+ /s, 'the log still names a file that loses a write');
};

with_mount 'the first loss comes late', sub {
    my %idle = map { $_ => start($_) } keys %writers;
    $mount->crash;
    ok(others_write(), 'an idle writer stops nobody');
    is($mount->login('setpriv --reuid 65534 /proc/self/fd/5 mount --accept-losses . 5<' . bin('cairn')), '', 'an ordinary user accepts nothing');
    delete($idle{spooler})->();
    is($mount->login('rm input'), 'EIO', 'a lost write stops the next step of an ssh script');
    $mount->accept_losses;
    stops_nobody(%idle);
    is(stops(), 1, 'the mount has stopped once');
};

with_mount 'an acceptance while the mount is not stopped', sub {
    my %idle = map { $_ => start($_) } keys %writers;
    $mount->crash;
    is($mount->accept_losses, '', 'it succeeds');
    stops_nobody(%idle);
    is(stops(), 0, 'it covers later losses');
};

with_mount 'a second crash after the acceptance', sub {
    my $older = start('spooler');
    $mount->accept_losses;
    $mount->crash;
    my $newer = start('spooler');
    $mount->accept_losses;
    $mount->crash;
    stops_nobody(spooler => $older);
    $newer->();
    ok(!others_write(), 'only a loss in the second crash stops the mount');
};

with_mount 'a second crash before the acceptance', sub {
    my %idle = (older => start('spooler'));
    my $first = start('spooler');
    $mount->accept_losses;    # it covers no later crash
    $mount->crash;
    $idle{newer} = start('sorter');
    $first->();
    $mount->crash;
    ok(!others_write(), 'the mount stays stopped');
    $mount->accept_losses;
    stops_nobody(%idle);
    is(stops(), 1, 'one acceptance covers both');
};

# As in docs/guides/volumes.md. A new login stands for each start by systemd.
with_mount 'a service that accepts at each start', sub {
    my $root  = $mount->root;
    my $start = sub { "$cairn mount --accept-losses $root && $cairn lock --fence-mounts --ttl 15s service$_[0] -- sh -c '$_[1]'" };
    for my $crash (1, 2) {
        my %idle = map { $_ => start($_) } qw(pager logger);
        push @shells, my $service = new_shell('/');
        $service->('coproc { ' . $start->($crash, "exec 3>>$root/own; echo; while :; do echo line >&3; sleep 0.1; done") . '; } 2>/dev/null; pid=$!; read <&$COPROC');
        $mount->crash;
        is($service->('wait $pid; echo $?'), 125, "crash $crash ends it");
        is($mount->login($start->("$crash-again", 'echo back >>own; tail -n 1 own')), 'back', 'it starts again');
        stops_nobody(%idle);
    }
    cmp_ok(stops(), '<=', 2, 'no crash has stopped the mount twice');
};

done_testing;
