#!/usr/bin/perl
# Shows what programs see of open files: new files, pid files, descriptors whose file another host
# renames or replaces, locked ranges and mappings. The cases are in t/lib/open_files.py. They run
# at the same time, because some wait for the mount's five-second timer.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1);
my %settings = (source => $cluster->endpoints);
my ($m, $n) = map { Cairn::Mount->new(%settings) } 1, 2;

my @cases = (
    [empty_file => "(['log'], b'', b'')", 'an empty open file exists here at once, and later elsewhere'],
    [reader_of_new_file => "(b'half', True)", 'a reader on this host does not store a new file'],
    [slow_creator => "(None, b'last')", 'a creator with O_TRUNC still replaces the file after that'],
    [pid_file => "(b'222', b'222')", 'a locked pid file appears while it is open'],
    [locked_replacement => "b'old'", 'taking a lock does not publish a truncation'],
    [allocation_moves_mtime => '[True, True]', 'fallocate moves the time, even if it changes no byte'],
    [close_keeps_mtime => 0, 'close keeps the time that fstat showed'],
    [tmpfile => "((b'temporary', 0, []), 'EEXIST', (b'temporary', '0o100640', 1), b'temporary no more')", 'O_TMPFILE and linkat'],
    [large_tmpfile => '(None, True)', 'the same for a large file'],
    [locked_tmpfile => 'EAGAIN', 'a lock from before the link excludes other hosts'],
    [beyond_the_budget => "(True, b'other', True)", 'open files beyond the memory budget fail nobody'],
    [replaced => "[True, b'BBBB', True, b'BBBB']", 'a writer gets ESTALE and leaves a replacement alone'],
    [attributes_of_removed => "((None, None), '0o100666', None, '0o100644')", 'attributes are set on the nameless file'],
    [chmod_by_name => '0o100600', 'but by name on the replacement'],
    [replaced_log => "(True, b'new ')", 'an appender gets ESTALE too'],
    [renamed => "(None, ['e'], b'AaAA')", 'a writer follows renames of its file and its directory'],
    [large_renamed => "(None, ['g'], True)", 'so does one that has uploaded chunks'],
    [created_in_renamed_directory => "(None, ['e'], b'new')", 'and a file that is not stored yet'],
    [created_in_removed_directory => "('ESTALE', [])", 'which does not bring a removed directory back'],
    [linked_and_removed => "(None, b'12')", 'an appender follows ln and rm'],
    [mapped_counter => 10, 'a lock protects a mapping, with and without msync'],
    [locked_ranges => "[None, None, b'ab', None, None, b'ab']", 'two hosts write different locked ranges'],
    [mapped_at_exit => 'True', 'what is written to a mapping after close is stored at exit'],
);

my @pid_namespace = qw(unshare --pid --kill-child);
my $blind = (run_command([@pid_namespace, 'true']))[0] eq '0'
    && Cairn::Mount->new(%settings, launcher => \@pid_namespace);
push @cases, [blind => "(b'', b'new')", 'every close stores the file if /proc is blind', $blind]
    if $blind;

my @running = map {
    my ($case, undef, undef, $here) = @$_;
    $here //= $m;
    mkdir $here->path($case) or die "mkdir: $!";
    open my $output, '-|', 'python3', 't/lib/open_files.py', $case, $here->path($case), $n->path($case) or die "python3: $!";
    $output;
} @cases;
for my $i (0 .. $#cases) {
    my $seen = do { local $/; readline $running[$i] };
    close $running[$i];
    is($seen, "$cases[$i][1]\n", $cases[$i][2]) or diag "wait status $?\n", map { $_->log_text } $m, $n;
}

SKIP: {
    skip 'cannot create a PID namespace', 1 unless $blind;
    is(scalar(() = $blind->log_text =~ /cannot see/g), 1, 'the mount logs its reduced guarantee once');
}
is($_->unmount, 0, 'umount') for grep { $_ } $m, $n, $blind;
done_testing();
