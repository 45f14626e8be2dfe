#!/usr/bin/perl
# Shows that a directory is listed without its subdirectories' keys, with one request to each node.
# The result is compared with a model: in both orders, with limits, in the past, for a user with
# few grants, and on a mount.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use List::Util qw(uniq);
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(total);
use Cairn::Mount;

my @keys = (
    (map { sprintf 'd/s%02d/f%d', $_ % 100, $_ } 0 .. 5999),
    (map {"d/z/f$_"} 0 .. 2999),
    qw(d/a d/a-b d/a/x d/a0 d/b/ d/b/x/y d/c//x d/s05 d0 c),
);

sub model {
    my ($prefix, @all) = @_;
    return uniq map { m{^(\Q$prefix\E[^/]*/?)} ? $1 : () } sort @all;
}

sub fill {
    my ($cluster) = @_;
    $cluster->wait_settled;
    is(($cluster->cairn('mput', { input => join '', map {"$_\tv\n"} @keys }))[0], 0, 'keys are stored');
}

sub listed {
    my ($cluster, @arguments) = @_;
    my ($exit, $out, $err) = $cluster->cairn('ls', @arguments);
    return $exit eq '0' ? [ split /\n/, $out ] : ["exit $exit: $err"];
}

sub compare {
    my ($cluster, $expected, @options) = @_;
    is_deeply listed($cluster, @options, 'd/'), $expected, 'in order';
    is_deeply listed($cluster, @options, '--reverse', 'd/'), [ reverse @$expected ], 'in reverse';
    for my $limit (1, 2) {
        is_deeply listed($cluster, @options, '--limit', $limit, 'd/'),
            [ @$expected[ 0 .. $limit - 1 ] ], "the first $limit";
    }
}

sub restrict {
    my ($cluster) = @_;
    my $tokens = tempdir(CLEANUP => 1);
    $cluster->cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', "$tokens/root");
    $cluster->cairn('--token-file', "$tokens/root", 'user', 'add', 'bob', '--save', "$tokens/bob",
        '--raw-prefix', map { ('--read', $_) } qw(d/s07/f1 d/s07/f2 d/s50/ d/z/f1 d/z/f2));
    return ('--token-file', "$tokens/bob");
}

my @all     = model('d/', @keys);
my @granted = qw(d/s07/ d/s50/ d/z/);
my $cluster = Cairn::Cluster->new(nodes => 3);
fill($cluster);

subtest 'the present' => sub {
    compare($cluster, \@all);
    is_deeply listed($cluster, $_), [ model($_, @keys) ], "the prefix '$_'" for '', qw(d/s0 d/c/ d/b/);
};

# A slow machine can make the client repeat a request. Reading the subdirectories takes hundreds.
subtest 'requests' => sub {
    my $before = total($cluster, 'scans');
    listed($cluster, 'd/');
    cmp_ok total($cluster, 'scans') - $before, '<=', 12, 'of cairn ls';
    return unless -e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    opendir my $directory, $mount->path('d') or die "opendir: $!";
    $before = total($cluster, 'scans');
    is scalar(grep {/^s\d\d$/} readdir $directory), 100, 'a mount shows the subdirectories';
    cmp_ok total($cluster, 'scans') - $before, '<=', 12, 'with as few requests';
    closedir $directory;
    is $mount->unmount, 0, 'unmounted';
};

subtest 'the past' => sub {
    is(($cluster->cairn('snapshot', 'create', 'before'))[0], 0, 'a snapshot');
    $cluster->cairn('put', $_, 'v') for qw(d/new/x d/s00/a d/s00/z);
    $cluster->cairn('del', 'd/a/x');
    compare($cluster, \@all, '--at', 'before');
};

subtest 'grants that end within a subdirectory' => sub {
    compare($cluster, \@granted, restrict($cluster));
};
$cluster->destroy;

done_testing;
