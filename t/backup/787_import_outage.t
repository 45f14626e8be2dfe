#!/usr/bin/perl
# Shows that an import waits for a node that stops answering, however long it has run before: in the
# middle of a large file, and while it stores extended attributes. On a slow network, it does not wait
# for each hard link in turn.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster;
use Cairn::FileShim qw(start_held);
use Cairn::Mount qw(write_bytes);

my $work    = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4)]);

# Holds the import in the file, and lets it go on without the node until its requests have timed out.
# An upload waits for up to three timeouts.
sub survives {
    my ($name, $outage, $file, $bytes, @source) = @_;
    local $ENV{SHIM_STOP_LASTS} = 100;
    my $import = start_held($cluster, $file, $bytes, qw(--timeout 3s import), @source);
    $cluster->pause(1);
    $import->signal('CONT');
    $cluster->cairn('--timeout', $outage, qw(get anything));
    $cluster->resume(1);
    is($import->stop, 0, $name) or diag $import->output;
}

mkdir "$work/tree";
my $large = join '', map { chr(65 + $_) x 1e6 } 1 .. 20;
write_bytes("$work/tree/large", $large);
survives('an upload that has taken over a minute', '12s', "$work/tree/large", 3e6, qw(--prefix tree), "$work/tree");
ok(($cluster->cairn(qw(get tree/large)))[1] eq $large, '... stores the file');

# The first row outlasts the input's buffer, so the import has connected before it is held.
write_bytes("$work/consul.json", '[{"key":"a","flags":0,"value":"' . 'AAAA' x 5e5 . '"},{"key":"b","flags":7,"value":"MQ=="}]');
survives('extended attributes', '5s', "$work/consul.json", 1.5e6, "$work/consul.json");
like(($cluster->cairn(qw(export - b)))[1], qr/"user.consul.flags":"7"/, '... are stored');

# --- With a round trip for each link, the second run would take minutes on this network.
my $far = Cairn::Cluster->new(nodes => 1, delay => 0, timeout => '60s', args => [qw(--partitions 4)]);
mkdir "$work/links";
for (1 .. 300) { write_bytes("$work/links/a$_", $_); link "$work/links/a$_", "$work/links/b$_" or die "link: $!" }
my @import = (qw(import --prefix links), "$work/links");
is(($far->cairn(@import))[1], "601\n", 'hard links');
$far->delay(200);
my $began = time;
is(($far->cairn(@import))[1], "601\n", '... are imported again');
cmp_ok(time - $began, '<', 60, '... in far fewer than their 600 round trips');
done_testing;
