package Cairn::FileTables;

# Helpers for the tests of file tables (format 'csv', 'jsonl' and 'lines'). They use the PostgreSQL
# that Cairn::Postgres has started, and its table kvb.
#
#   put_files('logs/a.csv' => "1,x\n");
#   define_table('t', 'id int, name text', "prefix 'logs/', format 'csv'");
#   is(answer('TABLE t'), '1|x');
use strict;
use warnings;
use Carp;
use Exporter 'import';
use IO::Compress::Gzip qw(gzip);
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw(answer define_table gzipped put_files);

# Returns the rows, with ~ for NULL, followed by the warnings and the error.
sub answer {
    my ($sql) = @_;
    local $ENV{PGCLIENTENCODING} = 'UTF8';
    my (undef, $out, $err) =
        run_command([qw(psql -XqAt -v ON_ERROR_STOP=1 -P null=~)], input => $sql, timeout => 120);
    return "$out$err" =~ s/\n\z//r;
}

sub must_be_silent {
    my $said = answer("SET client_min_messages = warning; $_[0]");
    croak $said if $said ne '';
}

sub define_table {
    my ($name, $columns, $options) = @_;
    must_be_silent("SET client_min_messages = error; DROP FOREIGN TABLE IF EXISTS $name;"
            . "CREATE FOREIGN TABLE $name ($columns) SERVER cairn OPTIONS ($options)");
}

sub gzipped {
    my ($text) = @_;
    gzip(\$text, \my $bytes, Minimal => 1) or croak 'gzip failed';
    return $bytes;
}

# Takes pairs of a key and its bytes. The keys must be new.
sub put_files {
    my (%files) = @_;
    my $rows = join '', map { sprintf "\\\\x%s\t\\\\x%s\n", unpack('H*', $_), unpack('H*', $files{$_}) }
        sort keys %files;
    must_be_silent("COPY kvb FROM STDIN;\n$rows\\.\n");
}

1;
