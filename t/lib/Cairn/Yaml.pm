package Cairn::Yaml;

# Reads YAML with Python's parser, because Perl's do not know the merge keys of the Compose file.
use strict;
use warnings;
use Exporter 'import';
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw(read_yaml);

# Returns the documents of a file.
sub read_yaml {
    my ($path) = @_;
    my $program = 'import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1], "rb")))))';
    my ($exit, $out, $err) = run_command([ '/usr/bin/python3', '-c', $program, $path ]);
    die "cannot read $path: $err" if $exit ne '0';
    return @{ decode_json($out) };
}

1;
