#!/usr/bin/perl
# Shows that a flipped bit in the only copy of a chunk costs only its value. `cairnd recover` gives
# the chunk up, `cairn check` and `restore --missing` name the key, the restore repairs it, and new
# nodes get replicas of its partition. The restore also repairs such a key without a recovery.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Short qw(must_run);

my $value = join '', map { chr($_) x (1 << 20) } 1 .. 9;
my @small = qw(--partitions 2 --flush-idle-ms 100);

# Stores the value, takes a backup, stops all nodes, and damages a chunk of the first.
sub prepare {
    my ($cluster) = @_;
    my $data = $cluster->folder(1);
    must($cluster, qw(history keep large --for 1d));    # which would keep the damaged chunk too
    must($cluster, qw(put large -), { input => $value });
    must($cluster, 'backup', "$data.backup");
    wait_until('the flush', sub {
        return (() = glob "$data/store/chunks/*/*") >= 9 && !(() = glob "$data/log/*.chunk")
            && ($cluster->cairn(qw(--consistency stale --endpoints), $cluster->address(1), qw(ls large)))[1];
    }, 60);
    $cluster->stop($_) for reverse $cluster->nodes;
    open my $file, '+<', (glob "$data/store/chunks/*/*")[0] or die "chunk: $!";
    seek $file, 5000, 0;
    print $file 'X';
    close $file or die "chunk: $!";
    return $data;
}

sub is_repaired {
    my ($cluster, $data) = @_;
    like(join(' ', $cluster->cairn(qw(--timeout 60s restore --missing), "$data.backup")),
        qr/\A0 1\n.*^cairn: unreadable: large: /ms, 'the restore names the key');
    ok(must($cluster, qw(get large)) eq $value, 'and repairs it');
}

my $cluster = Cairn::Cluster->new(nodes => 3, args => \@small);
my $data    = prepare($cluster);
like(must_run([ bin('cairnd'), 'recover', '--accept-loss', $data ]),
    qr/^partition \d+ has 1 damaged chunk/m, 'the recovery reports the chunk');
$cluster->start(1, qw(--scrub-interval-ms 1000));
$cluster->wait_log(1, qr/event=references_checked/);
like(join(' ', $cluster->cairn(qw(--timeout 60s check))), qr/\A1 .*\blarge\b.*lost part/s, 'the check names its key');
is_repaired($cluster, $data);
$cluster->join_node($_) for 4, 5;
$cluster->wait_back;
$cluster->wait_healthy(120);
unlike($cluster->log_text(1), qr/replica damaged/, 'no scrub has met the chunk');
$cluster->kill9(1);
ok(must($cluster, qw(--timeout 60s get large)) eq $value, 'two new nodes have the value');

my $single = Cairn::Cluster->new(standalone => 1, args => \@small);
$data = prepare($single);
$single->start(1);
$single->wait_ready;
is_repaired($single, $data);
must($single, qw(put large -), { input => "newer $value" });
is(must($single, qw(restore --missing), "$data.backup"), "0\n", 'an intact newer value stays');
done_testing;
