#!/usr/bin/perl
# Shows what `cairn sync` does if it cannot read the chunks of a large value: they are freed during
# the download, or damaged on the node.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Damage qw(flip);
use Cairn::FileShim qw(start_held);
use Cairn::Short qw(cairn must_run slurp try_cairn);

my $MIB     = 1 << 20;
my $out     = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2 --keep-replaced 100ms --flush-idle-ms 50)]);
my @sync    = (qw(sync --once app/), $out);

sub chunk_files { return glob $cluster->folder . '/n1/store/chunks/*/*' }

# Stores a value, and waits until the node has only its chunks.
sub replace {
    my ($count) = @_;
    my $value = must_run([ 'head', '-c', $count * $MIB, '/dev/urandom' ]);
    cairn(qw(put app/large -), { input => $value });
    wait_until("$count chunk files", sub { (() = chunk_files()) == $count }, 120);
    return $value;
}

replace(24);
my $held  = start_held($cluster, '*/.cairn-draft%+', 1, @sync);
my $value = replace(10);
is($held->stop('CONT') . $held->output, '0', 'the command outlives freed chunks');
ok(slurp("$out/large") eq $value, 'and copies the new value');

replace(9);
flip($_, 1000) for chunk_files();
cairn(qw(put app/small 1));
like(join(' ', try_cairn(@sync)), qr{^1 .*cannot read the value of app/large}s, 'a damaged value is reported');
ok(slurp("$out/large") eq $value, 'its file stays');
is(slurp("$out/small"), 1, 'later keys are copied');
ok(!-e "$out/.cairn-draft%+", 'and no temporary file is left');

done_testing;
