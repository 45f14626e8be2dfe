#!/usr/bin/perl
# Shows that this mount and that of 0.5.0 share large files, on nodes of either version. A file that
# stays open through the upgrade of the nodes is held from then on.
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

my $released = released_build('0.5.0');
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
cairn('put', 'held', { input => $value });
my $held = opened($mounts{new}->path('held'), O_RDONLY);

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

cairn('put', 'unheld', { input => $value });
my $unheld = opened($mounts{old}->path('unheld'), O_RDONLY);
my $keep   = scaled(20);    # twice the period that the mount has learned
cairn(qw(del held unheld));
restart_all('--keep-replaced', "${keep}s");
sleep $keep;
wait_until('the other values to be freed', sub { counters_of($cluster, 1)->{store_replaced_bytes} <= 11 << 20 }, 60);
ok(rest_of($held) eq $value, 'the new mount holds the file that it opened before the upgrade');
ok(!defined sysread($unheld, my $byte, 1) && $!{ESTALE}, 'the old mount gets ESTALE, as it always has');

close $_ for $held, $unheld;
is($_->unmount, 0, 'unmounted') for values %mounts;
done_testing;
