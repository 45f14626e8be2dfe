#!/usr/bin/perl
# Shows that a tenant's deleted file keeps its number, so that the tenant's old tickets open no later
# file of another tenant (T3 in src/request/files/tickets.c). That holds with released mounts and
# nodes too. The cost is one empty record for each file that was locked, and nothing for the others.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock O_RDWR);
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(opened);
use Cairn::Sweep qw(sweep lists set_attribute);
use Cairn::Upgrade qw(released_build);

my $released = released_build() . '/bin';

for ([ 'this release', bin('cairnd'), bin('cairn-fuse') ], [ 'a released mount', bin('cairnd'), "$released/cairn-fuse" ],
    [ 'a released node', "$released/cairnd", bin('cairn-fuse') ])
{
    my ($name, $node, $mounter) = @$_;
    subtest $name => sub {
        my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, start => 0, timeout => '60s',
            args => [qw(--partitions 16 --reserve-bytes 0)]);
        $cluster->program(1, $node);
        $cluster->start(1);
        $cluster->wait_ready;
        my $tokens = $cluster->folder;
        must($cluster, qw(user add root --admin --save), "$tokens/root");
        local $ENV{CAIRN_TOKEN_FILE} = "$tokens/root";
        must($cluster, qw(user add), $_, '--read', "$_/", '--write', "$_/", '--save', "$tokens/$_") for qw(alice bob);
        must($cluster, qw(user remove anonymous));
        my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/alice', program => $mounter,
            options => "credentials=$tokens/alice");

        my @paths = map { $mount->path($_) } qw(plain locked labelled other);
        write_bytes($_, 'x') for @paths;
        flock opened($paths[1], O_RDWR), LOCK_EX or die "flock: $!";
        set_attribute($paths[2], 'secret');
        set_attribute(pop @paths, 'other');
        is(unlink(@paths), 3, 'alice deletes a plain file, a locked one and one with an attribute');
        wait_until('the attribute to go', sub { lists($cluster) !~ /secret/ });
        is($mount->unmount, 0, 'and unmounts');
        must($cluster, qw(del alice/other));
        wait_until("the other file's attribute to go", sub { eval { lists($cluster) !~ /other/ } });
        is(sweep($cluster, 1), 'freed=0 waiting=0 held=no', 'the sweep has nothing to free');
        is(lists($cluster), 'empty empty', 'two empty records stay, and none of a file that an administrator has deleted');

        for my $key (split /\n/, must($cluster, qw(scan --keys-only .cairn-xattrs/))) {
            my ($exit) = $cluster->cairn('--token-file', "$tokens/bob", qw(put --if-absent), $key, '');
            is($exit, 4, 'bob cannot draw such a number');
        }
        $cluster->destroy;
    };
}

done_testing;
