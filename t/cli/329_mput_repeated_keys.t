#!/usr/bin/perl
# Shows that `cairn mput` and `cairn import` leave the last value of a repeated key. A paused node
# makes the client retry some puts, which then arrive in any order.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(must);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '50s', args => [qw(--partitions 16)]);

for my $command (qw(mput import)) {
    my @keys  = map { sprintf "$command/%04d", $_ } 1 .. 500;
    my $input = join '',
        map { qq({"key":"$_","value":"old"}\n) x 9 . qq({"key":"$_","value":"new"}\n) } @keys;

    $cluster->wait_settled;
    $cluster->pause(3);
    like(must($cluster, $command, qw(--format jsonl), $command eq 'import' ? '-' : (),
            { input => $input }), qr/^5000$/, "$command stores every line");
    $cluster->resume(3);
    is_deeply([ split /\n/, must($cluster, 'scan', "$command/") ], [ map {"$_\tnew"} @keys ],
        'and each key has its last value');
}

done_testing;
