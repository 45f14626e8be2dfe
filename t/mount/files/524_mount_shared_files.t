#!/usr/bin/perl
# Shows the rules for open files in everyday idioms, in which several processes use one file: lock
# files, counters, logs and rewrites. It also covers working directories that another host moves,
# and mapped hard links. The cases are in t/lib/shared_files.py; arguments select some of them.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;
use Cairn::Timing qw(timing_ok);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my %settings = (source => $cluster->endpoints);
my ($m, $n) = map { Cairn::Mount->new(%settings) } 1, 2;
umask 022;

sub observe {
    my ($case, $here) = @_;
    mkdir $here->path($case) or die "mkdir: $!";
    my (undef, $out, $err) = run_command(
        [ qw(python3 -B t/lib/shared_files.py), $case, $here->path($case), $n->path($case) ], timeout => 200);
    return "$out$err" =~ s/\n\z//r;
}

sub shows {
    my ($case, $expected, $name, $here) = @_;
    is(observe($case, $here // $m), $expected, "$case: $name") if !@ARGV || grep { $_ eq $case } @ARGV;
}

shows(lock_updates_reader => "(b'1', b'22', 1)", 'a reader keeps its version until it takes a lock');
shows(shell_counter => 100, 'four shells on two hosts lose no increment');
shows(lock_updates_position => 9, 'a lock updates the append position');
shows(removed_lock_file => '(False, 0)', 'the next holder notices that the lock file is gone');
shows(two_upgrades => '[0, 0, 0, 0]', 'flock upgrades do not deadlock, on one host or two');

shows(sendfile_of_versions => '(True, 0)', 'sendfile copies whole versions');
shows(log_cut_beside_appender => '(True, 0)', 'a reader gets no zeros from a log that is emptied');
shows(reader_beside_appender => "(b'a', b'b', b'b')", 'a reader beside a local writer follows a rewrite');
shows(lock_beside_rewrite => "((b'new', b'old'), b'new')", "a reader's lock does not store a rewrite");
shows(rewrite_discards_edit => "(None, b'new')", 'one host alone gets no ESTALE');
shows(inner_rewrite => "[b'data\\n', b'data\\n', b'data\\n']", "an idle truncation does not wipe its descendant's file");
shows(relocked_lock_file => "b''", 'a lock file that is truncated has one holder at a time');
shows(emptied_log => "b'line'", 'a reader follows a log that is emptied');
shows(emptied_busy_log => "b'first line'", 'also if a line is appended meanwhile');
shows(mappings_across_rewrite => "b'XY'", 'mappings from before and after a rewrite are shared');
shows(renamed_fifo => "b'hi'", 'a FIFO stays one pipe when another host renames it');
shows(rewrite_keeps_pending_mode => "('0o100600', b'secret')", "a rewrite keeps a new file's mode");
shows(widened_rewrite => "('0o100744', b'')", "a rewrite's wider mode does not expose the old contents");
shows(unlinked_rewrite => "b'new'", 'an unlinked rewrite can be opened through /proc');

shows(conflict_spares_appender => "(5, None, b'new line')", "an editor's conflict drops only edits");
shows(chmod_beside_writer => "(['640 600', '640 600'], b'new')", 'chmod is stored at once, and only once');

# The simulator's checker for open files bounds this delay in virtual time.
my $delay = observe(append_delay => $m);
like($delay, qr/\A[\d.]+\z/, 'another host sees the appends of an open log')
    and timing_ok($delay, '<', 0.5, 'soon enough that a rotation keeps them');

shows(moved_working_directory => "(('/b/job', b'b'), ('/b/done', b'b'), ('/a/c/done', b'b'))",
    "getcwd and .. follow another host's moves");
shows(mapped_links => "b'ab ab ab cd cd cd'", 'two hard links are one file through shared mappings');

SKIP: {
    my @unshare = qw(unshare --pid --kill-child);
    skip 'cannot create a PID namespace', 5 if (run_command([ @unshare, 'true' ]))[0] ne '0';
    my $sidecar = Cairn::Mount->new(%settings, launcher => \@unshare);
    shows(rewrite_during_replacement => '[]', 'a mount in its own PID namespace gives no needless error', $sidecar);
    shows(changes_by_name => "b'abc'", "and applies a writer's calls by name to its rewrite", $sidecar);
    is($sidecar->unmount, 0, 'umount');

    # Such a mount cannot see its callers, so a file's new name gets a second kernel inode.
    $sidecar = Cairn::Mount->new(%settings, launcher => \@unshare);
    shows(truncation_lowers_position => "(1, b'6')", 'a truncating open moves a locked appender', $sidecar);
    is($sidecar->unmount, 0, 'umount');
}

shows(service_log => "((b'ready', b'ready', 5), b'ready')", 'local readers see a rewrite at once');
shows(two_truncations => "b'2.1'", 'and its writers share one copy');

is($_->unmount, 0, 'umount') for $m, $n;
done_testing;
