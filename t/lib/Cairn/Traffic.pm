package Cairn::Traffic;

# Counts the bytes on a mount's connections to the nodes.
use strict;
use warnings;
use Exporter 'import';
use List::Util qw(sum0);
use Cairn::Short qw(must_run);

our @EXPORT_OK = qw(traffic fetched fetched_again);

sub connections {
    my $pid   = $_[0]->pid;
    my @lines = grep {/\bpid=$pid,/} split /\n/, must_run([qw(ss -HOtinp)]) or die 'the mount has no connection';
    return { map { (split)[3] => {/\bbytes_(received|acked):(\d+)/g} } @lines };
}

# Returns the bytes that the mount receives during the function, and those that it sends.
sub traffic {
    my ($mount, $function) = @_;
    my $before = connections($mount);
    $function->();
    my $after = connections($mount);
    return map {
        my $count = $_;
        sum0 map { ($after->{$_}{$count} // 0) - ($before->{$_}{$count} // 0) } keys %$after;
    } qw(received acked);
}

sub fetched { return (traffic(@_))[0] }

# For work that should find everything cached. A stall of the machine can end a lease, and then spoils
# two rounds: one drops the pages, and the next fills them. So this allows up to three.
sub fetched_again {
    my $bytes = fetched(@_);
    $bytes > 32_768 and $bytes = fetched(@_) for 1, 2;
    return $bytes;
}

1;
