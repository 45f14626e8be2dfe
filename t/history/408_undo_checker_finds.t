#!/usr/bin/perl
# Shows that the undo checker (Cairn::UndoCheck) finds faults. It plants bugs in a copy of the
# command line, which costs a few compiled files and a link.
#
# Each fault has several seeds, of which one must find it, because the clock decides where a trim cuts.
# After a change of the stories, run this test with SEEDS=130. It then tries that many seeds, and
# names those that find each fault.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(must_run);
use Cairn::UndoCheck;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;
Cairn::Mount::hide_others();
delete $ENV{AREA};

# `bugs` has, for each source file, a text that occurs once in it and the text's replacement.
my @faults = (
    {   name  => "a run's undo damages a git repository",
        bugs  => { 'src/tools/run/run_report.c' =>
                [ 'format_undo(&report, parts, count, false)', 'format_undo(&report, parts, count, true)' ],
            'src/client/undo_plan/undo_git.c' => [ 'owner->is_shared = true', 'owner->is_shared = false' ] },
        story => qr/^git: run$/m,
        seeds => [ 10, 18, 51 ],
    },
    {   name  => '--last restores a part of a directory',
        bugs  => { 'src/tools/history/ctl_series.c' =>
                [ 'return series_check_start(ctl, scope, since,', 'return series_check_start(ctl, scope, since & 1,' ] },
        story => qr/^whole: --last\nwanted up/m,
        seeds => [ 11, 28, 36, 37, 71, 96, 122 ],
    },
    {   name  => 'a trim destroys the way back',
        bugs  => { 'src/tools/history/way_back.c' =>
                [ 'bool has_limit = rule->max_bytes != 0 ||', 'bool has_limit =' ] },
        story => qr/^way back: none works$/m,
        seeds => [ 2, 3, 5 ],
    },
    {   name  => "the log's command undoes a colleague's work",
        bugs  => { 'src/tools/history/ctl_log.c' =>
                [ '&listing->scope, by, first)', '&listing->scope, "", first)' ] },
        story => qr/^spared: log.*^wanted \S+ \d+ 1001 /ms,
        seeds => [ 9, 29, 30 ],
    },
    {   name  => '--last silently undoes earlier deletions',
        bugs  => { 'src/tools/history/ctl_undo_last.c' =>
                [ 'if (last->removal.pause.length_us != 0)', 'if (false)' ] },
        story => qr/^advice: pause$/m,
        seeds => [ 39, 90 ],
    },
    {   name  => '--last rolls back a commit over two databases',
        bugs  => { 'src/fsformat/deletion_series.c' =>
                [ ' || sqlite_is_super_journal(key)', '' ] },
        story => qr/^spared: --last\n.*^got +db\/a\.db-mj/ms,
        seeds => [ 16, 50, 83 ],
    },
);

# Returns a build directory whose command line has these bugs. The copies keep their times, so that
# make rebuilds only the changed files.
sub build_with {
    my (%bugs) = @_;
    my ($build, $tree) = (abs_path($ENV{BUILD} // 'build'), tempdir(CLEANUP => 1));
    mkdir $_ or die "$_: $!" for "$tree/build", "$tree/build/bin";
    must_run([ qw(ln -s), (map { abs_path($_) } qw(Makefile mk proto t fuse pgext)), $tree ]);
    must_run([ qw(ln -s), "$build/bin/cairnd", "$build/bin/cairn-fuse", "$tree/build/bin" ]);
    must_run([ qw(cp -a src), $tree ]);
    must_run([ qw(cp -a), (map {"$build/$_"} qw(obj lib proto)), "$tree/build" ]);
    for my $path (keys %bugs) {
        my ($right, $wrong) = @{ $bugs{$path} };
        my $source = read_bytes($path);
        ($source =~ s/\Q$right\E/$wrong/g) == 1 or die "plant the bug again: $path must have '$right' once";
        write_bytes("$tree/$path", $source);
    }
    must_run([ qw(make -rs -C), $tree, qw(BUILD=build build/bin/cairn) ], timeout => 600);
    return "$tree/build";
}

$ENV{BUILD} = build_with(map { %{ $_->{bugs} } } @faults);
my @all     = 1 .. ($ENV{SEEDS} // 0);
my %stories = map { $_->{seed} => $_->{story} } check_seeds(@all ? @all : map { @{ $_->{seeds} } } @faults);
for my $fault (@faults) {
    my @seeds   = @all ? @all : @{ $fault->{seeds} };
    my @finders = grep { $stories{$_} =~ $fault->{story} } @seeds;
    ok(scalar @finders, "$fault->{name}: found by the seeds @finders") or diag @stories{ @{ $fault->{seeds} } };
}
done_testing;
