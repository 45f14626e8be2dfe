#!/usr/bin/perl
# Shows that a client on a slow network moves values that take several times its timeout, and that
# a mount keeps its lock and saves small files meanwhile. At a user's share of connections, the
# connection for bulk data is done without, and makes room for another client.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock);
use File::Temp qw(tempdir);
use POSIX qw(:sys_wait_h _exit);
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $directory = tempdir(CLEANUP => 1);
my $value = '0123456789abcdef' x (7 << 16);    # 7 MiB, which is stored inline
write_bytes("$directory/value", $value);

subtest 'a slow network' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 1, delay => 0, timeout => '30s');
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(1),
        options => 'soft');    # a transfer that makes progress must not time out
    $cluster->cairn(qw(put photo --file), "$directory/value");
    open my $lock, '>', $mount->path('lock') or die "lock: $!";
    flock $lock, LOCK_EX or die "flock: $!";
    $cluster->host_link($_, ms => 20, bytes_per_second => 800_000) for 1 .. 3;

    my @cairn = (bin('cairn'), '--endpoints', $cluster->endpoints);
    my %jobs = (
        'cairn put' => sub {
            (run_command([ @{ $cluster->host_launcher(2) }, @cairn, qw(put sent --file), "$directory/value" ]))[0] eq '0';
        },
        'cairn get' => sub { (run_command([ @{ $cluster->host_launcher(3) }, @cairn, qw(get photo) ]))[1] eq $value },
        'a read in the mount' => sub { read_bytes($mount->path('photo')) eq $value },
        'a save in the mount' => sub { write_bytes($mount->path('copy'), $value); 1 },
    );
    my (%running, $failed_saves);
    for my $name (keys %jobs) {
        my $pid = fork // die "fork: $!";
        _exit(eval { $jobs{$name}->() } ? 0 : 1) if $pid == 0;
        $running{$pid} = $name;
    }
    wait_until('the transfers', sub {
        $failed_saves++ unless eval { write_bytes($mount->path('note'), 'x'); 1 };
        sleep 0.2;
        for my $pid (keys %running) {
            is($?, 0, delete $running{$pid}) if waitpid($pid, WNOHANG) > 0;
        }
        return !%running;
    }, 120);
    ok(!$failed_saves, 'small files are saved meanwhile');
    ok(syswrite($lock, 'x') && close($lock), 'the lock is still held');
    ok(($cluster->cairn('get', $_))[1] eq $value, "'$_' is stored") for qw(sent copy);
};

subtest 'a share of two connections' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--shares connections=2)]);
    $cluster->cairn(qw(user add root --admin --keep-open --save), "$directory/root");
    local $ENV{CAIRN_TOKEN_FILE} = "$directory/root";
    $cluster->cairn(qw(user add ann --read a/ --write a/ --save), "$directory/ann");
    my %ann = (source => $cluster->endpoints . '/a', options => "timeout=30s,credentials=$directory/ann");
    my $clients = sub { ($cluster->cairn(qw(clients --of ann)))[1] };

    my $first = Cairn::Mount->new(%ann);
    write_bytes($first->path('one'), $value);
    like($clients->(), qr/cairn-fuse \(bulk\)/, 'a mount has a connection for bulk data');
    # The timeout ends before that connection would be closed for being idle.
    is(($cluster->cairn('--token-file', "$directory/ann", qw(--timeout 8s ls a/)))[0], 0, 'it makes room for a command');
    my $second = Cairn::Mount->new(%ann);
    ok(read_bytes($second->path('one')) eq $value, 'a second mount is admitted, and reads a large file');
    write_bytes($first->path('two'), $value);
    is(-s $second->path('two'), length $value, 'the first one still writes large files');
    unlike($clients->(), qr/\(bulk\)/, 'both do so over one connection');
};
done_testing;
