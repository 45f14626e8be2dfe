#!/usr/bin/perl
# Shows what becomes of a rewrite when its file is changed, replaced or locked meanwhile, and which
# writes count as a rewrite without a truncation. The cases are in t/lib/rewrites.py.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $appended = "('None', b'own;there;again;')";
my $whole    = "('None', b'old', 'None', b'new')";
my $precious = "('None', b'precious', b'precious')";
my $replaced = "(True, True, 0, [None, None], b'new;')";
my $later    = '([None, None], True)';
my @cases    = (
    [ idle_and_replaced     => 'an idle truncation gives way to a file that took the name', $precious ],
    [ idle_with_appends     => "also after others' appends", "('None', b'precious')" ],
    [ idle_and_lookalike    => 'or if that file has the same size and time', "('None', b'new', b'new')" ],
    [ idle_and_rewritten    => "an idle truncation gives way to another host's rewrite", $precious ],
    [ idle_and_moved        => 'also if the file is then renamed', $precious ],
    [ overtaken_begins_again => 'and begins again at a write', "(b'precious', b'late')" ],
    [ slow_and_silent       => 'so does one that was stored early', "(5, b'short')" ],
    [ slow_and_read         => 'also if its host has read the other version', "(5, b'short')" ],
    [ slow_in_parts         => "a slow rewrite does not continue in another host's", "('ESTALE', b'a longer report')" ],
    [ idle_and_edited       => "it gets ESTALE after another host's edit", qq{("'ESTALE'", b'Old', b'Old')} ],
    [ idle_and_unchanged    => 'new names and attributes do not matter', "('None', b'', b'')" ],
    [ idle_and_changed_here => "nor do its own host's changes", "('None', b'line', b'line')" ],
    [ rerun                 => 'a rewrite does not enter a new file of the same name', qq{("'ESTALE'", b'rerun')} ],
    [ remote_second_writer  => "nor does it erase another host's edit", qq{("'ESTALE'", b'prevBBBB')} ],
    [ second_writer         => 'local writers share one copy', "(b'AAAABBBB', 'None', b'AAAABBBB')" ],
    [ resizes               => 'also for resizes and allocations', "('None', b'A.CD..')" ],
    [ large_second_writer   => 'and in chunks', "('None', True)" ],
    [ appends_of_both_hosts    => "another host's appends follow a rewrite, also across a rename", $appended ],
    [ appends_to_a_growing_log => 'also if the log is cut into chunks meanwhile', $appended ],
    [ appends_to_a_large_log   => 'or has chunks already', $appended ],
    [ large_appends            => 'or if both have chunks', "('None', True)" ],
    [ appends_after_a_rewrite  => 'a longer rewrite is no append', "('None', b'own;')" ],
    [ ended_thread        => 'the opener is the process of the thread that opened the file', "((b'previous', b'new', b'new'), b'new')" ],
    [ chrooted            => 'a redirection is recognized in a chroot', $whole ],
    [ new_mount_namespace => 'and in a new mount namespace', $whole ],
    [ whole_new_file   => 'of two hosts that write a whole new file without O_TRUNC, the later wins', $later ],
    [ whole_old_file   => 'so it does in a stored file', $later ],
    [ whole_large_file => 'also if it leaves some chunks as they were', $later ],
    [ counter          => 'readers follow writes that cover a file and keep its size', "(b'0001', b'0002')" ],
    [ refused_creator  => 'all writers of a refused new file get the error', "('ESTALE', 'ESTALE', b'first')" ],
    [ part_of_file     => 'but not if a byte of the other version would stay', "([None, 'ESTALE'], False)" ],
    [ locked_rewrite_of_removed_file  => 'a locked inode stays a removed file', $replaced ],
    [ locked_rewrite_of_replaced_file => 'and does not become its successor', $replaced ],
    [ locked_appender                 => 'not for an appender either', $replaced ],
);

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;

for (@cases) {
    my ($case, $name, $expected) = @$_;
    mkdir $mounts[0]->path($case) or die "mkdir: $!";
    my (undef, $out, $err) = run_command([ qw(python3 -B t/lib/rewrites.py), $case, map { $_->path($case) } @mounts ]);
    is("$out$err", "$expected\n", $name);
}
is($_->unmount, 0, 'umount') for @mounts;
done_testing;
