#!/usr/bin/perl
# Shows that this mount and that of the latest release share large files, on nodes of either
# version. Both go on holding a file that stays open through the upgrade of the nodes.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :seek);
use Cairn::Cluster qw(bin known_level scaled wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(cairn opened);
use Cairn::Upgrade qw(counters_of released_build wait_level);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $released = released_build();
my $cluster  = Cairn::Cluster->new(start => 0, timeout => '60s', args => [qw(--partitions 4)]);
$cluster->program($_, "$released/bin/cairnd") for $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
my @options = (source => $cluster->endpoints, options => 'hard');
my %mounts  = (new => Cairn::Mount->new(@options), old => Cairn::Mount->new(@options, program => "$released/bin/cairn-fuse"));
my $value   = join '', map { pack('N', $_) x (1 << 10) } 1 .. 2600;

sub rest_of { local $/; return readline($_[0]) // "error: $!" }

sub share {
    my ($nodes, $writer, $reader) = @_;
    my $name = "$nodes nodes, $reader reader";
    my ($written, $read) = map { $mounts{$_}->path($name) } $writer, $reader;
    write_bytes($written, $value);
    my $before = opened($read,    O_RDONLY);
    my $editor = opened($written, O_WRONLY);
    my $edited = $value;
    for my $offset (5_000_000, length $value) {
        sysseek $editor, $offset, SEEK_SET and syswrite $editor, 'edit' or die "$name: $!";
        substr $edited, $offset, 4, 'edit';
    }
    close $editor or die "$name: $!";
    ok(read_bytes($read) eq $edited, "$name: a new open sees an edit and an append");
    unlink $written or die "$name: $!";
    sleep 3;    # until the first renewal is due
    ok(rest_of($before) eq $value, "$name: an earlier one keeps its version");
}

share('old', @$_) for [qw(old new)], [qw(new old)];
cairn('put', "held-$_", { input => $value }) for keys %mounts;
my %held = map { $_ => opened($mounts{$_}->path("held-$_"), O_RDONLY) } keys %mounts;

sub restart_all {
    my @options = @_;
    for my $n ($cluster->nodes) {
        $cluster->stop($n);
        $cluster->program($n, bin('cairnd'));
        $cluster->start($n, @options);
        $cluster->wait_back($n);
    }
}
restart_all();
wait_level($cluster, known_level());
share('new', @$_) for [qw(old new)], [qw(new old)];

my $keep = scaled(20);    # twice the period that the mounts have learned
cairn(qw(del held-new held-old));
restart_all('--keep-replaced', "${keep}s");
sleep $keep;
wait_until('the other values to be freed', sub { counters_of($cluster, 1)->{store_replaced_bytes} <= 22 << 20 }, 60);
ok(rest_of($held{$_}) eq $value, "the $_ mount holds the file that it opened before the upgrade") for sort keys %held;

close $_ for values %held;
is($_->unmount, 0, 'unmounted') for values %mounts;
done_testing;
