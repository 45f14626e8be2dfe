#!/usr/bin/perl
# Shows that `cairnd recover` succeeds only if the nodes can then serve their data. It refuses a
# damaged log that no remaining replica can repair, whether a chunk file or a segment is damaged. It
# accepts the same log if another data directory has the entries.
#
# Tier: gate
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::HistoryAdmin qw(must);
use Cairn::Short qw(slurp);

my $VALUE  = join '', map { chr($_) x (1 << 20) } 1 .. 9;
my $MARKER = 'a payload in a segment';
my $ENTRY  = qr/log entry \d+ of partition \d+ is damaged/;
my $cluster = Cairn::Cluster->new(nodes => 5,
    args => [qw(--partitions 2 --replicas 5 --flush-bytes 512MiB --flush-idle-ms 3600000)]);

sub overwrite {
    my ($path, $offset, $bytes) = @_;
    open my $file, '+<:raw', $path or die "$path: $!";
    seek $file, $offset, 0;
    print $file $bytes;
    close $file or die "$path: $!";
}

sub first_chunk_file {
    my ($n) = @_;
    return (glob $cluster->folder($n) . '/log/*.chunk')[0] // die "n$n has no chunk file";
}

# Returns the segment that holds the marker, and the marker's offset.
sub find_marker {
    my ($n) = @_;
    for my $path (glob $cluster->folder($n) . '/log/*.log') {
        my $offset = index slurp($path), $MARKER;
        return ($path, $offset) if $offset >= 0;
    }
    die "n$n has no segment with the marker";
}

sub recover {
    return run_command([ bin('cairnd'), 'recover', '--accept-loss', map { $cluster->folder($_) } @_ ]);
}

sub is_refused {
    my ($what, $damage, @nodes) = @_;
    my $identities = sub { md5_hex(map { slurp($cluster->folder($_) . '/identity') } @nodes) };
    my $before     = $identities->();
    my ($exit, $out, $err) = recover(@nodes);
    is("$exit $out", '1 ', "$what: refused");
    like($err, qr/$damage.*restore a backup \(ERR_CORRUPT\)$/s, 'with cause and advice');
    is($identities->(), $before, 'and the nodes stay in their cluster');
}

sub is_recovered {
    my ($what, @nodes) = @_;
    my ($exit, $out, $err) = recover(@nodes);
    unlike("$exit $out", qr/^[^0]|LOST/, "$what: recovered") or diag $err;
    $cluster->start($_) for @nodes;
    is(md5_hex(must($cluster, qw(--timeout 60s get large))), md5_hex($VALUE), 'with the large value');
    is(must($cluster, qw(--timeout 60s get small)), $MARKER, 'and the small one');
    $cluster->kill9($_) for @nodes;
}

# Each node has all writes in its log, and none of them in its store.
$cluster->wait_settled;
must($cluster, qw(put --ack all small), $MARKER);
must($cluster, qw(put --ack all large -), { input => $VALUE });
must($cluster, qw(put --ack all), "later/$_", 'v') for 1 .. 10;
$cluster->kill9($_) for $cluster->nodes;

system('cp', '-a', $cluster->folder(5), $cluster->folder(6)) == 0 or die 'cannot copy n5';
my ($segment, $offset) = find_marker(6);
overwrite($segment, $offset, 'damage');
is_refused('a damaged payload in a segment', qr/the payload of group \d+ index \d+ fails/, 6);
overwrite($segment, $offset - $offset % 4096, "\xff" x 16384);
is_refused('lost record headers', qr/a batch is damaged or missing/, 6);

unlink first_chunk_file(1);
is_refused('a missing chunk file', qr/\.chunk: No such file/, 1);
overwrite(first_chunk_file(2), 5000, 'damage');
is_refused('a damaged chunk file', qr/\.chunk\b.*checksum/, 2);
is_refused('a minority that lacks the same entry', $ENTRY, 1, 2);
unlink first_chunk_file(3);
is_refused('a majority that lacks the same entry', $ENTRY, 1, 2, 3);

is_recovered('a majority with one intact log', 1, 2, 4);
is_recovered('a minority with one intact log', 3, 5);

done_testing;
