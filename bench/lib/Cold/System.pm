# What the systems of Figures::Cold have in common: the keys, and three servers that each run in a
# control group.
#
# An object has the settings of Figures::Cold, a `name`, and `home`, the directory of its data. A
# subclass provides load, start, stop, store_bytes, elections, requests (the command of a load
# generator), warm, and a method work_KIND for each kind of work that it can do.
#
# Such a method returns a hash, whose members are all optional:
#   script      shell code that is repeated until the time is over
#   command     a load generator, instead of a script
#   is_running  the servers do the work themselves, so they are not idle before it
#   amount      computes the work done from the lines and bytes that the script has printed
#   progress    returns the work done so far, instead of `amount`
#   unit        of that work
#   begin, end  called before and after the measured time
package Cold::System;
use strict;
use warnings;
use List::Util qw(shuffle sum);
use Bench::Process qw(at_end free_port spawn stop_children);
use Cairn::Cgroup;
use Figures::Common qw(output_of write_file);

our ($VALUE_BYTES, $HOT_KEYS, $ROWS_PER_TAG) = (900, 1000, 100);

# Kept data needs the same ports again. No outgoing connection takes a port of this address.
my $HOST = '127.0.0.83';

my $EVICT = <<'END';
import os, sys
for path in sys.argv[1:]:
    with open(path) as file:
        os.fdatasync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
END

sub new {
    my ($class, $run, %with) = @_;
    my $self = bless { %$run, %with, pids => [], groups => [] }, $class;
    at_end(sub { $self->stop });
    return $self;
}

sub address {
    my ($self, $i) = @_;
    my $path = "$self->{home}/ports";
    write_file($path, join ' ', map { free_port() } 1 .. 6) if !-e $path;
    $self->{ports} //= [split ' ', output_of($self, 'cat', $path)];
    return "$HOST:$self->{ports}[$i]";
}

sub endpoints { return join ',', map { $_[0]->address($_) } 0 .. 2 }
sub tags      { return $_[0]{keys} / $ROWS_PER_TAG }

# Calls $store->(key, value) for the keys below ordered/ or random/, in the order of that name. The
# rows of a `tag` are far apart, and every hundredth row has the same `lot`.
sub each_record {
    my ($self, $order, $store) = @_;
    srand 1;
    my @numbers = 0 .. $self->{keys} - 1;
    my $letters = join '', map { chr 97 + rand 26 } 1 .. 1 << 20;
    for my $i ($order eq 'random' ? shuffle @numbers : @numbers) {
        my $head = sprintf '{"tag":%d,"lot":%d,"pad":"', $i % $self->tags, $i % 100;
        my $pad  = substr $letters, rand(length($letters) - $VALUE_BYTES), $VALUE_BYTES - 2 - length $head;
        $store->(sprintf('%s/%012d', $order, $i), qq($head$pad"}));
    }
}

# A cached page counts for the group that has read it, so the files must not be cached at the start.
sub make_groups {
    my ($self, $directory, %limits) = @_;
    output_of($self, 'find', $directory, qw(-type f -exec python3 -c), $EVICT, qw({} +));
    $self->{groups} = [map { Cairn::Cgroup->new(disk => $directory, %limits) } 0 .. 2];
}

sub start_server {
    my ($self, $i, @command) = @_;
    my $group = $self->{groups}[$i];
    $self->{pids}[$i] = spawn("$self->{scratch}/$self->{name}$i.log", $group ? $group->launcher : (), @command);
}

sub stop {
    my ($self) = @_;
    $_->limit_reads(0) for @{ $self->{groups} };
    stop_children(splice @{ $self->{pids} });
    $_->drop_cache for splice @{ $self->{groups} };
}

# Called many times a second during a measurement.
sub poll { }

# The totals of all servers. `faults` are the major page faults of their first threads.
sub counts {
    my ($self) = @_;
    my @reads  = map { [$_->reads] } @{ $self->{groups} };
    my $faults = 0;
    for my $pid (@{ $self->{pids} }) {
        open my $stat, '<', "/proc/$pid/task/$pid/stat" or die "process $pid is gone\n";
        my ($state, $major) = (split ' ', <$stat>)[2, 11];
        die "a server has ended, perhaps for lack of memory\n" if $state eq 'Z';
        $faults += $major;
    }
    return (faults => $faults, reads => sum(map { $_->[0] } @reads), bytes => sum(map { $_->[1] } @reads));
}

sub work_idle { return {} }

sub work_gets {
    my ($self, $order) = @_;
    return { unit => 'gets',
        command => [$self->requests($self->endpoints, $self->{seconds}, '--prefix', "$order/", '--keys', $self->{keys},
            qw(--read-share 1 --clients 32))] };
}

1;
