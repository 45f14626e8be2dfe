#!/usr/bin/perl
# Shows that a node which starts without its chunk files notices that at once, and not only when its
# daily scrub gets there. An operator who waits for `cairn health` between the nodes then loses
# nothing. `cairnd recover` keeps the partitions of such a node. `cairn health` also names a node
# that cannot open a file.
#
# Tier: short
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use File::Path qw(remove_tree);
use IO::Socket::UNIX;
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(counters_of);

my $CHUNKS  = 12;
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --flush-idle-ms 100)]);
my $value   = join '', map { chr($_) x (1 << 20) } 1 .. $CHUNKS;

sub wait_for_files {
    my ($n) = @_;
    my $data = $cluster->folder($n);
    return wait_until("n$n to have its chunks only in the store", sub {
        return counters_of($cluster, $n)->{store_chunk_file_bytes} >= length $value
            && (() = glob "$data/store/chunks/*/*") >= $CHUNKS && !(() = glob "$data/log/*.chunk");
    }, 60);
}

must($cluster, qw(put large -), { input => $value });
must($cluster, 'mput', { input => join '', map {"k/$_\tv\n"} 1 .. 100 });
wait_for_files($_) for $cluster->nodes;

for my $n ($cluster->nodes) {
    $cluster->stop($n);
    remove_tree($cluster->folder($n) . '/store/chunks');
    $cluster->start($n);
    $cluster->wait_back;
    $cluster->wait_healthy(120);
    cmp_ok(scalar(() = glob $cluster->folder($n) . '/store/chunks/*/*'), '>=', $CHUNKS,
        "the cluster is healthy only when n$n has its files again");
}
is(md5_hex(must($cluster, qw(get large))), md5_hex($value), 'the value has survived');

# Root can open a file of any owner, but nobody can open a socket.
my $name  = (map { m{/chunks/../\d+\.\d+\.\d+(-\w+)-} } glob $cluster->folder(1) . '/store/chunks/*/*')[0];
my @files = glob $cluster->folder . "/n*/store/chunks/*/*$name-*";
for my $path (@files) {
    rename $path, "$path.aside" or die "$path: $!";
    IO::Socket::UNIX->new(Local => $cluster->folder . '/socket') or die "socket: $!";
    rename $cluster->folder . '/socket', $path or die "$path: $!";
}
like(($cluster->cairn(qw(get large)))[2], qr/ERR_IO/, 'a get fails if it cannot open a file');
like(($cluster->cairn('health'))[1], qr/^degraded.*\bn\d\b.*cannot open a chunk file/s, 'health says so');
like(join('', map { $cluster->log_text($_) } $cluster->nodes), qr/event=chunk_file_unreadable .*$name/,
    'and the log names the file');
rename "$_.aside", $_ or die "$_: $!" for @files;
$cluster->wait_healthy(120);
is(md5_hex(must($cluster, qw(get large))), md5_hex($value), 'the trouble ends with its cause');

$cluster->kill9($_) for $cluster->nodes;
remove_tree($cluster->folder(1) . '/store/chunks');
my ($exit, $out, $log) =
  run_command([ bin('cairnd'), 'recover', '--accept-loss', $cluster->folder(1) ]);
unlike("$exit $out", qr/^[^0]|LOST/, 'a recovery without the files gives up no partition');
like($log, qr{/store/chunks/\S+: No such file}, 'but names missing files');
$cluster->start(1);
$cluster->wait_ready;
is(scalar(() = must($cluster, qw(ls k/)) =~ /^k/mg), 100, 'and keeps the small values');
my (undef, undef, $err) = $cluster->cairn(qw(--timeout 30s backup), $cluster->folder . '/backup');
like($err, qr/the value of large, which is damaged/, 'a backup names the value that stops it');

done_testing;
