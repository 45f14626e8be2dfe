#!/usr/bin/perl
# Shows that a merge, an import and an undo fail only for the duplicates of keys that they have
# written, or that an interrupted run has. Other duplicates get a warning, and the index stays valid.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(must);

my $work = tempdir(CLEANUP => 1);
my $backup = "$work/backup";
my @options = (nodes => 1, standalone => 1);
my $cluster = Cairn::Cluster->new(@options, args => [qw(--partitions 16)]);

sub outcome { my ($on, @command) = @_; return join ' ', $on->cairn(@command) }

must($cluster, qw(put t/1 {"e":"x"}));
must($cluster, qw(put t/2 {"e":"y"}));
must($cluster, qw(index create t/ e --unique));
must($cluster, qw(put t/3 {"e":"y"}));
must($cluster, qw(put u), { input => 'x' x (9 << 20) });
must($cluster, qw(snapshot create before));
must($cluster, 'export', "$work/t.jsonl", 't/1');
must($cluster, 'backup', $backup);

for my $command ([ qw(restore --merge), $backup, 't/' ], [ 'import', "$work/t.jsonl" ],
    [qw(undo t/ --to before)])
{
    must($cluster, qw(del t/1));
    like(outcome($cluster, @$command), qr/\A0 .*warning: .*e_idx has duplicates/s, $command->[0]);
}
is(decode_json(must($cluster, qw(index list t/ -o json)))->[0]{state}, 'ready', 'the index stays');
like(outcome($cluster, 'restore', $backup, qw(t/ --into copy/)), qr/\A0 3\n/, 'a copy has them too');
must($cluster, qw(put other/9 {"e":"x"}));
like(outcome($cluster, qw(restore --merge), $backup, qw(t/ --into other/)),
    qr{\A4 .*\tother/1\tother/9\n}s, 'an index that a merge brings along is checked');
like(outcome($cluster, qw(restore --merge), $backup, qw(t/ --into other/)), qr/\A4 /,
    'and a repetition fails again');

# This cluster refuses the last key, so the restore stays unfinished.
my $small = Cairn::Cluster->new(@options, args => [qw(--partitions 16 --value-bytes 8MiB)]);
must($small, qw(index create t/ e --unique));
like(outcome($small, qw(restore --merge), $backup), qr/\A[1-9].*to finish/s, 'a merge fails');
must($small, qw(del t/3));
must($small, qw(index check));
must($small, qw(put t/3 {"e":"y"}));    # as a killed merge leaves it, under a valid index
like(outcome($small, qw(restore --merge), $backup, 't/'), qr{\A4 .*\tt/2\tt/3\n}s,
    'the next one answers for the keys that it finds unchanged');
done_testing;
