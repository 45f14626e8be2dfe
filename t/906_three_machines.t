#!/usr/bin/perl
# Follows docs/start/three-machines.md: runs every command block of that page, as an ordinary user,
# on the machines that the page names, and compares the output with what the page shows.
#
# A machine is a set of namespaces (network, mount, process, host name) on a bridge. Its /etc, /usr
# and /var are overlays in memory, so the real apt, dpkg and maintainer scripts run and the host does
# not change. A machine ends when this test does, however the test ends (t/lib/machine/init).
#
# What is not real: there is no systemd and no sshd, so t/lib/machine has stand-ins for systemctl,
# sudo and scp. A fourth, for make, delivers packages of the development build. The packages'
# dependencies are the host's, and PostgreSQL runs on db2 from the start.
#
# The page's conventions: the text before an `sh` block names its machines in bold, and says "exits
# with status N" if the block fails. A `text` block shows the output of the `sh` block before it.
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX ();
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Network;
use Cairn::Packages;
use Cairn::Pages qw(read_page code_blocks inline_commands shows);

my $PAGE  = 'docs/start/three-machines.md';
my @NAMES = qw(db1 db2 db3);
my @CLEAN = qw(env -i PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8);

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
Cairn::Network->unshare_or_skip;

# --- The page, as steps

my @steps;
for my $block (code_blocks($PAGE)) {
    if ($block->{language} eq 'text' && @steps && !defined $steps[-1]{output}) {
        $steps[-1]{output} = $block->{text};
        next;
    }
    my $where = ($block->{before} =~ /\*\*on\s+(db\d|all\s+three\s+machines)\b/gi)[-1];
    die "$PAGE: no machine would run this block:\n$block->{text}" if $block->{language} ne 'sh' || !$where;
    push @steps, {
        commands => $block->{text},
        machines => [$where =~ /^db/ ? $where : @NAMES],
        status   => $block->{before} =~ /exits\s+with\s+status\s+(\d)/ ? $1 : 0,
        boot     => $block->{before} =~ /Switch\s+(db\d)\s+on\b/       ? $1 : undef,
    };
}
my $all_commands = join '', map { $_->{commands} } @steps;
like($all_commands, qr/^\Q$_\E$/m, "`$_`, named in the text, is also in a block") for inline_commands($PAGE);

# --- The machines

my $packages = Cairn::Packages::directory();
my $work     = tempdir('/tmp/cairn-three-XXXXXX', CLEANUP => 1);
my %machines;    # name => { pid of its `unshare`, init: pid of its process 1, the pipes to that }
my $owner = $$;

sub shut_down {
    close $_->{input} for values %machines;
    waitpid $_->{pid}, 0 for values %machines;
    %machines = ();
}

END {
    local $?;
    shut_down() if $owner && $$ == $owner;
}
$SIG{$_} = sub { die "ended by SIG$_[0]\n" } for qw(INT TERM HUP);

sub create {
    my ($name) = @_;
    pipe my $their_input, my $input        or die "pipe: $!";
    pipe my $output,      my $their_output or die "pipe: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDIN,  '<&', $their_input      or POSIX::_exit(126);
        open STDOUT, '>&', $their_output     or POSIX::_exit(126);
        open STDERR, '>',  "$work/$name.log" or POSIX::_exit(126);
        exec @CLEAN, qw(unshare --net --mount --uts --ipc --pid --fork --kill-child t/lib/machine/init),
            $name, $work, $packages or POSIX::_exit(127);
    }
    $machines{$name} = { pid => $pid, input => $input, output => $output };
}

sub enter { return ('nsenter', '--all', '--target', $machines{ $_[0] }{init}, @CLEAN) }

sub as_root {
    my ($name, $script) = @_;
    my ($exit, $out, $err) = run_command([enter($name), 'sh', '-ec', $script]);
    die "$name: $script: $exit\n$out$err" if $exit ne '0';
    return $out;
}

