#!/usr/bin/perl
# Shows that an export keeps the permissions of the file that it replaces, and that no message gets
# into the file if standard error is closed. An empty export does not replace rows silently.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster      qw(run_command bin);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pages        qw(read_page);

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $file    = $cluster->folder . '/keys.jsonl';
umask 022;
must($cluster, qw(put a 1));
must($cluster, export => $file);
is((stat $file)[2] & 0777, 0644, 'a new file follows the umask');
chown 1, 1, $file;    # only root can
for my $mode (0600, 0440, 0664) {
    chmod $mode, $file or die "chmod: $!";
    my @before = (stat $file)[ 2, 4, 5 ];
    must($cluster, export => $file);
    is_deeply([ (stat $file)[ 2, 4, 5 ] ], \@before, sprintf 'mode %o and the owner are kept', $mode);
}

rename $file, "$file.part" or die "rename: $!";
must($cluster, qw(put b 2));
run_command([ qw(sh -c), 'exec "$@" 2>&-', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints,
    qw(--timeout 30s export --resume), $file ]);
like(read_page($file), qr/\A(?:\{.*\}\n){2}\z/, 'the file has only rows');

my @mistyped = ('--endpoints', $cluster->endpoints, qw(--timeout 30s export), $file, 'typo/');
my @terminal = (qw(python3 -c), 'import os, pty, sys; sys.exit(os.WEXITSTATUS(pty.spawn(sys.argv[1:])))');
sub answer { return join ' ', run_command([ @terminal, bin('cairn'), @mistyped ], input => "$_[0]\n") }
sub script { return join ' ', run_command([ bin('cairn'), @mistyped ]) }
my $rows = read_page($file);
like(answer('n'), qr{\A[1-9].*prefix "typo/".*\[y/N\]}s, 'an empty export asks on a terminal');
is_deeply([ map { read_page($_) } glob "$file*" ], [$rows], 'and leaves only the old file');
like(answer('y'), qr/\A0 /, 'the user may agree');
ok(-z $file, 'which empties the file');
is(script(), "0 0\n ", 'an empty file is replaced without a warning');
must($cluster, export => $file);
like(script(), qr{\A0 0\n .*warning: .*prefix "typo/"}, 'a script is warned');
ok(-z $file, 'and gets its empty export');
done_testing;
