# Reads the tables that the programs are built from, for the generators of the manual pages
# (mk/man/pages) and of the reference (mk/reference). Each reader returns one hash per row, and dies
# on input that it does not understand, so that no row is silently dropped.
package Tables;

use strict;
use warnings;
use Encode qw(decode_utf8);
use File::Basename qw(dirname);
use JSON::PP;

my $root   = dirname(__FILE__) . '/../..';
my $string = qr/"(?:[^"\\]|\\.)*"/;

# Takes the arguments of open() and returns the whole file, or the command's output, as characters.
sub read_text {
    my ($mode, @source) = @_;
    open my $in, $mode, @source or die "@source: $!\n";
    my $text = do { local $/; <$in> };
    close $in or die "@source failed\n";
    return decode_utf8($text);
}

# Returns the value of one or more adjacent C string literals. Other text is returned unchanged.
sub unquote {
    my ($text) = @_;
    return $text if $text !~ /^"/;
    return join('', map { substr $_, 1, -1 } $text =~ /$string/g) =~ s/\\(.)/$1/gr;
}

# Returns the MACRO(...) lines of a file in src/tbl, with the arguments named by @fields.
sub rows {
    my ($file, $macro, @fields) = @_;
    my @rows;
    for my $line (grep { /^$macro\(/ } split /\n/, read_text('<', "$root/src/tbl/$file")) {
        my @values = substr($line, length "$macro(") =~ /\G($string|\w+)(?:, |\)$)/g;
        @values == @fields or die "src/tbl/$file: cannot parse: $line\n";
        push @rows, { map { $fields[$_] => unquote($values[$_]) } 0 .. $#fields };
    }
    return @rows;
}

sub version {
    read_text('<', "$root/src/base/version.h") =~ /CAIRN_VERSION "(.*)"/ or die "no version\n";
    return $1;
}

# The options of cairnd. An option that starts a group has the group's heading in `group`.
sub params {
    my %titles = map { $_->{field} => $_->{title} } rows(qw(params.def PARAM_GROUP field title));
    my @params = rows(qw(params.def PARAM field name kind default min max when argument help));
    for my $param (@params) {
        $param->{group}    = $titles{ $param->{field} };
        $param->{variable} = 'CAIRN_' . uc($param->{name}) =~ tr/-/_/r;
        $param->{default} .= 'ms' if $param->{kind} eq 'MS' && $param->{default} =~ /^\d+$/;
    }
    return @params;
}

sub errors { return rows(qw(errors.def ERROR name number retry http errno sqlstate exit text)) }

# The metrics of metrics.def. `exported` is the Prometheus name, formed as in src/door/node_pages.c.
sub node_metrics {
    my @metrics = rows(qw(metrics.def METRIC name type text));
    for my $metric (@metrics) {
        my $suffix = $metric->{type} eq 'COUNTER' ? '_total' : '';
        $metric->{exported} = 'cairn_' . ($metric->{name} =~ s/_[um]s$/_seconds/r) . $suffix;
        $metric->{type}     = lc $metric->{type};
    }
    return @metrics;
}

# The metrics that only /metrics has. They have no table: these are the calls of write_head().
sub http_metrics {
    my $text = read_text('<', "$root/src/door/node_pages.c");
    my @metrics;
    while ($text =~ /write_head\(\s*out,\s*"(\w+)",\s*"(\w+)",\s*((?:$string\s*)+)\)/g) {
        my ($name, $type, $help) = ($1, $2, $3);
        push @metrics, { exported => "cairn_$name", type => $type, text => unquote($help) };
    }
    my $calls = () = $text =~ /write_head\(\s*out,\s*"/g;
    $calls > 0 && @metrics == $calls or die "src/door/node_pages.c: cannot parse write_head()\n";
    return @metrics;
}

# The output of `cairn help -o json`, without the commands and options that are not implemented.
sub command_line {
    my ($bin) = @_;
    my $help = JSON::PP->new->decode(read_text('-|', "$bin/cairn", 'help', '-o', 'json'));
    $help->{commands} = [ grep { $_->{available} // 1 } @{ $help->{commands} } ];
    for my $owner ($help, @{ $help->{commands} }) {
        $owner->{options} = [ grep { $_->{help} ne 'not available yet' } @{ $owner->{options} } ];
    }
    return $help;
}

# The options in `cairn-fuse --help`. An option is indented by two spaces. Its description follows
# on the same line, on further indented lines, or both.
sub mount_options {
    my ($bin) = @_;
    my @options;
    for (split /\n/, read_text('-|', "$bin/cairn-fuse", '--help')) {
        if (/^  (-\S.*?)(?:  +(\S.*))?$/) {
            push @options, { usage => $1, help => $2 };
        } elsif (@options && /^   +(\S.*)$/) {
            $options[-1]{help} = join ' ', $options[-1]{help} // (), $1;
        }
    }
    @options or die "cairn-fuse --help: no options found\n";
    return @options;
}

1;
