#!/usr/bin/perl
# Shows that the undo of an author or a transaction puts no file back under the old name of a
# directory that others have renamed. It reports a conflict instead.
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
cairn(qw(history keep p/ --for 1h));
my ($ann, $bob) = map { Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,label=$_") } qw(ann bob);
my ($count, $top);

sub shell {
    my ($mount, $script) = @_;
    return must_run([ qw(sh -ec), "mkdir -p \"\$0\"; cd \"\$0\"; $script", $mount->path($top) ]);
}

sub short { return join ' ', map { s/^\Q$top\E//r } @_; }
sub files { return short(grep { !m{/$} } map { $_->{key} } @{ json('scan', $top) }); }

# Returns the arguments of both kinds of undo.
sub begin_story {
    my ($mistake, $later) = @_;
    $top = 'p/' . ++$count . '/';
    shell($bob, 'mkdir -p d/s; echo 1 >d/s/f; echo 2 >d/g');
    my $point = last_transaction($top);
    shell($ann, $mistake);
    my $id = last_transaction("${top}d/s/f");
    shell($bob, $later);
    return (author => [ $top, qw(--by label:ann --to), $point ], transaction => [$id]);
}

for my $story (
    # Ann's change, Bob's change, whether d/s/f is a conflict, and the files after the undo
    [ 'rm d/s/f', 'mv d e', 1, 'e/g' ],
    [ 'rm d/s/f', 'mv d/s d/t', 1, 'd/g' ],
    [ 'rm d/s/f', 'mv d e; mkdir -p d/s', 1, 'e/g' ],
    [ 'rm -r d/s', 'mv d e', 1, 'e/g' ],
    [ 'mv d/s/f f', 'mv d e', 1, 'e/g f' ],
    [ 'rm d/s/f', 'mv d e; mv e d', 0, 'd/g d/s/f' ],
    [ 'rm d/s/f', 'rmdir d/s', 0, 'd/g d/s/f' ],
    [ 'rm d/s/f', 'mkdir e; mv -T e d/s', 0, 'd/g d/s/f' ],
    [ 'rm d/s/f', q{mkdir e; perl -e 'syscall(316, -100, $ARGV[0], -100, $ARGV[1], 2) == 0 or die' d e}, 1, 'e/g' ],
) {
    my ($mistake, $later, $conflicts, $files) = @$story;
    for my $kind (qw(author transaction)) {
        my %undo   = begin_story($mistake, $later);
        my $report = json('undo', @{ $undo{$kind} }, '--skip-conflicts');
        my @causes = map { $_->{cause} } grep { $_->{key} eq "${top}d/s/f" } @{ $report->{conflicts} };
        is_deeply([ scalar @causes, files() ], [ $conflicts, $files ], "$mistake; $later: by $kind");
        is((attempt('get', "${top}d/"))[0], 3, 'the old directory stays away') if $later eq 'mv d e';
    }
}

my %undo = begin_story('rm d/s/f', 'mv d e');
my $rename = last_transaction("${top}d/g");
like(join(' ', attempt('undo', @{ $undo{transaction} })), qr{^4 .*d/s/f +its directory was renamed by .* in $rename$}m,
    'the conflict names the rename');
cairn('undo', $_) for $rename, @{ $undo{transaction} };
is(files(), 'd/g d/s/f', 'there is none after the rename is undone');

%undo = begin_story('rm d/s/f', 'mv d e');
cairn('undo', @{ $undo{author} }, '--overwrite-conflicts');
is(files(), 'd/s/f e/g', '--overwrite-conflicts restores the old name');

%undo = begin_story('rm d/s/f; mv d e', 'true');
cairn('undo', @{ $undo{author} });
is(files(), 'd/g d/s/f', "the author's own rename is undone");

is($_->unmount, 0, 'unmounted') for $ann, $bob;
done_testing;
