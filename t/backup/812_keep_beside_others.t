#!/usr/bin/perl
# Shows that `backup --keep` changes no finished file and waits for readers, and that the latest
# release restores the merged directory.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Fcntl qw(:flock);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(released_path);

my $directory = tempdir(CLEANUP => 1) . '/backup';
my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);

sub content { open my $in, '<:raw', $_[0] or die "$_[0]: $!"; local $/; return scalar <$in> }
sub files { return { map { $_ => md5_hex(content($_)) } glob "$directory/*.{keys,values}" } }
sub layers { return join ' ', map {m{([^/]+)\.keys\z}} glob "$directory/0*.keys" }

must($cluster, qw(put k old));
must($cluster, 'backup', $directory);
my $before = files();
must($cluster, qw(put k new));

open my $reader, '<', $directory or die "$directory: $!";
flock $reader, LOCK_SH or die "$directory: $!";
my $backup = Cairn::Standby->start($cluster, qw(backup --keep 1), $directory);
wait_until('the merge', sub { -e "$directory/000001-000002.keys" }, 120);
is($backup->stop('TERM'), 1, '--keep fails if it is stopped while it waits for a reader');
like($backup->output, qr/old ones could not be removed/, 'and says so');
is_deeply({ %{ files() }{ keys %$before } }, $before, 'it has changed and removed nothing');

$backup = Cairn::Standby->start($cluster, qw(backup --keep 1), $directory);
wait_until('the backup', sub { -e "$directory/000003.keys" }, 120);
close $reader;
is($backup->stop, 0, 'it succeeds once the reader has gone');
is(layers(), '000001-000003', 'and leaves one layer, under a new name');

SKIP: {
    my $released = released_path('bin/cairn');
    skip 'the latest release is not built, because the git history is missing', 3 if !-x $released;
    $before = files();
    like(join(' ', run_command([ $released, '--endpoints', $cluster->endpoints, 'restore', $directory, qw(k --into copy) ])),
        qr/\A0 1\n/, 'the latest release restores it');
    is(must($cluster, qw(get -o raw copy)), 'new', 'with the newest data');
    is_deeply(files(), $before, 'and does not change the directory');
}
done_testing;
