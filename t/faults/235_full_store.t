#!/usr/bin/perl
# Shows that a store that was filled beyond --map-bytes accepts writes again after keys are deleted,
# without a restart. The store is overfilled in one burst, in which many writes are admitted before
# the first is applied.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16', '--map-bytes', '32MiB', '--flush-bytes', '2MiB',
    '--overlay-bytes', '8MiB', '--log-bytes', '16MiB', '--flush-idle-ms', '100']);
my $value = 'x' x 133_336;
my ($exit, $out, $err) = $cluster->cairn('mput', { input => join '', map { "f/$_\t$value\n" } 1 .. 600 });
is($exit, 5, 'more than fits is refused') or diag $err;
like($err, qr/ERR_STORE_FULL/, 'by name');
my @used;
wait_until('the log to say so', sub { # a node logs this after it has been full for a while
    @used = join('', map { $cluster->log_text($_) } 1 .. 3) =~ /event=store_full used_bytes=(\d+) of/g;
}, 30);
ok(!grep({ $_ < 16 << 20 } @used), 'and the log says how full it is, with what is in memory') or diag "@used";
($exit) = $cluster->cairn('del', '--prefix', 'f/');
is($exit, 0, 'deletes go on');
wait_until('writes to return', sub { ($exit) = $cluster->cairn('--timeout', '1s', 'put', 'small', 'x'); $exit == 0 }, 30);
pass('writes return by themselves');
is($cluster->stop($_), 0, "n$_ stops") for 1 .. 3;
done_testing;
