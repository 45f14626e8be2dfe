#!/usr/bin/perl
# Shows that a mount of the latest release and a current one respect each other's ownership of an
# SQLite database in WAL mode.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Mount qw(can_mount);
use Cairn::Sqlite;
use Cairn::Upgrade qw(released_build);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster  = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $current  = Cairn::Mount->new(source => $cluster->endpoints);
my $released = Cairn::Mount->new(source => $cluster->endpoints, program => released_build() . '/bin/cairn-fuse');
my ($insert, $count) = ('insert into t values (1)', 'select count(*) from t');

sub connected { return Cairn::Sqlite->new($_[0], timeout => 30) }

sub respects_owner {
    my ($name, @mounts) = @_;
    my ($here, $there)  = map { $_->path("$name.db") } @mounts;
    my $owner = connected($here);
    is($owner->run("pragma journal_mode=wal; create table t (x); $insert"), 'wal',
        "$name: the first mount owns a database");
    my $other = Cairn::Sqlite->new($there);
    is($other->run($insert), 'database is locked', 'the other one is refused');
    $_->finish for $other, $owner;
    $other = connected($there);
    is($other->run("$insert; $count; pragma integrity_check"), '2 ok', 'until the owner closes it');
    $other->finish;
}

respects_owner('released, then current', $released, $current);
respects_owner('current, then released', $current,  $released);
is($_->unmount, 0, 'umount') for $current, $released;

done_testing;
