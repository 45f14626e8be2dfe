# Draws the README's chart from the runs in bench/RESULTS.md: Cairn's speed divided by a peer's.
#
# The scale is logarithmic, so that half the speed looks as large as twice the speed. The chart has
# its own background, because an image cannot know the color of the page that shows it.
package Figures::Chart;
use strict;
use warnings;
use utf8;
use List::Util qw(first max min);
use Figures::Results qw(tables_in);

# Each bar has a label, the peer, the part that measures it, and the first cells of its row. The
# README's table has the same rows.
our @BARS = (
    ['SQL: the newest 20 rows *',  'postgres_fdw', 'everyday', 'the newest 20'],
    ['The same beside a writer *', 'postgres_fdw', 'everyday', 'the newest 20, beside a writer'],
    ['The same while they change *', 'postgres_fdw', 'everyday',
        'the newest 20, while a writer changes them'],
    ['SQL: UPDATE by key *',  'postgres_fdw, quorum', 'everyday', 'UPDATE by key'],
    ['SQL: claiming a job *', 'Native, quorum',       'everyday', 'a claim that updates, 4 clients'],
    ['Unpacking a file with tar *',  'sshfs, synced', 'files', 'tar x, per file'],
    ['Replacing a file by rename *', 'sshfs, synced', 'files', 'replace by rename'],
    ['SQLite WAL commit, 100 MiB file', 'MooseFS', 'sqlite', '100 MiB', 'WAL commit'],
    ['Its checkpoint of 100 commits',   'MooseFS', 'sqlite', '100 MiB', 'checkpoint of 100 commits'],
    ['nginx: 200 uncached photos',      'MooseFS', 'apps',   'nginx serves 200 photos, cold'],
    ['Puts, TLS, 50 clients',              'etcd', 'tls', 'put, 50 clients'],
    ['Linearizable gets, TLS, 50 clients', 'etcd', 'tls', 'get, 50 clients'],
);
my %PEER_NAMES = (
    'postgres_fdw, quorum' => 'postgres_fdw with standbys',
    'Native, quorum'       => 'PostgreSQL with standbys',
    'sshfs, synced'        => 'sshfs with syncs',
);
my ($WIDTH, $TOP, $ROW_HEIGHT) = (820, 68, 30);
my ($BARS_LEFT, $BARS_RIGHT) = (540, 760);
my ($INK, $FAINT, $FASTER, $SLOWER) = ('#1f2328', '#59636e', '#0969da', '#bc4c00');

# Returns a system's speed in the row that begins with @cells. A table has rates or times, and it
# has either a column for each system, or the column "System" before the figure.
sub speed {
    my ($figures, $system, @cells) = @_;
    for my $table (tables_in($figures)) {
        my ($head, @rows) = @$table;
        my @wanted = (@cells, (grep { $_ eq 'System' } @$head) ? $system : ());
        my $row    = first { @$_ > @wanted && "@$_[keys @wanted]" eq "@wanted" } @rows or next;
        my $column = @wanted > @cells ? @wanted : first { $head->[$_] eq $system } keys @$head;
        my $value  = $row->[ $column // next ] =~ tr/,//dr;
        return $value     if grep {m{/s$}} @$head;
        return 1 / $value if grep { $_ eq 'Time, ms' } @$head;
    }
    die "cannot draw the chart: the results have no figure of $system for \"@cells\"\n";
}

sub ratio {
    my ($runs, undef, $peer, $part, @cells) = @_;
    my $figures = $runs->{$part}{figures};
    return speed($figures, 'Cairn', @cells) / speed($figures, $peer, @cells);
}

sub text {
    my ($x, $y, $anchor, $color, $text) = @_;
    return sprintf qq{  <text x="%.0f" y="%d" text-anchor="%s" fill="%s">%s</text>\n},
        $x, $y, $anchor, $color, $text;
}

# One row, whose bar reaches from $axis to $end.
sub row {
    my ($y, $axis, $end, $ratio, $label, $peer) = @_;
    my ($color, $anchor, $gap) = $ratio >= 1 ? ($FASTER, 'start', 6) : ($SLOWER, 'end', -6);
    return text(16, $y + 20, 'start', $INK, $label)
        . text(260, $y + 20, 'start', $FAINT, 'vs. ' . ($PEER_NAMES{$peer} // $peer))
        . sprintf(qq{  <rect x="%.1f" y="%d" width="%.1f" height="18" fill="%s"/>\n},
            min($axis, $end), $y + 6, abs($end - $axis), $color)
        . text($end + $gap, $y + 20, $anchor, $INK, sprintf '%.*f×', $ratio >= 1 ? 1 : 2, $ratio);
}

# Returns the SVG for the runs of Figures::Page. A part that has not run yet has no bars.
sub draw {
    my ($runs) = @_;
    my @bars   = grep { $runs->{ $_->[2] } } @BARS;
    my @ratios = map { ratio($runs, @$_) } @bars;
    my ($low, $high) = (log min(0.5, @ratios), log max(2, @ratios));
    my ($axis, @ends) =
        map { $BARS_LEFT + ($BARS_RIGHT - $BARS_LEFT) * (log($_) - $low) / ($high - $low) } 1, @ratios;
    my $bottom = $TOP + $ROW_HEIGHT * @bars;
    my $height = $bottom + 40;
    my $title  = "Cairn's speed as a multiple of another system's";
    return <<END
<svg xmlns="http://www.w3.org/2000/svg" width="$WIDTH" height="$height" viewBox="0 0 $WIDTH $height"
     role="img" font-family="Helvetica, Arial, sans-serif" font-size="14">
  <!-- `make figures` draws this file from bench/RESULTS.md; do not edit it. -->
  <title>$title</title>
  <rect width="$WIDTH" height="$height" rx="8" fill="#f6f8fa"/>
  <text x="16" y="30" font-size="16" font-weight="bold" fill="$INK">$title</text>
END
        . text($axis - 8, $TOP - 8, 'end',   $SLOWER, 'Cairn is slower')
        . text($axis + 8, $TOP - 8, 'start', $FASTER, 'Cairn is faster')
        . join('', map { row($TOP + $ROW_HEIGHT * $_, $axis, $ends[$_], $ratios[$_], @{ $bars[$_] }) }
            keys @bars)
        . sprintf(qq{  <path d="M%.1f %dV%d" stroke="$INK"/>\n}, $axis, $TOP - 22, $bottom)
        . text(16, $bottom + 24, 'start', $FAINT,
            'Nodes and clients share one machine. The scale is logarithmic. * With simulated delays of links and syncs.')
        . "</svg>\n";
}

1;
