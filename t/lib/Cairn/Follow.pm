package Cairn::Follow;

# Runs `cairn backup --follow` in the background, and reads its reports.
#
#   my $backup = Cairn::Follow->start($cluster, $directory, '--every', '1s');
#   my $layer = $backup->settle;    # the report of a layer that has all writes up to this call
#   is($backup->stop('TERM'), 0);
use strict;
use warnings;
use parent 'Cairn::Standby';
use Carp;
use Exporter 'import';
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Standby qw(state_of);

our @EXPORT_OK = qw(one_cycle state_under);

sub start {
    my ($class, $cluster, $directory, @options) = @_;
    return $class->SUPER::start($cluster, qw(--timeout 60s -o jsonl backup --follow), $directory, @options);
}

sub layers { return map { decode_json($_) } $_[0]->output =~ /^(\{.*\})\n/mg }

sub count { return scalar(() = $_[0]->output =~ /^\{.*\}\n/mg) }

sub wait_layers {
    my ($self, $count) = @_;
    wait_until("$count layers", sub { defined $self->result || $self->count >= $count }, 600);
    return ($self->layers)[ $count - 1 ] // croak "the backup has ended:\n", $self->output;
}

# The next layer may have its snapshot already, so this waits for the one after it.
sub settle { return $_[0]->wait_layers($_[0]->count + 2) }

# Runs the command for exactly one cycle, and returns its report.
sub one_cycle {
    my $backup = __PACKAGE__->start(@_, qw(--every 1h --retain all:10h));
    my $layer = $backup->wait_layers(1);
    $backup->stop('TERM') eq '0' or croak $backup->output;
    return { %$layer, output => $backup->output };
}

# Like state_of, for the keys under a prefix and without it. The hard links of one file have the
# first of their keys as `link`. A file whose other links were removed has none, as after a restore.
sub state_under {
    my ($cluster, $prefix, @options) = @_;
    my $state = state_of($cluster, $prefix, @options);
    my %keys = map { substr($_, length $prefix) => $state->{$_} } keys %$state;
    my %names;
    push @{ $names{ $keys{$_}{link} } }, $_ for grep { $keys{$_}{link} } sort keys %keys;
    for my $names (values %names) {
        $keys{$_}{link} = $names->[0] for @$names;
        delete $keys{ $names->[0] }{link} if @$names == 1;
    }
    return \%keys;
}

1;
