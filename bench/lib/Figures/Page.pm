# Reads and writes bench/RESULTS.md, which is the only record of the published runs.
#
# A run is a hash: `figures` is the Markdown that its part returned, `command` has the arguments of
# bench/figures, and the other members are the columns of @FACTS. The rest of the page comes from
# Figures::Method. A part is a hash with `name` and `title`.
package Figures::Page;
use strict;
use warnings;
use utf8;
use List::Util qw(pairkeys pairvalues uniq);
use Figures::Method;
use Figures::Results qw(table tables_in);

my @FACTS = (
    cairn   => 'Cairn (commit)',
    peers   => 'Other programs',
    machine => 'Machine',
    started => 'Started, UTC',
    fsync   => 'fsync, µs',
    load    => 'Load',
    busy    => 'CPU',
    steal   => 'Steal',
);
my ($RUNS_TITLE, $METHOD_LEAD) = ('Runs and machines', '**Method.** ');
my $RELEASES_LEAD = 'Measured with Cairn ';

# Returns the runs that a page records, by the names of their parts.
sub parse {
    my ($parts, $page) = @_;
    my %sections = $page =~ /^## ([^\n]+)\n\n(.*?)(?=^## |\z)/msg;
    my $record   = $sections{$RUNS_TITLE} // return {};
    my %machines = $record =~ /^- Machine (\w+): (.*)/mg;
    my %titles   = map { $_->{name} => $_->{title} } @$parts;
    my (undef, @rows) = map {@$_} tables_in($record);
    my %runs;
    for my $row (@rows) {
        my ($command, $name) = shift(@$row) =~ /`(.*?(\w+))`/;
        my $title = $titles{$name} // next;
        my %run   = (command => $command, map { $_ => shift @$row } pairkeys @FACTS);
        $run{machine} = $machines{ $run{machine} };
        $run{figures} = $sections{$title} // die "the run of $name has no section \"$title\"\n";
        $run{figures} =~ s/^\Q$METHOD_LEAD\E.*//ms;
        $run{figures} =~ s/\A\Q$RELEASES_LEAD\E.*\n\n//;
        $runs{$name} = \%run;
    }
    return \%runs;
}

# Parts are repeated one by one, so "this release" and "previous" can differ between sections.
sub releases_of {
    my ($run)      = @_;
    my ($previous) = $run->{peers} =~ /\bCairn ([^\s,]+)/;
    return $RELEASES_LEAD . $run->{cairn} =~ s/ \(.*//r
        . ($previous ? ", whose previous release is $previous" : '') . ".\n\n";
}

sub render {
    my ($parts, $runs) = @_;
    my @measured = grep { $runs->{ $_->{name} } } @$parts;
    my @machines = uniq map { $runs->{ $_->{name} }{machine} } @measured;
    my $letter   = 'A';
    my %letters  = map { $_ => $letter++ } @machines;

    my $page = "$Figures::Method::HEAD\n";
    my @rows;
    for my $part (@measured) {
        my %run    = %{ $runs->{ $part->{name} } };
        my $method = $Figures::Method::OF_PART{ $part->{name} };
        $page .= "## $part->{title}\n\n" . releases_of(\%run) . $run{figures} =~ s/\n*\z/\n\n/r;
        $page .= "$METHOD_LEAD$method\n" if $method;

        my $anchor = lc $part->{title} =~ s/[^\w -]//gr =~ tr/ /-/r;
        $run{machine} = $letters{ $run{machine} };
        push @rows, ["[`$run{command}`](#$anchor)", @run{ pairkeys @FACTS }];
    }
    return "$page## $RUNS_TITLE\n\n$Figures::Method::RUNS\n"
        . table(5, ['Part', pairvalues @FACTS], @rows)
        . join '', map {"- Machine $letters{$_}: $_\n"} @machines;
}

# Rewrites the file with the runs %new in place of those of the same parts. Returns all its runs.
sub update {
    my ($path, $parts, %new) = @_;
    my $page = '';
    if (-e $path) {
        open my $old, '<:encoding(UTF-8)', $path or die "cannot read $path: $!\n";
        $page = do { local $/; <$old> };
    }
    my %runs = (%{ parse($parts, $page) }, %new);
    replace_file($path, render($parts, \%runs));
    return \%runs;
}

sub replace_file {
    my ($path, $text) = @_;
    open my $new, '>:encoding(UTF-8)', "$path.new" or die "cannot create $path.new: $!\n";
    print $new $text;
    close($new) && rename("$path.new", $path) or die "cannot write $path: $!\n";
}

1;
