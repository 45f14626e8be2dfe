package Cairn::Api;

# A cluster of three nodes with HTTP ports, for tests whose clients are Python programs.
#
#   my $api = Cairn::Api->new;    # skips the test if a Python package is missing
#   $api->converse(['t/lib/client.py', $api->addresses], stop => sub { $api->cluster->stop(1) });
#
# `new` generates the Python messages of proto/ and puts them on PYTHONPATH. Its options are
# `args` for the nodes, and a `launcher` that runs each node.
use strict;
use warnings;
use File::Temp qw(tempdir);
use IPC::Open2;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports);

our $PYTHON = '/usr/bin/python3';

sub new {
    my ($class, %options) = @_;
    my $probe = 'import sys, importlib.util as u; sys.exit(not all(map(u.find_spec, sys.argv[1:])))';
    plan skip_all => 'python3-grpcio or python3-jsonschema is not installed (make deps)'
        if (run_command([ $PYTHON, '-c', $probe, qw(grpc google.protobuf jsonschema) ]))[0] ne '0';
    delete @ENV{ grep { /^CAIRN_(TOKEN|USER)|_proxy$/i } keys %ENV };
    $ENV{PYTHONDONTWRITEBYTECODE} = 1;
    my $generated = tempdir(CLEANUP => 1);
    $ENV{PYTHONPATH} = join ':', $generated, $ENV{PYTHONPATH} // ();
    my ($exit, undef, $err) = run_command([ 'protoc', '--proto_path=proto', "--python_out=$generated", qw(client.proto service.proto api.proto health.proto) ]);
    die "protoc: $err" if $exit ne '0';

    my $cluster = Cairn::Cluster->new(start => 0, args => $options{args} // []);
    $cluster->launcher($_, @{ $options{launcher} // [] }) for $cluster->nodes;
    my $self = bless { cluster => $cluster, addresses => [ map {"127.0.0.1:$_"} free_ports(3) ] }, $class;
    $self->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    $cluster->wait_settled;
    for my $address ($self->addresses) {
        wait_until("$address to be ready", sub { (run_command([ 'curl', '-fsS', "$address/readyz" ]))[0] eq '0' });
    }
    $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    return $self;
}

sub cluster   { my ($self) = @_; return $self->{cluster}; }
sub addresses { my ($self) = @_; return @{ $self->{addresses} }; }
sub start     { my ($self, $n) = @_; return $self->{cluster}->start($n, '--http', $self->{addresses}[ $n - 1 ]); }

# Runs a Python program. Its lines "ok NAME" and "not ok NAME" become results. For "request ACTION",
# this runs the action and then sends the program a line.
sub converse {
    my ($self, $command, %actions) = @_;
    my $pid = open2(my $out, my $in, 'timeout', 300 + ($ENV{CAIRN_BANK_SECONDS} // 0), $PYTHON, @$command);
    while (my $line = <$out>) {
        chomp $line;
        if ($line =~ /^request (\w+)$/) {
            $actions{$1}->();
            print $in "\n";
            $in->flush;
        } elsif ($line =~ /^(not )?ok (.*)/) {
            ok(!$1, $2);
        } else {
            note $line;
        }
    }
    waitpid $pid, 0;
    is($?, 0, 'the client comes to its end');
}

1;
