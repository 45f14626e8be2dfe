#!/usr/bin/perl
# Checks the documentation, without a build: links and anchors resolve, every page that a source
# file names exists, only the pages on upgrades compare releases, the manual has its fixed list of
# pages, the guides stay short, every example of the README and the guides belongs to a test, and
# every item of the mount's contract cites a check.
#
# Tier: check, always
use strict;
use warnings;
use File::Basename qw(dirname);
use File::Find qw(find);
use List::Util qw(sum uniq);
use Test::More;
use Cairn::Examples qw(examples_of);
use Cairn::Pages qw(read_page prose test_name);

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
    while ($text =~ m{(?:(?<![\w/.-])docs/|/doc/[\w-]+/docs/|manual \()([\w/.-]+\.md)(?:#([\w-]+))?}g) {
        my ($path, $anchor) = ("docs/$1", $2);
        push @missing, "$file: $path" . ($anchor ? "#$anchor" : '') if !resolves($path, $anchor);
    }
}
is(join("\n", @missing), '', 'every page that a file names exists');

# --- Another project has the name cairn in the public index of Python packages.
my $FROM_INDEX = qr/\b(?:pip[3x]?\s+install|(?:uv|poetry)\s+add)\s+(?:-\S+\s+)*["']?cairn(?![\w\/-]|\.\w)/;
like("pip3 install $_", $FROM_INDEX, "$_ comes from an index") for 'cairn', '-U cairn==1';
is(join(' ', grep { read_page($_) =~ $FROM_INDEX } @files), '', 'no page or message installs the Python package by its name');

# --- The manual describes the current release. Only the upgrade guide says what was different before.
for my $page (grep { m{^docs/} && !m{^docs/(internals/|guides/upgrade)} && read_page($_) !~ /\A\*This page is generated/ } @pages) {
    my @remarks = (prose($page) =~ s/`[^`]*`//gr) =~ /(?<![\d.])(0\.\d+\.0(?![.\d]\d)|level(?:\]\([^)]*\))?\s+1\d\b)/g;
    is("@remarks", '', "$page names no release or feature level");
}

# --- A new page needs a new task of a reader. CONTRIBUTING.md says where a new fact goes.
my %MANUAL = (
    guides => [ qw(
        access backup command-line concepts containers cookbook coordination data-loss history
        import-export install monitoring mount nodes programs repair restore sizing sql-files
        sql-migrations sql-queries sql-tables sql-writing standby tenants three-machines tour
        undo upgrade volumes) ],
    reference => [ qw(
        backup clients cluster commands errors history limits messages metrics mount options
        sql sql-functions values) ],
    internals => [ qw(
        architecture decisions formats glossary safety testing) ],
);
my @listed = sort map { my $part = $_; map {"$part/$_.md"} @{ $MANUAL{$part} } } keys %MANUAL;
my @manual = grep {m{^docs/}} @pages;
my @guides = grep {m{^docs/guides/}} @pages;
is_deeply([ sort @manual ], [ map {"docs/$_"} 'README.md', @listed ], 'the manual has exactly its pages');
is_deeply([ sort(read_page('docs/README.md') =~ /\]\((.*?)\)/g) ], \@listed, 'the index has each of them once');

sub words { return sum map { scalar(() = read_page($_) =~ /\S+/ag) } @_ }
cmp_ok(words(@guides), '<=', 50_000, 'the guides are short enough');
is(join(' ', grep { words($_) > 2000 } @guides), '', 'and each guide');

my %file_of = map { test_name($_) => $_ } glob 't/*/*.t t/*/*/*.t';

# The code of the test with that name, without its comments.
sub code_of {
    my $file = $file_of{ $_[0] } or return '';
    return read_page($file) =~ s/^\h*#.*//mgr;
}

# --- Examples. A test that opens a page with Cairn::Examples fails unless it runs all of its own.
my ($run, $not_run) = (0, 0);
for my $page ('README.md', @guides) {
    my @examples = examples_of($page);
    my ($name)   = $page =~ m{([^/]+)\.md$};
    $_->{test} ? $run++ : $not_run++ for @examples;
    for my $test (uniq map { $_->{test} // () } @examples) {
        my $code = code_of($test);
        ok($code =~ /\b\Q$name\E\b/ && $code =~ /->done\b/, "test $test runs its examples of $page");
    }
    my @mounts = map { $_->{text} =~ /^.*\bcairn(?: mount|-fuse) .*/mg } @examples;
    is(join("\n", grep {/-o \S*\b(?:hard|inplace|recover|noatime)\b/} @mounts), '', "no mount of $page repeats a default");
}
note "$run examples run, and $not_run do not";

# --- The mount's contract. After its introduction, it has only headings and items. Each item ends with
# lines like `<!-- check TEST: NAME -->`. NAME is a whole string of that test, as its source has it.
sub faults_of_contract {
    my ($contract) = @_;
    my @faults;
    for my $item (grep { /\S/ && !/\A### .*\s*\z/ } split /^(?=\S)/m, $contract) {
        my ($text, $citations) = $item =~ /\A(- .*?)((?:^  <!-- check [^\n]* -->\n)+)\s*\z/ms;
        if (!$citations || $text =~ /<!--/) {
            push @faults, 'no citation: ' . $item =~ s/\n.*//sr;
            next;
        }
        while ($citations =~ /check (\S*?):? (.*) -->/g) {
            my ($test, $name) = ($1, $2);
            my $code = code_of($test) =~ s/\\(['"])/$1/gr;
            if (!$code) {
                push @faults, "no test $test";
            } elsif ($code !~ /(['"])\Q$name\E\1/) {
                push @faults, "test $test has no check: $name";
            }
        }
    }
    return join "\n", @faults;
}

my ($contract) = read_page('docs/reference/mount.md') =~ /^## The contract\n.*?^(### .*?)^## /ms;
cmp_ok(scalar(() = $contract =~ /^- /mg), '>', 50, "the items of the mount's contract are found");
is(faults_of_contract($contract), '', 'each cites checks that exist');
is(faults_of_contract(<<'PAGE') . "\n", <<'FAULTS', 'a missing or wrong citation is found');
### Heading

- Right.
  <!-- check 003: the links are found -->
  <!-- check source/make_help: the others are in groups -->
- Bare.
- Wrong.
  <!-- check 0000: the links are found -->
  <!-- check 003: the links -->
  <!-- check source/make: the others are in groups -->
  <!-- check source/make_help: the links are found -->

A paragraph.
PAGE
no citation: - Bare.
no test 0000
test 003 has no check: the links
no test source/make
test source/make_help has no check: the links are found
no citation: A paragraph.
FAULTS

done_testing;
