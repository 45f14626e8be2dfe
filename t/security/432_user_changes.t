#!/usr/bin/perl
# Shows that `cairn user` loses no token that it should save, and that it does not report a change
# as refused if the cluster may have applied it.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl               qw(O_RDWR O_NONBLOCK);
use POSIX               qw(mkfifo);
use Cairn::Cluster      qw(run_command bin);
use Cairn::HistoryAdmin qw(fails must);

my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, timeout => '30s', args => [qw(--partitions 4)]);
my $dir     = $cluster->folder;
must($cluster, qw(user add root --admin --keep-open --save), "$dir/root");
$ENV{CAIRN_TOKEN_FILE} = "$dir/root";

mkfifo("$dir/fifo", 0600) && chmod 0644, "$dir/fifo" or die "fifo: $!";
sysopen my $fifo, "$dir/fifo", O_RDWR | O_NONBLOCK or die "fifo: $!";
must($cluster, qw(user add ann));
is(fails($cluster, qw(user token ann --save), "$dir/fifo"), '', 'a token is saved to a pipe');
is((stat $fifo)[2] & 0777, 0644, 'which keeps its mode');
{
    local $ENV{CAIRN_TOKEN} = (<$fifo> // '') =~ s/\n//r;
    is(must($cluster, qw(user show)), "ann\n", 'the token works');
}

like(($cluster->cairn(qw(user add bob --no-token --save), "$dir/bob"))[2], qr/writes no file/,
    "a --save without a token is reported");

# The error goes through a pipe, to which the limit does not apply.
my @limited = ('sh', '-c', 'prlimit --fsize=10 "$@" 2>&1 | cat', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints);
like((run_command([ @limited, qw(user token root --save), "$dir/root" ]))[1],
    qr/cannot save the token.*File too large/, 'a limit on the size of files is reported');
is(fails($cluster, qw(user list)), '', 'and the old token still works');

{
    my ($status, $out, $err) = $cluster->cairn(qw(user token ann --save /dev/full));
    like("$status $err", qr/^1 .*No space.*standard output/, 'a write that fails after the change is reported');
    local $ENV{CAIRN_TOKEN} = $out =~ s/\n//r;
    is(($cluster->cairn(qw(user show)))[1], "ann\n", 'and the new token is printed');
}
is(($cluster->cairn(qw(user token root --no-token --save), "$dir/root"))[0], 2, '--no-token and --save are refused together');

$cluster->disk_delay(1, 3);
my ($exit) = $cluster->cairn(qw(--timeout 1s user grant ann --read late/));
$cluster->disk_delay(1, 0);
must($cluster, qw(user grant ann --read later/));
like($exit, must($cluster, qw(user show ann)) =~ m{late/} ? qr/^[06]$/ : qr/^[56]$/, 'a slow change has a true exit code');

SKIP: {
    mkdir "$dir/full" or die "mkdir: $!";
    system(qw(mount -t tmpfs -o size=4k cairn-test), "$dir/full") == 0 or skip 'no tmpfs can be mounted here', 2;
    run_command([ 'cp', bin('cairn'), "$dir/full/ballast" ]);
    like(fails($cluster, qw(user token root --save), "$dir/full/root"), qr/No space/, 'a full disk is reported');
    is(fails($cluster, qw(user list)), '', 'before the old token is replaced');
    system 'umount', '-l', "$dir/full";
}
done_testing;
