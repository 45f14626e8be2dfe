#!/usr/bin/perl
# Shows that the scrub finds a corrupt chunk of a large value that no client reads, and replaces it
# with another node's copy. Readers get the correct value before and after the repair.
#
# Tier: short
use strict;
use warnings;
use Digest::SHA qw(sha256_hex);
use Cairn::Json qw(decode_json);
use Test::More;
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(run_command wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --flush-idle-ms 50 --scrub-interval-ms 1000 --keep-replaced 1s)]);

sub counter {
    my ($n, $name) = @_;
    my $out = $cluster->node_status($n);
    my $status = $out ? decode_json($out) : {};
    return ($status->{nodes} ? $status->{nodes}[0] : $status)->{counters}{$name} // 0;
}

# Returns the chunk files of a node's store that contain the text, each with its offset.
sub places {
    my ($n, $text) = @_;
    my @places;
    for my $path (glob $cluster->folder($n) . '/store/chunks/*/*') {
        open my $file, '<:raw', $path or next;
        local $/;
        my $at = index scalar(<$file>), $text;
        push @places, [$path, $at] if $at >= 0;
    }
    return @places;
}

my $mark = 'these bytes of a large value are going to rot';
my $value = generate { pack 'N', $_ * 2654435761 % 2**32 } 3 << 20;
substr $value, 7 << 20, length $mark, $mark;
my $path = $cluster->folder . '/value';
open my $file, '>:raw', $path or die "$path: $!";
print $file $value or die;
close $file or die;
is(($cluster->cairn('put', 'large', '--file', $path))[0], 0, 'a large value is stored');
wait_until('n3 to have it on disk', sub { scalar places(3, $mark) });

is($cluster->stop(3), 0, 'n3 stops');
for my $place (places(3, $mark)) {
    open $file, '+<:raw', $place->[0] or die "$!";
    sysseek $file, $place->[1] + 3, 0;
    syswrite $file, 'X';
    close $file;
}
is(scalar places(3, $mark), 0, 'some bytes rot');
$cluster->start(3);
$cluster->wait_ready;
wait_until('the scrub to find it, and n3 to be repaired', sub { counter(3, 'replicas_repaired') >= 1 });
is(counter(3, 'replicas_damaged'), 1, 'one partition was damaged');
wait_until('the right bytes to be on disk', sub { scalar places(3, $mark) });
for my $n ($cluster->nodes) {
    my (undef, $got) = run_command([Cairn::Cluster::bin('cairn'), '--endpoints', $cluster->address($n), '--consistency', 'stale', 'get', 'large']);
    is(sha256_hex($got), sha256_hex($value), "n$n gives what was stored");
}

done_testing;
