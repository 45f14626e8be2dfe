#!/usr/bin/perl
# Shows file ids and forwarding notes through the library (t/lib/file_ids.c): on three nodes, after
# a restart of all of them, with users, and in the test double. A restore copies no ids.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $build = $ENV{BUILD} // 'build';

sub check {
    my ($name, $program, @arguments) = @_;
    my ($exit, $out, $err) = run_command([ "$build/t/$program", @arguments ]);
    is($exit, 0, $name) or diag grep({ !/^ok/ } split /^/, $out), $err;
}

check('the test double has ids and notes', 'file_ids_fake', 'fake:1', 'basic');

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
check('so has a cluster', 'file_ids', $cluster->endpoints, 'basic');
check('also with hard links and large values', 'file_ids', $cluster->endpoints, 'cluster');
$cluster->stop($_) for $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
check('notes survive a restart', 'file_ids', $cluster->endpoints, 'kept');

my $backup = $cluster->folder . '/backup';
my $copy   = Cairn::Cluster->new(nodes => 1);
is(($cluster->cairn('backup', $backup))[0], 0, 'records with ids are backed up');
is(($copy->cairn('restore', $backup))[0], 0, 'and restored');
check('without their ids', 'file_ids', $copy->endpoints, 'restored');
$copy->destroy;

my %token = map { $_ => $cluster->folder . "/$_.token" } qw(root weak strong);
my @add = ('--token-file', $token{root}, 'user', 'add');
$cluster->cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', $token{root});
$cluster->cairn(@add, qw(weak --read pub/ --write pub/ --save), $token{weak});
$cluster->cairn(@add, qw(strong --read pub/ --write pub/ --read secret/ --write secret/ --save), $token{strong});
check('notes respect grants', 'file_ids', $cluster->endpoints, 'users', @token{qw(weak strong)});

done_testing;
