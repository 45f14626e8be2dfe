#!/usr/bin/perl
# Shows that an export fails if it loses its read snapshot, and that one of a named snapshot does not
# depend on any node's memory. Neither may succeed with half a transaction.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::FileShim     qw(start_held);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pages        qw(read_page);

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4)]);
my $file    = $cluster->folder . '/keys.jsonl';
must($cluster, 'put', "a/$_", '-', { input => 'x' x (2 << 20) }) for 1 .. 8;

sub set_both { return must($cluster, 'txn', { input => "put a/0 state-$_[0]\nput a/z state-$_[0]\n" }) }
sub states   { return join ' ', read_page($file) =~ /state-(\w+)/g }

# Changes both keys and restarts the node in the middle of an export.
sub disturbed_export {
    my ($state, @options) = @_;
    my $export = start_held($cluster, '*.part', 100_000, 'export', @options, $file, 'a/');
    set_both($state);
    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    return $export->stop('CONT') . ' ' . $export->output;
}

set_both('first');
must($cluster, 'export', $file, 'a/');
like(disturbed_export('second'), qr/^5 .*--at.*ERR_SNAPSHOT_LOST/s, 'the export fails, with advice');
is(states(), 'first first', 'and leaves the earlier file alone');

must($cluster, qw(snapshot create kept a/));
like(disturbed_export('third', qw(--at kept)), qr/^0 /, 'an export of a named snapshot succeeds');
is(states(), 'second second', 'with one state');
done_testing;
