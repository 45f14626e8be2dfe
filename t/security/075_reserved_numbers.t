#!/usr/bin/perl
# Shows that a tenant's file keeps its number whoever deletes it, so that the tenant's old tickets
# open no later file of another tenant (T3 in src/request/files/tickets.c). The cost is one empty
# record for each file that was locked. The sweep frees those once no user is restricted.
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
        my $is_current = $node eq bin('cairnd');
        is(lists($cluster), 'empty empty' . ($is_current ? ' empty' : ''), 'each number keeps an empty record');

        for my $key (split /\n/, must($cluster, qw(scan --keys-only .cairn-xattrs/))) {
            my ($exit) = $cluster->cairn('--token-file', "$tokens/bob", qw(put --if-absent), $key, '');
            is($exit, 4, 'bob cannot draw such a number');
        }
        if ($name eq 'this release') {
            for (1 .. 3) {
                must($cluster, qw(put busy), $_);    # an idle cluster runs no pass
                is(sweep($cluster, 1), 'freed=0 waiting=0 held=no', 'the records stay while a user is restricted');
            }
            must($cluster, qw(user add auditor --read), '');
            must($cluster, qw(user remove), $_) for qw(alice bob);
            must($cluster, qw(del busy));
            is(sweep($cluster, 3), 'freed=3 waiting=0 held=no', 'and then go, also beside a reader of all keys');
            is(lists($cluster), '', 'so none is left');
        }
        $cluster->destroy;
    };
}

# The mount cannot renew the ticket of a file that has no name, so that shows whether it is valid.
subtest 'the first restricted user revokes all tickets' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --reserve-bytes 0)]);
    my $tokens = $cluster->folder;
    must($cluster, qw(user add root --admin --save), "$tokens/root");
    local $ENV{CAIRN_TOKEN_FILE} = "$tokens/root";
    must($cluster, qw(user add), $_, '--read', "$_/", '--write', "$_/", '--save', "$tokens/$_") for qw(alice bob);
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/alice', options => "credentials=$tokens/alice");
    my $widen_and_narrow = sub {
        must($cluster, qw(user grant alice --read), '', '--write', '');
        must($cluster, qw(user revoke alice --read), '', '--write', '');
    };
    write_bytes($mount->path('f'), 'x');
    my $file = opened($mount->path('f'), O_RDWR);
    set_attribute($file, 'first');
    unlink $mount->path('f') or die "unlink: $!";

    $widen_and_narrow->();
    ok(eval { set_attribute($file, 'second'); 1 }, 'a ticket stays valid while another user is restricted') or diag $@;
    must($cluster, qw(user remove bob));
    $widen_and_narrow->();
    ok(!eval { set_attribute($file, 'third'); 1 }, 'but not across a time without restricted users');
    close $file;
    is($mount->unmount, 0, 'umount');
    $cluster->destroy;
};

done_testing;
