#!/usr/bin/perl
# Shows that calls by path give no ESTALE and no outdated or damaged contents while another host
# replaces, removes and re-creates files and trees (t/lib/path_load.c). The same holds for a mount
# in its own PID namespace. CALLS sets the number of calls on each mount; the full size is 1000000.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $program = ($ENV{BUILD} // 'build') . '/t/path_load';
my $calls = $ENV{CALLS} // 15000;
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my %settings = (source => $cluster->endpoints, options => 'ac,timeout=100s');
my $writer = Cairn::Mount->new(%settings);

sub reads_right {
    my ($name, @launcher) = @_;
    my $reader = Cairn::Mount->new(%settings, launcher => \@launcher);
    mkdir $writer->path($name) or die "mkdir: $!";
    my ($exit, $out, $err) = run_command([ $program, $calls, $writer->path($name), $reader->path($name) ],
        timeout => 300 + $calls / 500);
    is($exit, 0, "$name: all results are right") ? note $out : diag $out, $err;
    like($out, qr/ overlaps=[1-9]\d/, "$name: calls overlapped changes");
    is($reader->unmount, 0, "$name: umount");
}

reads_right('ordinary mount');
SKIP: {
    my @unshare = qw(unshare --pid --kill-child);
    skip 'cannot create a PID namespace', 3 if (run_command([ @unshare, 'true' ]))[0] ne '0';
    reads_right('own PID namespace', @unshare);
}

is($writer->unmount, 0, 'umount');
done_testing;