# Runs a block in a login shell on all its machines at once. Returns { name => [status, output] }.
sub as_reader {
    my ($commands, @names) = @_;
    my %pids;
    for my $name (@names) {
        next if $pids{$name} = fork // die "fork: $!";
        open STDIN,  '<',  '/dev/null'       or POSIX::_exit(126);
        open STDOUT, '>',  "$work/$name.out" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT          or POSIX::_exit(126);
        exec qw(timeout --signal KILL 120), enter($name),
            qw(setpriv --reuid reader --regid reader --init-groups env --chdir /home/reader),
            qw(HOME=/home/reader bash --login -e -o pipefail -c), $commands or POSIX::_exit(127);
    }
    return { map { waitpid $pids{$_}, 0; $_ => [$? & 127 ? 'killed' : $? >> 8, read_page("$work/$_.out")] } @names };
}

my %address = map { $_ => '10.77.0.' . substr $_, -1 } @NAMES;
mkdir "$work/$_" or die "$work/$_: $!" for 'root', 'homes', map { "homes/$_" } @NAMES;
open my $hosts, '>', "$work/homes/hosts" or die;
print $hosts "$address{$_} $_\n" for @NAMES;
close $hosts;

create($_) for @NAMES;
Cairn::Network::ip(qw(link add switch up type bridge));
for my $name (@NAMES) {
    my $machine = $machines{$name};
    (readline $machine->{output} // '') eq "ready\n" or die "$name does not start:\n", read_page("$work/$name.log");
    ($machine->{init}) = `pgrep -P $machine->{pid}` =~ /(\d+)/ or die "$name has no process 1";
    Cairn::Network::ip(qw(link add), $name, qw(up master switch type veth peer name eth0 netns), $machine->{init});
    as_root($name, "ip link set lo up; ip address add $address{$name}/24 dev eth0; ip link set eth0 up");
}

# --- The steps

sub is_as_shown {
    my ($step, $result) = @_;
    return $result->[0] eq $step->{status} && shows($result->[1], $step->{output} // '');
}

for my $step (@steps) {
    my @names = @{ $step->{machines} };
    as_root($step->{boot}, 'systemctl default') if $step->{boot};

    # The page tells the reader to repeat `cairn health`. Everything else must work the first time.
    my $results;
    my $attempt = sub {
        $results = as_reader($step->{commands}, @names);
        return !grep { !is_as_shown($step, $_) } values %$results;
    };
    my $passed = $step->{commands} eq "cairn health\n" ? eval { wait_until('health', $attempt, 60) } : $attempt->();
    note $results->{ $names[0] }[1] if $step->{output};
    next if ok($passed, "on @names: " . ($step->{commands} =~ s/\n.*//sr));

    diag "$step->{commands}expected status $step->{status} and:\n", $step->{output} // '';
    diag "$_ has status $results->{$_}[0] and:\n$results->{$_}[1]" for @names;
    diag "log of $_:\n", as_root($_, 'tail -n 10 /run/*.service.log || true') for @NAMES;
    die "the later steps depend on this one\n";
}

# --- What the page claims but does not show

for my $name (@NAMES) {
    is(as_root($name, 'ps -o user= -C cairnd'), "cairn\n", "$name runs one node, as the user cairn");
    is(as_root($name, 'find /etc/cairn /home/reader -name "*.key" -perm /077'), '', 'only its owner can read a key');
}
like(as_root('db1', 'findmnt -no FSTYPE /mnt/app'), qr/cairn/, '/mnt/app is a Cairn mount');
my ($status, $output) = @{ as_reader('cairn --endpoints db1:7400 --timeout 1s get app/motd', 'db3')->{db3} };
isnt($status, 0, 'a client without a certificate cannot read') or diag $output;
($status, $output) = @{ as_reader(<<'SH', 'db1')->{db1} };
cairn cert client stranger --dir pki
cairn --tls-cert pki/stranger.crt --tls-key pki/stranger.key get app/motd
SH
like($output, qr/ERR_UNAUTHENTICATED/, 'nor can one whose certificate names no user');

my @inits = map { $_->{init} } values %machines;
shut_down();
is(scalar(grep { kill 0, $_ } @inits), 0, 'the machines are gone');

done_testing;
