#!/usr/bin/perl
# Shows what an undo to a named snapshot, without a rule, does with a file that was moved in from
# outside the prefix and then renamed again.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $top     = 0;

sub shell {
    return must_run([ qw(sh -ec), "mkdir -p \"\$0\"; cd \"\$0\"; $_[0]", $mount->path($top) ]);
}

sub begin_story {
    my ($commands) = @_;
    $top++;
    shell('mkdir in w; echo old >in/f; echo was >w/e');
    cairn(qw(snapshot create), "s$top", "$top/w/");
    shell($commands);
}

# Returns the exit status, and the first line of each file.
sub undo_to {
    my ($exit) = attempt('undo', "$top/w/", '--to', @_);
    return join ' ', $exit, sort split /\n/, shell('grep -ram1 . *');
}

for my $commands (
    'mv in/f w/f; mv w/f w/g',
    'mv in/f w/f; mv w/f w/e',
    'mv in/f w/f; mv w/f w/g; mv w/g w/h',
    'mv in/f w/f; mv w/f w/g; mv w/g w/f',
    'mv in w/d; mv w/d w/d2',
    'truncate -s 9M in/f; mv in/f w/f; mv w/f w/g',
    'mv in/f w/f; mv w/f w/g; ln w/g w/h',
    'echo >w/f; rm w/f; cp -p in/f w/t; mv w/t w/f',
) {
    begin_story($commands);
    is(undo_to("s$top"), '0 in/f:old w/e:was', $commands);
}

begin_story('mv in/f w/f; mv w/f w/g; rm w/g');
is(undo_to("s$top"), '0 w/e:was', 'a file that was deleted is no conflict');

begin_story('mv in/f w/f; mv w/f w/g; echo new >w/f');
is(undo_to("s$top"), '4 w/e:was w/f:new w/g:old', 'it is a conflict if the file can be at either key');

begin_story('mv in/f w/f; mv w/f w/g; echo new >in/f');
is(undo_to("s$top"), '4 in/f:new w/e:was w/g:old', 'or if its old name is in use');

begin_story('echo >w/f; rm w/f; mv in/f w/f');
cairn(qw(snapshot create safe), "$top/w/");
undo_to("s$top");
is(undo_to('safe'), '0 w/e:was w/f:old', 'a second snapshot keeps a file whose move was not recorded');

is($mount->unmount, 0, 'unmounted');
done_testing;
