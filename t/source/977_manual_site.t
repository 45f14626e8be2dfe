#!/usr/bin/perl
# Shows that `make manual` renders GitHub's Markdown, follows links out of docs/, and refuses broken
# ones. The real manual's site must have every file and anchor that it refers to, and load nothing
# from other hosts.
#
# Tier: slow
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Find qw(find);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(write_bytes);
use Cairn::Pages qw(read_page);

plan skip_all => 'MkDocs is not installed (mk/deps.sh manual)'
    if system('/usr/bin/python3 -c "import mkdocs, markdown_it" 2>/dev/null') != 0;

my $tree = tempdir(CLEANUP => 1);

# Returns the exit status and the errors.
sub build {
    my ($top, $site) = @_;
    return join ' ', (run_command([ 'env', '-C', $top, abs_path('mk/manual/build.py'), $site ], timeout => 300))[ 0, 2 ];
}

# What the pages and style sheets load from other hosts, and what the pages name but the site lacks.
sub faults_of {
    my ($site) = @_;
    my (%texts, @faults);
    find(sub { $texts{ abs_path($_) } = read_page($_) =~ s/<!--.*?-->//gsr if /\.(html|css)$/ }, $site);
    for my $file (sort keys %texts) {
        push @faults, "$file loads $1" if $texts{$file} =~ m{(?:url\(|\@import )['"]?((?:\w+:)?//[\w.]+)};
        while ($texts{$file} =~ /<(\w+)\b[^>]*?\s(?:href|src)="([^"#]*)#?([^"]*)"/g) {
            my ($tag, $path, $anchor) = ($1, $2, $3);
            if ($path =~ m{^(\w+:|//)}) {
                push @faults, "$file loads $path" if $tag ne 'a';
                next;
            }
            my $target = $path eq '' ? $file : ($path =~ m{^/} ? $site : dirname($file)) . "/$path";
            push @faults, "$file lacks $path#$anchor"
                if !-e $target || $anchor ne '' && $texts{ abs_path($target) } !~ /(id|name)="\Q$anchor\E"/;
        }
    }
    return join "\n", @faults;
}

make_path(map {"$tree/$_"} qw(docs/guides src .ci));
write_bytes("$tree/docs/README.md", <<'END');
# Manual

## Start

- [First `task`](guides/a.md): [more](../src)

## Develop

- [Source](../src)
END
write_bytes("$tree/src/README.md",  "# Source\n\n## Map\n\n[Back](../docs/guides/a.md#with--o-hard-1), [gate](../.ci/run)\n");
write_bytes("$tree/.ci/run",        "cat <file\n");
write_bytes("$tree/docs/guides/a.md", <<'END');
# A

## With `-o hard`

Steps:
1. Read the [map](../../src/README.md#map).

   ```sh
   # [no link](absent.md)

   echo <a href="absent">
   ```
2. Choose.
   - nested

## With `-o hard`

| command | result |
|---|---|
| `a \| b` | zebra |
END

is(build($tree, 'site'), '0 ', 'a small manual is built');
is(faults_of("$tree/site"), '', 'its links and anchors work');
my $page = read_page("$tree/site/guides/a.html");
my ($menu) = $page =~ m{(<ul class="nav navbar-nav">.*?</ul>)}s;
like($menu, qr/>Start\s*<.*>First task</s, 'the index gives the navigation');
unlike($menu, qr/>more</, 'with the first link of each item');
like($page, qr{<ol>\s*<li>\s*<p>Read .*\s*<pre><code.*># \[no link\]\(absent\.md\)\n\necho &lt;a.*\n</code></pre>\s*</li>},
    'a fenced block stays in its list item');
like($page, qr{Choose\.</p>\s*<ul>\s*<li>nested}, 'lists nest');
like($page, qr{<td><code>a \| b</code></td>},     'a cell can have a pipe');
like(read_page("$tree/site/source/_ci/run.html"), qr/cat &lt;file/, 'a linked source file is shown');
like(read_page("$tree/site/search/search_index.json"), qr{a\.html#with--o-hard-1","text":"[^"]*zebra}, 'the search knows each section');

like(build($tree, 'src'), qr/^2 .*would erase/, 'a directory with other files is refused');
write_bytes("$tree/docs/b.md", "# B\n\n[a](gone.md) [b](guides/a.md#gone) [c](../..) ![d](https://example.invalid/d.png)\n");
is(build($tree, 'site') =~ s{docs/}{}gr, <<'END', 'each broken link is named');
1 cannot build the manual:
b.md: gone.md is not in the source tree
b.md: ../.. is not in the source tree
b.md: https://example.invalid/d.png would be loaded from another host
b.md: guides/a.md has no anchor #gone
END

is(build('.', "$tree/real"), '0 ', 'the real manual is built');
is(faults_of("$tree/real"), '', 'it is complete, and loads nothing from other hosts');

done_testing;
