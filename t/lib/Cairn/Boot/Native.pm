package Cairn::Boot::Native;

# A machine that runs the guests' Debian without emulation, in namespaces (t/boot/native-init). Its
# sshd, sudo and apt are real, but systemctl is the stand-in of t/lib/machine. So it can follow the
# guides, but shows nothing about booting: it starts only its node, and never shuts down.
use strict;
use warnings;
use parent 'Cairn::Boot::Machine';
use Cairn::Network;

sub start {
    my ($self) = @_;
    $self->clear_console;
    $self->spawn(machine => qw(env -i PATH=/usr/sbin:/usr/bin unshare --net --mount --uts --ipc --pid --fork --kill-child),
        't/boot/native-init', $self->name, "$ENV{BOOT_IMAGE}/root", $self->{dir});
}

sub await_sshd {
    my ($self) = @_;
    $self->await_console(qr/^ready$/m);
    my $pid = $self->{pids}{machine};
    Cairn::Network::ip(qw(link add), $self->name, qw(up master switch type veth peer name eth0),
        address => $self->mac_address, netns => $pid);
    $self->{has_link} = 1;
    system(qw(nsenter --net --target), $pid, qw(sh -ec), 'ip address add $0/24 dev eth0; ip link set eth0 up',
        $self->address) == 0 or die 'cannot connect ', $self->name;
}

# This does not wait for the node, which is ready only with a majority.
sub power_on {
    my ($self) = @_;
    $self->SUPER::power_on;
    $self->must('sudo setsid --fork systemctl start cairnd >/dev/null 2>&1');
}

# The link goes first, so that no peer is told.
sub pull_plug {
    my ($self) = @_;
    Cairn::Network::ip(qw(link delete), $self->name) if delete $self->{has_link};
    $self->SUPER::pull_plug;
}

sub power_off { $_[0]->pull_plug }

1;
