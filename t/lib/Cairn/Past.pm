package Cairn::Past;

# Runs `cairn` for the tests of history and undo, on a cluster that it starts.
#
#   start_cluster();
#   cairn(qw(put a 1));                              # returns stdout, and dies on failure
#   my ($exit, $out, $err) = attempt(qw(get b));
#   as('ann', qw(put a 2));                          # claims login:ann
#   my $id = last_transaction('a');
use strict;
use warnings;
use Carp;
use Exporter 'import';
use Cairn::Json qw(decode_json);
use Cairn::Cluster;

our @EXPORT = qw(start_cluster attempt cairn json as last_transaction contents keys_of);

my $cluster;

sub start_cluster {
    my (%options) = @_;
    return $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)], %options);
}

sub attempt { return $cluster->cairn(qw(--timeout 30s), @_); }

sub cairn {
    my ($exit, $out, $err) = attempt(@_);
    croak "cairn @_: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub json { return decode_json(cairn(qw(-o json), @_)); }

sub as {
    local $ENV{LOGNAME} = shift;
    return cairn(@_);
}

sub last_transaction { return json('log', '--limit', 1, @_)->[0]{transaction}; }

# Returns "KEY=VALUE ..." for a scan with these arguments.
sub contents { return join ' ', map { s/\t/=/r } split /\n/, cairn('scan', @_); }

# Returns the keys in a list of JSON objects, separated by spaces.
sub keys_of { return join ' ', map { $_->{key} } @{ $_[0] }; }

1;
