#!/usr/bin/perl
# Shows that `cairn health` reports a restore that is killed just before it creates the first users,
# which leaves the cluster open to everybody. The report ends when the users exist.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::HistoryAdmin qw(must);

plan skip_all => 'no gdb here' unless grep { -x "$_/gdb" } split /:/, $ENV{PATH};

my $work = tempdir(CLEANUP => 1);
my $backup = "$work/backup";
my @root = ('--token-file', "$work/root");
my ($source, $target) =
    map { Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub is_reported { return join(' ', $target->cairn('health', @_)) =~ /1 restore has not finished/ }

must($source, qw(put secret value));
must($source, qw(user add root --admin --save), "$work/root");
must($source, qw(user remove anonymous), @root);
must($source, 'backup', $backup, @root);

my @gdb = (qw(gdb -nx -batch -readnever), map { ('-ex', $_) } 'break users_replace', 'run', 'kill');
my (undef, $said) = run_command(
    [ @gdb, '--args', bin('cairn'), '--endpoints', $target->endpoints, 'restore', $backup ]);
like($said, qr/Breakpoint 1, /, 'a restore is killed');
is(must($target, qw(get secret)), 'value', 'and leaves the cluster open');
like(must($target, qw(backups list)), qr/ restore: /, 'it is listed');
ok(wait_until('the report', sub { is_reported() }), 'and shows in health');

must($target, qw(restore --merge), $backup);
isnt(($target->cairn(qw(get secret)))[0], 0, 'its repetition restores the users');
unlike(must($target, qw(backups list), @root), qr/ restore:/, 'which ends the record');
ok(wait_until('the end of the report', sub { !is_reported(@root) }), 'and the report');
done_testing;
