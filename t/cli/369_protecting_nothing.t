#!/usr/bin/perl
# Shows that an operator's slip does not pass for protection: a rule or a snapshot of a path that is
# not mounted, and a backup to a pipe or a remote. Also shows the error for an encrypted CA key.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Short qw(must_run);

my $top     = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);

# Runs cairn in $top, and returns its exit code and standard error.
sub said {
    my @command = ('env', "--chdir=$top", bin('cairn'), '--endpoints', $cluster->endpoints, @_);
    return join ' ', (run_command(\@command))[ 0, 2 ];
}

is(said('put', $_, 'v'), '0 ', "put $_") for qw(app/k /etcd/k .profile);
my $number = 0;
for my $prefix ("$top/mnt/app", './data', ':/app', 'db1:7400:/app') {
    $number++;
    like(said(@$_, $prefix), qr/\A0 cairn: warning: .*"\Q$prefix\E".*protects no files.*\n\z/, "@$_ $prefix")
        for [qw(history keep --for 1h)], [ qw(snapshot create), "s$number" ];
}
like(said(@$_, '.'), qr/\A2 .*cannot use \. as a path/, "@$_ . is refused outside a mount")
    for [qw(history keep --for 1h)], [qw(snapshot create dot)], [qw(snapshot schedule --daily 7)];
like(said(qw(snapshot schedule --daily 7 :/app)), qr/\A0 .*protects no files/, 'a schedule');
is(said(qw(history keep --for 1h), @$_), '0 ', "a rule for @$_ is quiet")
    for ['/etcd/'], ['later/'], ['http://later/'], [qw(-- /later/)], [qw(-- .)];

like(said(qw(backup -), @$_), qr/\A2 .*standard output/, "backup - @$_") for [], [qw(--keep 7)];
ok(!-e "$top/-", 'creates no directory');
like(said('backup', $_), qr/\A0 .*\Q$_\E is a local directory/, "backup $_") for qw(vault: db2:backups);
is(said('backup', $_), '0 ', "backup $_ is quiet") for qw(./- ./vault: 2026-01-31T12:30);

is(said(qw(cert ca)), '0 ', 'a CA');
rename "$top/ca.key", "$top/plain.key" or die "rename: $!";
for my $format ([], ['-traditional']) {
    must_run([ qw(openssl pkey -aes256 -passout pass:secret), @$format, '-in', "$top/plain.key", '-out', "$top/ca.key" ]);
    like(said(qw(cert client ann)), qr/\A2 .*protected by a password/, "an encrypted key @$format");
}
done_testing;
