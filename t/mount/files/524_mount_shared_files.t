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
my $options = 'ac,timeout=100s' . ($> == 0 ? ',allow_other' : '');
my %settings = (source => $cluster->endpoints, options => $options);
my %drafts   = (%settings, without => 'inplace: many cases are about drafts');
my ($m, $n) = map { Cairn::Mount->new(%drafts) } 1, 2;
my $inplace = Cairn::Mount->new(%settings);
umask 022;

sub observe {
    my ($case, $here) = @_;
    my $directory = $here == $inplace ? "$case-inplace" : $case;
    mkdir $here->path($directory) or die "mkdir: $!";
    my (undef, $out, $err) = run_command(
        [ qw(python3 -B t/lib/shared_files.py), $case, $here->path($directory), $n->path($directory) ], timeout => 200);
    return "$out$err" =~ s/\n\z//r;
}

sub shows {
    my ($case, $expected, $name, $here) = @_;
    is(observe($case, $here // $m), $expected, "$case: $name") if !@ARGV || grep { $_ eq $case } @ARGV;
}

sub both_show {
    my ($case, $expected, $name) = @_;
    shows($case, $expected, "$name (drafts)");
    shows($case, $expected, "$name (inplace)", $inplace);
}

shows(lock_updates_reader => "(b'1', b'22', 1)", 'a reader keeps its version until it takes a lock');
both_show(shell_counter => 100, 'four shells on two hosts lose no increment');
both_show(lock_updates_position => 9, 'a lock updates the append position');
both_show(removed_lock_file => '(False, 0)', 'the next holder notices that the lock file is gone');
both_show(two_upgrades => '[0, 0, 0, 0]', 'flock upgrades do not deadlock, on one host or two');

shows(sendfile_of_versions => '(True, 0)', 'sendfile copies whole versions');
both_show(log_cut_beside_appender => '(True, 0)', 'a reader gets no zeros from a log that is emptied');
shows(reader_beside_appender => "(b'a', b'b', b'a')", 'a reader does not mix versions');
shows(read_write_draft => "((b'old', b'old'), b'new')", "a reader's lock does not finish a draft");
shows(append_during_draft => "(b'old line', b'new line')", 'an append goes to both versions');
shows(draft_discards_edit => "(None, b'new')", 'one host alone gets no ESTALE');
shows(inner_rewrite => "[b'data\\n', b'data\\n', b'data\\n']", "an unwritten draft does not wipe its descendant's file");
both_show(relocked_lock_file => "b''", 'a lock file that is truncated has one holder at a time');
both_show(emptied_log => "b'line'", 'a reader follows a log that is emptied');
both_show(emptied_busy_log => "b'first line'", 'also if a line is appended meanwhile');
both_show(mappings_across_rewrite => "b'XY'", 'mappings from before and after a rewrite are shared');
both_show(renamed_fifo => "b'hi'", 'a FIFO stays one pipe when another host renames it');
shows(draft_keeps_pending_mode => "('0o100600', b'secret')", "a draft keeps a new file's mode");
shows(widened_draft => '700 744 700 400', "a draft's wider mode does not expose the old contents");
shows(unlinked_draft => "b'new'", 'an unlinked draft can be opened through /proc');

both_show(conflict_spares_appender => "(5, None, b'new line')", "an editor's conflict drops only edits");
both_show(chmod_beside_writer => "(['640 600', '640 600'], b'new')", 'chmod is stored at once, and only once');
SKIP: {
    skip 'needs root', 1 if $> != 0;
    shows(recreation_needs_permission => '[]', "a draft does not re-create a file in another user's directory");
}

# The simulator's checker for open files bounds this delay in virtual time.
my $delay = observe(append_delay => $inplace);
like($delay, qr/\A[\d.]+\z/, 'another host sees the appends of an open log')
    and timing_ok($delay, '<', 0.5, 'soon enough that a rotation keeps them');

both_show(moved_working_directory => "(('/b/job', b'b'), ('/b/done', b'b'), ('/a/c/done', b'b'))",
    "getcwd and .. follow another host's moves");
both_show(mapped_links => "b'ab ab ab cd cd cd'", 'two hard links are one file through shared mappings');

SKIP: {
    my @unshare = qw(unshare --pid --kill-child);
    skip 'cannot create a PID namespace', 5 if (run_command([ @unshare, 'true' ]))[0] ne '0';
    my $sidecar = Cairn::Mount->new(%drafts, launcher => \@unshare);
    shows(rewrite_during_replacement => '[]', 'a mount in its own PID namespace gives no error', $sidecar);
    shows(changes_by_name => "b'abc'", "and applies a writer's calls by name to its draft", $sidecar);
    is($sidecar->unmount, 0, 'umount');

    # Such a mount cannot see its callers, so a file's new name gets a second kernel inode.
    $sidecar = Cairn::Mount->new(%settings, launcher => \@unshare);
    shows(truncation_lowers_position => "(1, b'6')", 'a truncating open moves a locked appender', $sidecar);
    is($sidecar->unmount, 0, 'umount');
}

shows(service_log => "((b'ready', b'ready', 5), b'ready')", '-o inplace shows a rewrite at once', $inplace);
shows(two_truncations => "b'2.1'", 'and its writers share one copy', $inplace);

is($_->unmount, 0, 'umount') for $m, $n, $inplace;
done_testing;
