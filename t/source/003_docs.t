#!/usr/bin/perl
# Checks the documentation, without a build: links and anchors resolve, every page that a source
# file names exists, only the upgrade guide compares releases, and the introductory pages belong to a
# test that runs their commands.
#
# Tier: check
use strict;
use warnings;
use File::Basename qw(dirname);
use File::Find qw(find);
use Test::More;
use Cairn::Pages qw(read_page prose);

# The tracked files. Outside a git checkout, all files but those that building and running create.
my @files = grep { -f } split /\0/, `git ls-files -z 2>/dev/null`;
find({ no_chdir => 1, wanted => sub { $File::Find::prune = m{^\./(build|\.cairn|\.git)$}; push @files, s{^\./}{}r if -f } }, '.')
    unless @files;
my @pages = grep { /\.md$/ } @files;
cmp_ok(scalar @pages, '>', 30, 'the pages are found');
is_deeply([ grep { m{^docs/} && read_page($_) !~ /\A(\*This page is generated.*\n\n)?# / } @pages ], [], 'each page of the manual begins with its title');

# The anchors of a page, as GitHub derives them from its headings.
my %anchors;
sub anchors {
    my ($page) = @_;
    return $anchors{$page} //= do {
        my $text = prose($page);
        utf8::decode($text);
        my (%seen, %found);
        for my $heading ($text =~ /^#+ +(.*?) *$/mg) {
            my $anchor = lc $heading =~ s/\[([^\]]*)\]\([^)]*\)/$1/gr =~ s/[^\w -]//gur =~ tr/ /-/r;
            utf8::encode($anchor);
            my $repeats = $seen{$anchor}++;
            $found{ $repeats ? "$anchor-$repeats" : $anchor } = 1;
        }
        $found{$_} = 1 for $text =~ /<a (?:id|name)="([^"]+)"/g;
        \%found;
    };
}

sub resolves {
    my ($path, $anchor) = @_;
    return -e $path && (!defined $anchor || $path !~ /\.md$/ || anchors($path)->{$anchor});
}

# --- Links
my $links = 0;
for my $page (@pages) {
    my $text    = prose($page) =~ s/(`+)(?:(?!\n\n).)+?\1/code/gsr;
    my @targets = ($text =~ /(?<!\\)\]\(([^)\s]+)[^)]*\)/g, $text =~ /^\[[^\]]+\]: +(\S+)/mg, $text =~ /\b(?:src|href)="([^"]+)"/g);
    @targets = grep { !/^[a-z]+:/ } @targets;
    $links += @targets;
    my @broken = grep {
        my ($path, $anchor) = split /#/, $_, 2;
        !resolves(length $path ? dirname($page) . "/$path" : $page, $anchor);
    } @targets;
    is("@broken", '', "$page has no broken link");
}
cmp_ok($links, '>', 100, 'the links are found');

# --- Pages that sources, messages and other pages name by their path
my @missing;
for my $file (@files) {
    my $text = read_page($file);
    while ($text =~ m{(?<![\w/.-])(docs/[\w/.-]+\.md)(?:#([\w-]+))?}g) {
        my ($path, $anchor) = ($1, $2);
        push @missing, "$file: $path" . ($anchor ? "#$anchor" : '') if !resolves($path, $anchor);
    }
}
is(join("\n", @missing), '', 'every page that a file names exists');

# --- The manual describes the current release. Only the upgrade guide says what was different before.
for my $page (grep { m{^docs/} && !m{^docs/(internals/|operations/upgrade)} && read_page($_) !~ /\A\*This page is generated/ } @pages) {
    my @remarks = (prose($page) =~ s/`[^`]*`//gr) =~ /(?<![\d.])(0\.\d+\.0(?![.\d]\d)|level(?:\]\([^)]*\))?\s+1\d\b)/g;
    is("@remarks", '', "$page names no release or feature level");
}

# --- Each of these tests fails if its page has a command that it does not run.
my %run_by = (
    'README.md'                    => 't/deploy/900_tour.t',
    'docs/guides/tour.md'           => 't/deploy/900_tour.t',
    'docs/guides/three-machines.md' => 't/deploy/906_three_machines.t',
    'docs/guides/volumes.md'        => 't/deploy/906_three_machines.t',
    'docs/guides/containers.md'     => 't/deploy/920_compose.t',
);
for my $page ('README.md', grep { m{^docs/start/} } @pages) {
    ok($run_by{$page} && index(read_page($run_by{$page}), "'$page'") >= 0, "a test runs the commands of $page");
}

done_testing;
