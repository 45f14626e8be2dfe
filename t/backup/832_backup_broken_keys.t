#!/usr/bin/perl
# Shows how a series of backups treats keys that a recovery has broken. Such a key is not recorded
# as deleted, so an older good value stays. Every later backup names it again, also after a cycle of
# --follow and after a merge, until it is repaired.
#
# The node is recovered without any loss. The test then deletes an inode, as a lost partition would.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command bin);
use Cairn::Follow;
use Cairn::HistoryAdmin qw(must);
use Cairn::Mount qw(write_bytes);

my @small = qw(--partitions 16 --reserve-bytes 0);
my ($source, $target) = map { Cairn::Cluster->new(standalone => 1, args => \@small) } 1, 2;
my $directory = $source->folder . '/backup';
$source->kill9(1);
is((run_command([ bin('cairnd'), 'recover', '--accept-loss', $source->folder(1) ]))[0],
    0, 'recovered');
$source->start(1);
$source->wait_log(1, qr/event=references_checked/);

must($source, qw(put old good));
must($source, 'backup', $directory);
my $mount = Cairn::Mount->new(source => $source->endpoints);
write_bytes($mount->path('new'), 'linked');
unlink $mount->path('old');
link($mount->path('new'), $mount->path('old')) or die "link: $!";
$mount->destroy;
must($source, 'del', must($source, qw(scan --keys-only .cairn-links/)) =~ /^(\S+\/\w{16})$/m);

# Restores the newest backup under a prefix. Returns its contents, and the keys that it names.
my $restores = 0;

sub restored {
    my $into = ++$restores . '/';
    my ($exit, undef, $err) = $target->cairn('restore', $directory, '--into', $into);
    return "exit $exit: $err" if $exit ne '0';
    return join ' ', (map { s/^$into//r =~ s/\t/=/r } split /\n/, must($target, 'scan', $into)),
        map {"-$_"} $err =~ /^cairn: left out: (\S+): a recovery/mg;
}

must($source, 'backup', $directory);
is(restored(), 'old=good -new -old', 'the older value stays, and both links are named');
like(join(' ', $source->cairn(qw(restore --exact --force), $directory, '')), qr/\A1 .*lacks keys that a recovery/s,
    'an exact restore, which would delete one, refuses the backup');

must($source, 'backup', $directory, qw(--keep 1));
is(restored(), 'old=good -new -old', 'also after older backups were removed');

my $follow = Cairn::Follow->start($source, $directory, qw(--every 1s));
$follow->wait_layers(2);
is(restored(), 'old=good -new -old', 'and after cycles without changes');

must($source, 'del', $_) for qw(new old);
must($source, qw(put new repaired));
$follow->settle;
is(restored(), 'new=repaired', 'but not after the repair');
done_testing;
