#!/usr/bin/perl
# Shows a large log that grows on a standby: a reader of the mount keeps following it, whether a
# layer has a patch or the whole value, and a watch shows only the log's own key.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Standby qw(must);

my $directory = tempdir(CLEANUP => 1) . '/backup';
my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1 .. 2;
must($source, qw(put log), { input => 'x' x ((9 << 20) - 8) });
must($source, 'backup', $directory);
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied(1);

my $watch = Cairn::Standby->start($standby, qw(watch --initial --exec), 'echo "$CAIRN_KEY"', '');
$watch->wait_for(qr/^log$/m);
my $mount = Cairn::Mount->new(source => $standby->endpoints);
open my $log, '<', $mount->path('log') or die $!;    ## no critic (RequireBriefOpen)
sysseek $log, -1, 2;
sysread $log, my $last, 1;

sub arrives {
    my ($line) = @_;
    my $seen = '';
    return eval { wait_until($line, sub { stat $log; sysread $log, $seen, 100, length $seen; $seen eq $line }, 20) };
}

for my $line (qw(first crosses beyond)) {
    must($source, qw(append log), $line);
    must($source, 'backup', $directory);
    ok(arrives($line), "a whole value: $line") or last;
}
my $backup = Cairn::Standby->start($source, 'backup', $directory, qw(--follow --every 1s));
$backup->wait_for(qr/^backup/m);
must($source, qw(append log patched));
ok(arrives('patched'), 'a patch');
close $log;

$watch->wait_for(qr/(^log\n.*){3}/ms);
unlike($watch->output, qr/\.cairn-/, 'the watch shows neither uploads nor the mark');

done_testing;
