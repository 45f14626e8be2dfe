#!/usr/bin/perl
# Shows that a removed user loses its row locks although its client stays connected and idle, and
# that other users keep theirs. So does a user who may no longer read the locked keys.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Tenants;

my $site    = Cairn::Tenants->new(standalone => 1, args => [qw(--partitions 16)]);
my @tenants = map { $site->begin($_, 'locks', 3) } qw(alice bob);
is_deeply($site->held('row_locks'), { alice => 3, bob => 3 }, 'both users hold row locks');

$site->must(qw(root user remove alice));
my $are_gone = sub { join(',', %{ $site->held('row_locks') }) eq 'bob,3' };
ok(eval { wait_until('her locks to end', $are_gone, 10) }, 'only those of the removed user end');

$site->must(qw(root user revoke bob --write bob/));
is_deeply($site->held('row_locks'), { bob => 3 }, 'a read grant is enough to keep locks');
$site->must(qw(root user revoke bob --read bob/));
ok(eval { wait_until('his locks to end', sub { !%{ $site->held('row_locks') } }, 10) }, 'they end with that grant');
$site->end($_) for @tenants;
done_testing;
