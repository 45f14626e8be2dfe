#!/usr/bin/perl
# Shows reads of the past, the log of changes and diffs through the library (t/lib/past_reads.c): on
# three nodes, with files, and with users.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $build = $ENV{BUILD} // 'build';

sub check {
    my ($name, @arguments) = @_;
    my ($exit, $out, $err) = run_command([ "$build/t/past_reads", @arguments ]);
    is($exit, 0, $name) or diag grep({ !/^ok/ } split /^/, $out), $err;
}

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
check('gets, scans, logs and diffs', $cluster->endpoints, 'basic');
check('hard links, extended attributes and large values', $cluster->endpoints, 'files');

my %token = map { $_ => $cluster->folder . "/$_.token" } qw(root ann);
$cluster->cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', $token{root});
$cluster->cairn('--token-file', $token{root}, qw(user add ann --read u/ann/ --write u/ann/ --save), $token{ann});
check('present grants apply to the past', $cluster->endpoints, 'users', @token{qw(root ann)});
unlike($cluster->log_text($_), qr/read failed|scan failed/, "node $_ logs no refusal as an error") for $cluster->nodes;
$cluster->destroy;

done_testing;
