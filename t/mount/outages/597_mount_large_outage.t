#!/usr/bin/perl
# Shows that a large file which is being written keeps its bytes when the node discards its uploaded
# chunks, when a quota refuses it, and when the mount ends in an outage. The node's monotonic clock
# jumps, so that an hour passes at once.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must);

my $MiB     = 1 << 20;
my $bytes   = join '', map { pack('N', $_) x ($MiB / 4) } 1 .. 30;
my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, args => [qw(--partitions 16 --keep-replaced 100ms)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');

sub replaced { return decode_json(must($cluster, qw(du -d 0 -o json)))->[0]{replaced_bytes} }
sub stored   { return md5_hex(must($cluster, qw(--timeout 60s get), $_[0])) }

# Begins to replace a file, which is stored only at its close.
sub rewrite {
    my ($name) = @_;
    write_bytes($mount->path($name), 'old') eq '1' or die "cannot write $name";
    open my $file, '>:unix', $mount->path($name) or die "$name: $!";
    syswrite($file, $bytes) == length $bytes or die "write: $!";
    return $file;
}

my $hours = 0;
sub pass_hour { return $cluster->shim(1, uptime => ++$hours * 3_700_000_000, sync => 0) }

# With slow syncs, the hour begins while chunks are on their way, and their outcome stays unknown.
sub expire {
    my ($sync_us) = @_;
    my $idle = rewrite('idle');
    ok(replaced() > 0, 'chunks are uploaded');
    $cluster->shim(1, sync => $sync_us);
    my $busy = rewrite('busy');
    ok(wait_until('the expiry', sub { pass_hour(); replaced() == 0 }), 'and then discarded');
    is(syswrite($busy, $bytes), length $bytes, 'a writer goes on');
    ok(close $busy, 'and closes');
    ok(close $idle, 'another only closes');
    is(stored('busy'), md5_hex($bytes x 2), 'the first file is whole');
    is(stored('idle'), md5_hex($bytes), 'and so is the second');
    return;
}

subtest 'the upload expires'                 => \&expire, 0;
subtest 'it expires while chunks are stored' => \&expire, 100_000;

subtest 'a quota refuses the close' => sub {
    mkdir $mount->path('q') or die "mkdir: $!";
    my $file = rewrite('q/file');
    must($cluster, qw(quota set q/ --bytes 10MiB));
    wait_until('the quota', sub { $cluster->log_text(1) =~ /event=quotas count=1/ });
    ok(!close($file) && $!{EDQUOT}, 'with EDQUOT');
    must($cluster, qw(quota remove q/));
    ok(wait_until('the store', sub { stored('q/file') eq md5_hex($bytes) }, 90), 'the file is stored when the quota is gone');
    is($mount->unmount, 0, 'umount');
};

subtest 'the mount ends in an outage' => sub {
    $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'soft,timeout=3s');
    my $file = rewrite('last');
    $cluster->kill9(1);
    ok(!close $file, 'the close fails');
    $mount->unmount;
    my ($saved) = $mount->log_text =~ /changes saved path=last .*file=(\S+-last)$/m;
    is(md5_hex(read_bytes($saved // 'nothing')), md5_hex($bytes), 'the whole file is saved');
};

done_testing();
