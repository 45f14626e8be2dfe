#!/usr/bin/perl
# Shows that restoring or importing over existing keys gives exactly what was saved, even if a key
# has since become a symbolic link or a hard link to another file, or has a different mode.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $folder = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1);
my $m = Cairn::Mount->new(source => $cluster->endpoints)->root;
sub sh { my ($exit, $out, $err) = run_command(['sh', '-c', "cd '$m/q' && $_[0]"]); return $out . $err }

$cluster->cairn('put', "q/$_->[0]", $_->[1]) for [ file => 'hello' ], [ a => 'one' ], [ b => 'two' ], [ mode => 'open' ];
is(($cluster->cairn('backup', "$folder/backup"))[0], 0, 'a backup');
is(($cluster->cairn('export', "$folder/q.jsonl", 'q/'))[0], 0, 'an export');
my $usual = sh('stat -c %a mode');

for my $way ([ 'restore', '--merge', "$folder/backup" ], [ 'import', "$folder/q.jsonl" ]) {
    is(sh('rm file && ln -s zz file && ln -f a b && ln -sf a other && chmod 600 mode; cat b'), 'one', 'things change');
    my ($exit, $out, $err) = $cluster->cairn(@$way);
    is($exit, 0, "$way->[0]") or diag $err;
    is(sh('stat -c %F file; cat file'), "regular file\nhello", 'a file is one again, not a link');
    is(sh('cat a b; stat -c %h a b | uniq'), "onetwo1\n", 'two files are two');
    is(sh('readlink other'), "a\n", 'what was not saved stays');
    is(sh('stat -c %a mode'), $usual, 'and a mode is what it was') if $way->[0] eq 'restore';
}
done_testing;
