#!/usr/bin/perl
# Shows that a restore closes the cluster before it writes a key, and that after a kill the same
# command finishes it without credentials. `cairn health` reports it until then.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Standby qw(must);

plan skip_all => 'no gdb here' unless grep { -x "$_/gdb" } split /:/, $ENV{PATH};

my $work = tempdir(CLEANUP => 1);
my $backup = "$work/backup";
my @root = ('--token-file', "$work/root");
my ($source, $target) =
    map { Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub is_reported { return join(' ', $target->cairn('health', @_)) =~ /1 restore has not finished/ }

must($source, qw(put secret value));
must($source, qw(user add root --admin --save), "$work/root");
must($source, 'backup', $backup, @root);

my @gdb = (qw(gdb -nx -batch -readnever), map { ('-ex', $_) } 'break restore_keys', 'run', 'kill');
my (undef, $said) = run_command(
    [ @gdb, '--args', bin('cairn'), '--endpoints', $target->endpoints, 'restore', $backup ]);
like($said, qr/Breakpoint 1, /, 'a restore is killed');
like(($target->cairn(qw(get secret)))[2], qr/ERR_UNAUTHENTICATED/, 'and has closed the cluster before the first key');
like(must($target, qw(backups list), @root), qr/ restore: /, 'it is listed');
ok(wait_until('the report', sub { is_reported(@root) }), 'and shows in health');
like(join(' ', $target->cairn('health', @root)), qr/^note: .*administrator cairn-restore.*user remove --cluster \w{8} /m, 'as does its user');

must($target, qw(restore --merge), $backup);
is(must($target, qw(get secret), @root), 'value', 'its repetition restores the keys');
is(must($target, qw(user list), @root), "root\n  administrator\n", "and removes the command's own user");
unlike(must($target, qw(backups list), @root), qr/ restore:/, 'it ends the record');
ok(wait_until('the end of the report', sub { !is_reported(@root) }), 'and the report');
done_testing;
