#!/usr/bin/perl
# Shows that clients which do not read their watches take no values from other watches, that they
# lose no change themselves, and that a small node refuses more watches than it can hold. The checks
# are in t/lib/watch/stalled_readers.py.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Python;
use Cairn::Api;

my $api = Cairn::Api->new(args => [qw(--partitions 128 --memory-bytes 256MiB)]);
$api->converse([ 't/lib/watch/stalled_readers.py', ($api->addresses)[0] ]);
done_testing;
