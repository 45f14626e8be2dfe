# The part of bench/figures that compares lone calls from Python with those from C, and with etcd's
# client for Python.
package Figures::Python;
use strict;
use warnings;
use utf8;
use Cwd qw(abs_path);
use JSON::PP qw(decode_json);
use Figures::Common qw(median output_of);
use Figures::KeyValue;
use Figures::Results qw(number paragraph table);

sub measure {
    my ($run) = @_;
    my ($lib, $program) = (abs_path("$run->{programs}/lib"), "$run->{scratch}/calls");
    output_of($run, qw(cc -O2 -Isrc bench/calls.c -o), $program, "$lib/libcairn.so.1", "-Wl,-rpath,$lib");
    local @ENV{qw(PYTHONPATH CAIRN_LIBRARY)} = ('python', "$lib/libcairn.so.1");

    my @systems = Figures::KeyValue::start($run, 'etcd');
    my $times   = decode_json(output_of($run, qw(/usr/bin/python3 -B bench/calls.py), $program,
        (map { $_->{endpoint} } @systems), $run->{smoke} ? 6 : 60));
    Figures::KeyValue::stop(@systems);

    my @rows;
    for my $call (qw(get put)) {
        my ($c, $python, $etcd) = map { median(@$_) } @{ $times->{$call} }{qw(c python etcd)};
        push @rows, [ $call, map { number($_) } $c, $python, $python / $c, $etcd ];
    }
    return paragraph('The time of one call, in µs.')
        . table(1, [ 'Call', 'Cairn, C', 'Cairn, Python', 'Python ÷ C', 'etcd, Python' ], @rows);
}

1;
