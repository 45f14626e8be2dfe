package Cairn::Python;

# Makes `import cairn` find the package of this checkout, and the library of the build under test.
use strict;
use warnings;
use Cwd qw(abs_path);
use Exporter 'import';
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Pki qw(cert files);

our @EXPORT_OK = qw($PYTHON behaviour_tests on_cluster unittests);
our $PYTHON    = -x '/usr/bin/python3' ? '/usr/bin/python3' : 'python3';

my $build = abs_path($ENV{BUILD} // 'build');
plan skip_all => 'Python cannot load a library with sanitizers' if $build =~ /san-/;
@ENV{qw(PYTHONPATH CAIRN_LIBRARY PYTHONDONTWRITEBYTECODE)} = (abs_path('python'), "$build/lib/libcairn.so.1", 1);

# Runs a file or a module of unittest cases. An exception that Python could only print is a failure too.
sub unittests {
    my ($file) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($exit, $out, $err) = run_command([ $PYTHON, qw(-X faulthandler -m unittest -v), $file ], timeout => 500);
    note $out if $out;
    my $is_clean = $exit eq '0' && $err =~ /^Ran [1-9].*\n\nOK\n\z/m && $err !~ /Traceback|Exception ignored/;
    ok($is_clean, $file) ? note $err : diag "exit $exit\n$err";
}

# Runs the files on three new nodes, which they may stop.
sub on_cluster {
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 4)]);
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    local $ENV{NODE_PIDS}       = join ' ', map { $cluster->pid($_) } $cluster->nodes;
    unittests($_) for @_;
    $cluster->kill9($_) for $cluster->nodes;
}

# Runs the tests that every client must pass: on three nodes, on one that remembers few changes, and
# on one with TLS and users.
sub behaviour_tests {
    my ($package) = @_;
    on_cluster(map {"$package.test_$_"} qw(calls processes outages));
    {
        my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 1 --watch-bytes 64KiB)]);
        local $ENV{CAIRN_ENDPOINTS} = $node->endpoints;
        unittests("$package.test_volume");
    }

    my $pki = $ENV{PKI} = Cairn::Pki::directory();
    for ([ 'ca' ], [qw(node n1 127.0.0.1)], [qw(client admin)], [qw(client shop)]) {
        my ($exit, undef, $err) = cert(@$_, '--dir', $pki);
        $exit eq '0' or die "cairn cert @$_: $err";
    }
    my $secure;
    {
        local @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = map {"$pki/$_"} qw(ca.crt admin.crt admin.key);
        $secure = Cairn::Cluster->new(nodes => 1, timeout => '60s', args => [ qw(--partitions 1), files('n1') ]);
        for ([qw(admin --admin --keep-open)], [ qw(shop --read shop/ --write shop/ --write inbox/ --save), "$pki/shop.token" ]) {
            my ($exit, undef, $err) = $secure->cairn(qw(user add), @$_);
            $exit eq '0' or die "cairn user add @$_: $err";
        }
    }
    $ENV{NODE} = $secure->endpoints;
    delete $ENV{CAIRN_ENDPOINTS};
    unittests("$package.test_access");
}

1;
