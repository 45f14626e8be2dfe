#!/usr/bin/perl
# Shows that a table with format 'csv' returns the same rows as COPY, for random files and options.
# The reader works in blocks of 64 KiB. In each round, padding moves a block border across every byte
# of some random records, so that it falls inside quotes, escapes, CRLF and characters. The last
# round has a file of several chunks. Set SEED and ROUNDS for other and longer runs.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Encode qw(encode);
use Test::More;
use Cairn::Cluster;
use Cairn::FileTables qw(answer define_table);
use Cairn::Mount qw(write_bytes);
use Cairn::Postgres;
use Cairn::Seed;

my $BLOCK = 64 << 10;
my ($seed, $rounds) = (test_seed, $ENV{ROUNDS} // 8);
note "SEED=$seed";
my $cluster  = Cairn::Cluster->new(standalone => 1);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

sub any { return $_[rand @_] }

# PostgreSQL's name, Perl's name, and characters. In Shift JIS, these end in a backslash and a bar.
my @ENCODINGS = (
    ['UTF8',    'UTF-8',      "\x{eb}",   "\x{20ac}", "\x{1f600}"],
    ['UTF16LE', 'UTF-16LE',   "\x{220a}", "\x{0d2c}", "\x{1f600}"],
    ['SJIS',    'cp932',      "\x{8868}", "\x{30dd}"],
    ['LATIN1',  'ISO-8859-1', "\x{eb}",   "\x{ff}"],
);

sub random_field {
    my ($style) = @_;
    return $style->{null} if rand() < 0.15;
    my ($quote, $escape, $delimiter) = @$style{qw(quote escape delimiter)};
    my $value = join '', map { any('a', ' ', "\n", "\r", "\r\n", '"', '\\', $quote, $delimiter, @{ $style->{letters} }) }
        1 .. rand 5;
    return $value if $value !~ /[\r\n\Q$quote$delimiter\E]/ && rand() < 0.7;
    return $quote . $value =~ s/([\Q$quote$escape\E])/$escape$1/gr . $quote;
}

sub random_records {
    my ($style, $count) = @_;
    return join '', map {
        join($style->{delimiter}, int rand 1000, map { random_field($style) } 1, 2) . $style->{end}
    } 1 .. $count;
}

# Repeats the records, each time one byte further across a block border.
sub across_borders {
    my ($style, $encoding, $records) = @_;
    my $unit = length encode($encoding, 'x');
    my ($head, $text, $size) = ("0$style->{delimiter}$style->{delimiter}", '', 0);
    my $bytes = length encode($encoding, $records);
    for (my $shift = 0; $shift < $bytes; $shift += $unit) {
        my $start   = $BLOCK * (1 + $shift / $unit) - $shift;
        my $padding = ($start - $size) / $unit - length($head . $style->{end});
        $text .= $head . 'x' x $padding . $style->{end} . $records;
        $size = $start + $bytes;
    }
    return $text;
}

for my $round (1 .. $rounds) {
    my ($name, $encoding, @letters) = @{ $ENCODINGS[$round % @ENCODINGS] };
    my %style = (delimiter => any(',', ';', "\t", '|'), quote => any('"', '"', '`'),
        null => any('', '', 'NULL'), end => any("\n", "\r\n", "\r\n", "\r"), letters => \@letters);
    $style{escape} = any($style{quote}, '\\');
    my $text = across_borders(\%style, $encoding, random_records(\%style, 3));
    $text .= random_records(\%style, 500) x ($round == $rounds ? 700 : 1);
    $text =~ s/\Q$style{end}\E\z// if rand() < 0.5;

    # COPY has no UTF-16.
    my @for_copy = $name eq 'UTF16LE' ? @{ $ENCODINGS[0] } : ($name, $encoding);
    my $copy     = "$postgres->{folder}/file.csv";
    write_bytes($copy, encode($for_copy[1], $text));
    my ($exit, undef, $err) = $cluster->cairn('put', 'file.csv', { input => encode($encoding, $text) });
    $exit eq '0' or die $err;
    my $options = join ', ', "format 'csv'", map {"$_ '$style{$_}'"} qw(delimiter quote escape null);
    define_table('ours', "line int OPTIONS (role 'line'), n int, a text, b text", "$options, encoding '$name'");
    my $digest = 'count(*), md5(string_agg(md5((n, a, b)::text), \'\' ORDER BY line))';
    my ($ours, $theirs) = split /\n/, answer(<<END), 2;
CREATE TEMPORARY TABLE theirs (line serial, n int, a text, b text);
COPY theirs (n, a, b) FROM '$copy' ($options, encoding '$for_copy[0]');
SELECT $digest FROM ours;
SELECT $digest FROM theirs;
END
    like($theirs, qr/^\d{3,}\|\w+$/, "round $round: COPY reads the file");
    is($ours, $theirs, "round $round: $name, " . length($text) . ' characters');
}

done_testing;
