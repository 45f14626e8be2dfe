#!/usr/bin/perl
# Shows that a read of an SQLite database with a rollback journal takes two cluster writes, and that
# it leaves no lock behind. The other host runs the latest release's mount, and has no
# busy timeout.
#
# Tier: slow
use strict;
use warnings;
use List::Util qw(min);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(can_mount);
use Cairn::Scale qw(counter);
use Cairn::Sqlite;
use Cairn::Upgrade qw(released_build);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 4)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac', @$_) } [],
    [ program => released_build() . '/bin/cairn-fuse' ];
my ($insert, $count) = ('insert into t values (1)', 'select count(*) from t');
my $current = Cairn::Sqlite->new($mounts[0]->path('db'));
$current->run('create table t (x)') eq 'ok' or die 'no database';
my $released = Cairn::Sqlite->new($mounts[1]->path('db'));

# The least of many reads, because heartbeats count too, and a slow read takes a third write.
sub writes_of_read {
    my ($db, $rounds) = @_;
    my @totals = map { $db->run($count) eq '0' or die 'no read'; counter($cluster, 'proposals') } 0 .. $rounds;
    return min map { $totals[$_] - $totals[ $_ - 1 ] } 1 .. $rounds;
}
is(writes_of_read($current, 40), 2, 'a read takes two writes');

is_deeply([ map { $current->run($count) . $released->run($insert) } 0 .. 19 ], [ map {"${_}ok"} 0 .. 19 ],
    'another host can write as soon as a read has ended, and the next read sees that');

is($current->run("begin; $count"), 20, 'a long read');
my $locks;
wait_until('the pending byte to be free', sub { ($locks = ($cluster->cairn(qw(locks db)))[1]) !~ /1073741824/ });
like($locks, qr/1073741826-1073742335/, 'keeps only the shared range');
is($released->run($insert), 'database is locked', 'and keeps a writer out');
is($current->run("$insert; commit") . $released->run($count), 'ok21', 'it can become a write');
$_->finish for $current, $released;

done_testing;
