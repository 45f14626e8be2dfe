#!/usr/bin/perl
# Shows what large values do on a disk that runs out of inodes, and then of space. Without inodes,
# chunks are stored in the log's segments and in LMDB. Without space, a write is refused, and a
# delete makes room again without a compaction. Nothing acknowledged is lost, also in a crash.
#
# Tier: slow
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Upgrade qw(counters_of);

my $disk = tempdir('cairn-full-XXXXXX', DIR => '/tmp');
my ($cluster, $is_mounted, %stored);

END {
    local $?;
    $cluster->destroy             if $cluster;
    system 'umount', '-l', $disk if $is_mounted;
    rmdir $disk;
}

$is_mounted = system(qw(mount -t tmpfs -o), 'size=300m,nr_inodes=700', 'cairn-test', $disk) == 0
  or plan skip_all => 'no tmpfs can be mounted here';
$cluster = Cairn::Cluster->new(
    standalone => 1,
    folder     => $disk,
    timeout    => '60s',
    args       => [qw(--partitions 16 --flush-idle-ms 50 --keep-replaced 100ms --compact-after 0)]
);

sub counter { return counters_of($cluster, 1)->{ $_[0] } }
sub flush   { return wait_until('a flush', sub { counter('store_overlay_bytes') == 0 }) }

# Returns the error, or '' if the value was stored.
sub put {
    my ($key) = @_;
    my $value = join '', map { pack('a60 N', $key, $_) x (1 << 14) } 1 .. 12;
    my ($exit, undef, $err) = $cluster->cairn('put', $key, '-', { input => $value });
    $stored{$key} = md5_hex($value) if $exit eq '0';
    return $exit eq '0' ? '' : "$exit $err";
}

sub survives_a_crash {
    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    my %read = map { $_ => md5_hex(($cluster->cairn('get', $_))[1]) } keys %stored;
    return is_deeply(\%read, \%stored, 'all values are there after a crash');
}

# Creates empty files until only so many inodes are free.
sub leave_inodes {
    my ($free) = `df --output=iavail $disk` =~ /(\d+)\s*\z/;
    for my $i (1 .. $free - $_[0]) {
        open my $file, '>', "$disk/filler-$_[0]-$i" or die "filler: $!";
        close $file;
    }
    return;
}

wait_until('the spare segments', sub { (() = glob "$disk/n1/log/*.log") >= 3 });
is(put('first'), '', 'a value is stored');
flush();
is(counter('chunk_files_refused'), 0, 'in files');

leave_inodes(260);
is(put('few inodes'), '', 'a value is stored as the inodes run out');
flush();
cmp_ok(counter('chunk_files_refused'), '>', 0, 'some of it without files');
survives_a_crash();
flush();
leave_inodes(0);
is(put('no inodes'), '', 'and one when something else has taken all inodes');
flush();
unlink glob "$disk/filler*";

my ($error, $count) = ('', 0);
$error = put('fill/' . ++$count) until $error || $count > 30;
like($error, qr/^5 .*ERR_DISK_FULL/, "the disk is full at value $count");
survives_a_crash();

my @gone = grep { m{^fill/} || $_ eq 'first' } keys %stored;
delete @stored{@gone};
is(($cluster->cairn('del', @gone))[0], 0, 'values are deleted');
wait_until('their files to go', sub { (() = glob "$disk/n1/store/chunks/*/*") < 12 }, 60);
wait_until('writes to work again', sub { put('last') eq '' }, 60);
is(counter('store_compactions'), 0, 'which makes room without a compaction');
survives_a_crash();

done_testing;
