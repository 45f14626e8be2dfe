package Cairn::Short;

# Shorthands that many tests need. Those for a cluster or a PostgreSQL server use the first one that
# the test has made.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use Cairn::Cluster qw(run_command);
use Cairn::Seed qw(rand);

our @EXPORT_OK = qw(cairn try_cairn sql slurp slurp_or_empty opened pick transcript must_run);

# Runs the command line, and returns its exit status, output and errors.
sub try_cairn { return Cairn::Cluster->first->cairn(@_) }

# Runs the command line, croaks if it fails, and returns its output.
sub cairn {
    my ($exit, $out, $err) = try_cairn(@_);
    $exit eq '0' or croak "cairn @_: exit $exit: $out$err";
    return $out;
}

# Runs statements in a new session, and returns what they print, or the error.
sub sql { return Cairn::Postgres->first->value(join ";\n", @_) }

# Like run_command, but returns all that the command prints, and then "exit N" if it fails.
sub transcript {
    my ($exit, $out, $err) = run_command(@_);
    return $out . $err . ($exit eq '0' ? '' : "exit $exit");
}

# Like run_command, but croaks if the command fails, and returns its output.
sub must_run {
    my ($exit, $out, $err) = run_command(@_);
    $exit eq '0' or croak "@{ $_[0] }: exit $exit: $out$err";
    return $out;
}

# Returns a file's bytes, or croaks.
sub slurp {
    my ($path) = @_;
    open my $file, '<:raw', $path or croak "$path: $!";
    local $/;
    return readline($file) // croak "$path: $!";
}

# The same for a file that may be missing, such as a log.
sub slurp_or_empty { local $@; return eval { slurp(@_) } // '' }

# Opens a file with the flags of sysopen, or croaks.
sub opened {
    my ($path, $flags) = @_;
    sysopen my $file, $path, $flags or croak "$path: $!";
    return $file;
}

# Returns one of its arguments at random. The test must use Cairn::Seed.
sub pick { return $_[ rand @_ ] }

1;
