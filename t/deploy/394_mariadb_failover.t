#!/usr/bin/perl
# Runs MariaDB on two hosts, with the mount options and the ExecStart of docs/guides/volumes.md. The
# active host is cut off from the node, but not from its clients. Its server must be gone before the
# other starts, and no commit may be lost, also when the service moves back.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use POSIX qw(WNOHANG);
use Test::More;
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes);
use Cairn::Network;

plan skip_all => 'needs /dev/fuse and MariaDB' unless can_mount() && -x '/usr/sbin/mariadbd';
Cairn::Network->unshare_or_skip;
Cairn::Mount::hide_others();

my $page = read_bytes('docs/guides/volumes.md') =~ s/\\\n//gr;
my ($options) = read_bytes('mk/man/cairn-fuse.1') =~ / cairn (\S+),_netdev/ or die 'no options of `cairn mount --boot`';
my ($recipe)  = $page =~ m{^ExecStart=cairn (.*) /usr/local/bin/ticker$}m or die 'the page has no unit';

my $network = Cairn::Network->new(3);
my $cluster = Cairn::Cluster->new(nodes => 1, network => $network, timeout => '30s', args => [qw(--insecure --partitions 4)]);
my $local   = tempdir(CLEANUP => 1);
my %mounts  = map {
    $_ => Cairn::Mount->new(source => $cluster->endpoints . '/volumes', options => $options, launcher => [ $network->enter($_) ])
} 2, 3;
chmod 0755, map { $_->{folder} } values %mounts;
chmod 0777, $local;
system(qw(install -d -o daemon), $mounts{2}->path('db')) == 0 or die 'cannot create the directory';

# Before a server starts, it notes whether the other host's still accepts connections.
write_bytes("$local/service", <<"END");
(: </dev/tcp/10.77.\$((5 - \$1)).2/3306) 2>/dev/null && touch $local/both
exec /usr/sbin/mariadbd --no-defaults --datadir=\$2 --socket=$local/\$1.sock --pid-file=$local/\$1.pid \\
    --tmpdir=$local --bind-address=10.77.\$1.2 --skip-grant-tables --skip-name-resolve \\
    --innodb-log-file-size=4M --innodb-buffer-pool-size=16M
END

my (%pids, %exits);
END { local $?; kill 'KILL', values %pids }

# Like Restart=always. A host sees only its own mount.
sub keep_running {
    my ($host) = @_;
    return if $pids{$host} && waitpid($pids{$host}, WNOHANG) == 0;
    push @{ $exits{$host} }, $? >> 8 if $pids{$host};
    return if $pids{$host} = fork // die "fork: $!";
    open STDIN,  '<',  '/dev/null';
    open STDOUT, '>>', "$local/log";
    open STDERR, '>&', \*STDOUT;
    exec $network->enter($host), qw(unshare --mount sh -c), 'umount -lcin "$0" && exec "$@"', $mounts{ 5 - $host }->root,
        bin('cairn'), '--endpoints', $cluster->endpoints, split(' ', $recipe),
        'bash', "$local/service", $host, $mounts{$host}->path('db')
        or POSIX::_exit(127);
}

sub query {
    my ($host, $sql) = @_;
    my (undef, $out, $err) = run_command([ qw(mariadb --no-defaults -N --connect-timeout 10 -h), "10.77.$host.2", '-e', $sql ], timeout => 120);
    return $out . $err;
}

sub await_server {
    my ($host) = @_;
    my $serves = sub { keep_running($host); sleep 0.5; query($host, 'SELECT 1') eq "1\n" };
    eval { wait_until("MariaDB on host $host", $serves, 180) } or die $@, read_bytes("$local/log");
}

sub stop {
    my $pid = delete $pids{ $_[0] };
    kill 'TERM', $pid;
    waitpid $pid, 0;
    return $?;
}

# A server that creates its files can serve for a second before it first syncs ibdata1. So the test
# creates them in a run of their own, as mariadb-install-db does.
await_server(3);
is(stop(3), 0, 'the data directory is created');

my $select = 'SELECT price FROM shop.items';
await_server(3);
keep_running(2);
is(query(3, "CREATE DATABASE shop; CREATE TABLE shop.items ENGINE InnoDB SELECT 10 AS price; $select"), "10\n", 'one host serves');

# The hosts still reach each other, so that the successor can look for the former server.
$network->drop(@$_) for [ 3, 1 ], [ 1, 3 ];
is(query(3, 'SELECT 1'), "1\n", 'its clients still reach it when it is cut off');
await_server(2);
is(query(2, "UPDATE shop.items SET price = price + 10; $select"), "20\n", 'the other takes over, with the last commit');
like(query(3, $select), qr/\AERROR 20\d\d/, 'the former server gives no stale answer');

$network->heal;
wait_until('the former holder to exit', sub { keep_running(3); $exits{3} }, 120);
is($exits{3}[0], 125, 'its host reports the lost lock');
is(stop(2), 0, 'the successor shuts down cleanly');
await_server(3);
like(query(3, "$select; CHECK TABLE shop.items"), qr/\A20\n.*\tOK$/, 'the service moves back, with a sound table');
ok(!-e "$local/both", 'no server has started while the other was listening');
stop(3);
diag read_bytes("$local/log") unless Test::More->builder->is_passing;

done_testing;
