#!/usr/bin/perl
# Shows that a replica which `cairnd recover` replaces can leave although it knows a later term than
# the chosen one, so that its node gets a new replica.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Short qw(must_run slurp);

my $MARKER  = 'a payload in a segment';
my $cluster = Cairn::Cluster->new(nodes => 5, timeout => '60s',
    args => [qw(--partitions 1 --replicas 5 --flush-idle-ms 1h)]);

sub recover {
    must_run([ bin('cairnd'), qw(recover --accept-loss), map { $cluster->folder($_) } @_ ]);
    $cluster->start($_) for @_;
}

$cluster->wait_settled;
must($cluster, qw(put --ack all early), $MARKER);
$cluster->kill9($_) for 1 .. 5;
for (1 .. 4) {
    $cluster->start($_) for 2 .. 4;
    must($cluster, qw(put late v));
    $cluster->kill9($_) for 2 .. 4;
}

# The intact part of n2's log ends before that of n1, which has missed the elections.
for my $path (glob $cluster->folder(2) . '/log/*.log') {
    my $content = slurp($path);
    open my $file, '+<:raw', $path or die "$path: $!";
    while ($content =~ /$MARKER/g) {
        seek $file, $-[0], 0;
        print $file 'X';
    }
    close $file or die "$path: $!";
}

recover(1, 2);
is(must($cluster, qw(get early)), $MARKER, 'the intact entry survives');
wait_until('the new replica', sub { must($cluster, 'status') !~ /to move/ }, 60);
$cluster->wait_caught_up(2);
must($cluster, qw(put --ack all new v));
$cluster->kill9($_) for 1, 2;

recover(2);
is(must($cluster, qw(get early)), $MARKER, 'n2 has received it');
is(must($cluster, qw(get new)),   'v',     'and a write of the recovered cluster');

done_testing;
