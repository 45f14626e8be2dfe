package Cairn::Boot::Guide;

# A Cairn::Walkthrough on the machines of Cairn::Boot, which the option `machines` has by name.
#
# A block needs no check of its own here. Test 906 checks the effect of each, and under emulation
# every further command takes seconds.
use strict;
use warnings;
use parent 'Cairn::Walkthrough';

sub needs_checks { return 0 }

# The headings that match and have examples, sorted by their numbers.
sub headings {
    my ($self, $pattern) = @_;
    my @headings = sort grep {/$pattern/} keys %{ $self->{sections} } or die "$self->{page} has no heading $pattern";
    return @headings;
}

sub switch_on { $_[0]{machines}{ $_[1] }->power_on }

sub type {
    my ($self, $commands, @names) = @_;
    my @machines = @{ $self->{machines} }{@names};
    return map { $_->power_off; [ 0, '' ] } @machines if $commands eq "sudo systemctl poweroff\n";
    return map { [ $_->run($commands) ] } @machines;
}

1;
