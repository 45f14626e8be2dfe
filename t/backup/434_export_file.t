#!/usr/bin/perl
# Shows that an export keeps the permissions of the file that it replaces, and that no message gets
# into the file if standard error is closed.
#
# Tier: gate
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
done_testing;
