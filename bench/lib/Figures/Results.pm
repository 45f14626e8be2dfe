# Formats the Markdown of bench/RESULTS.md, and replaces one section of that file.
package Figures::Results;
use strict;
use warnings;
use utf8;
use Exporter 'import';
use List::Util qw(max min pairmap);
use Text::Wrap ();

our @EXPORT_OK = qw(number range paragraph table);

my $HEAD = <<'END';
# Benchmark results

`make figures` generates this file; do not edit it. All servers and clients share one machine.
[Benchmarks](../docs/internals/benchmarks.md) explains the method and what the figures do not show.
END

# Rounds to three significant digits and separates thousands: 35,100 or 4.20.
sub number {
    my $value = sprintf '%.3g', $_[0];
    my $text  = sprintf '%.*f', $value >= 100 ? 0 : $value >= 10 ? 1 : $value >= 1 ? 2 : 3, $value;
    1 while $text =~ s/^(\d+)(\d{3})/$1,$2/;
    return $text;
}

sub range { return number(min @_) . '–' . number(max @_) }

sub wrapped {
    my ($first_indent, $indent, $text) = @_;
    local ($Text::Wrap::columns, $Text::Wrap::unexpand) = (101, 0);
    return Text::Wrap::wrap($first_indent, $indent, $text) . "\n";
}

sub paragraph { return wrapped('', '', "@_") . "\n" }
sub facts     { return join '', pairmap { wrapped('- ', '  ', "$a: $b") } @_ }

# The first $text_columns columns are aligned left, and the others right.
sub table {
    my ($text_columns, $head, @rows) = @_;
    my $rule = [map { $_ < $text_columns ? '---' : '--:' } 0 .. $#$head];
    return join('', map { '| ' . join(' | ', @$_) . " |\n" } $head, $rule, @rows) . "\n";
}

# Rewrites the file with $text as the section $title. The file keeps those of its other sections
# that @$titles names, in that order.
sub replace_section {
    my ($path, $titles, $title, $text) = @_;
    my %sections;
    if (open my $old, '<:encoding(UTF-8)', $path) {
        local $/;
        %sections = <$old> =~ /^## ([^\n]+)\n\n(.*?\n)(?=\n## |\z)/msg;
    }
    $sections{$title} = $text;
    open my $new, '>:encoding(UTF-8)', "$path.new" or die "cannot create $path.new: $!\n";
    print $new $HEAD, map {"\n## $_\n\n$sections{$_}"} grep { $sections{$_} } @$titles;
    close($new) && rename("$path.new", $path) or die "cannot write $path: $!\n";
}

1;
