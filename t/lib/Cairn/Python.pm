package Cairn::Python;

# Makes `import cairn` find the package of this checkout, and the library of the build under test.
use strict;
use warnings;
use Cwd qw(abs_path);
use Exporter 'import';
use Test::More;
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw($PYTHON unittests);
our $PYTHON    = -x '/usr/bin/python3' ? '/usr/bin/python3' : 'python3';

my $build = abs_path($ENV{BUILD} // 'build');
plan skip_all => 'Python cannot load a library with sanitizers' if $build =~ /san-/;
@ENV{qw(PYTHONPATH CAIRN_LIBRARY PYTHONDONTWRITEBYTECODE)} = (abs_path('python'), "$build/lib/libcairn.so.1", 1);

# Runs a file of unittest cases. An exception that Python could only print is a failure too.
sub unittests {
    my ($file) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($exit, $out, $err) = run_command([ $PYTHON, qw(-X faulthandler -m unittest -v), $file ], timeout => 500);
    note $out if $out;
    my $is_clean = $exit eq '0' && $err =~ /^Ran [1-9].*\n\nOK\n\z/m && $err !~ /Traceback|Exception ignored/;
    ok($is_clean, $file) ? note $err : diag "exit $exit\n$err";
}

1;
