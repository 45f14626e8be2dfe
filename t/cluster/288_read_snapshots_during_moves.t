#!/usr/bin/perl
# Shows that a read snapshot can be read to its end, through SQL and `cairn scan --snapshot`, while
# its partitions move because nodes join, are drained and are removed. Neither an abandoned snapshot
# nor a paused node delays a removal.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin wait_until);
use Cairn::Postgres;
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(slurp_or_empty);
use File::Temp qw(tempdir);
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $folder   = tempdir('cairn-stay-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $first    = $cluster->endpoints;
my $postgres = Cairn::Postgres->new(endpoints => $first);
my ($accounts, $each, $beside) = (1000, 100, 12);
my $sum = $accounts * $each;

# Starts a command in the background, with its output in a file.
sub beside {
    my ($name, $what) = @_;
    my $pid = fork // die;
    return $pid if $pid;
    open STDOUT, '>', "$folder/$name" or POSIX::_exit(126);
    open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
    $| = 1;
    $what->();
    POSIX::_exit(0);
}

# Put enough other keys between the accounts that a scan needs many pages.
my $pad = 'x' x 2000;
my ($exit, undef, $err) = $cluster->cairn('mput', { timeout => 120,
    input => join '', map { my $name = "account/$_"; ("$name\t$each\n", map { "$name.$_\t$pad\n" } 1 .. $beside) } 0 .. $accounts - 1 });
is($exit, 0, 'rows are there') or diag $err;

# --- Moves while the snapshots are being read

my @scan = (bin('cairn'), '--endpoints', $first, qw(scan --snapshot -o jsonl));
my %readers = (
    scan => beside(scan => sub {
        until (-e "$folder/end") {
            my ($seen, $rows) = (0, 0);
            open my $in, '-|', @scan or die;
            while (<$in>) {
                sleep 0.1 if ++$rows % 400 == 0;
                $seen += $1 if /"account\/\d+".*"value":\s*"(\d+)"/;
            }
            print close $in ? "$seen\n" : "exit " . ($? >> 8) . "\n";
        }
    }),
    sql => beside(sql => sub {
        my $select = "SELECT sum(value::int) + 0 * count(pg_sleep(0.002)) FROM kv WHERE key ~ '^account/[0-9]+\$'";
        print $postgres->value($select) =~ s/\n?\z/\n/r until -e "$folder/end";
    }),
);
my $bank = beside(bank => sub { exec +($ENV{BUILD} // 'build') . '/t/bank', $first, $accounts, 20, 1, "$folder/end" });

sub change {
    my (@words) = @_;
    my $began = time;
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '100s', @words, { timeout => 120 });
    is($exit, 0, "cairn @words") or diag $out, $err;
    return time - $began;
}

$cluster->join_node(4);
wait_until('n4 to be filled', sub { $cluster->log_text(4) =~ /event=filled/ });
change(qw(node drain n1));
change(qw(node drain --undo n1));
change(qw(node remove n2));
is($cluster->reap(2), 1, 'n2 ends');
open my $end, '>', "$folder/end" or die;
close $end;
for my $reader (sort keys %readers) {
    waitpid $readers{$reader}, 0;
    my %got;
    $got{$_}++ for split /\n/, slurp_or_empty("$folder/$reader");
    cmp_ok($got{$sum} // 0, '>', 2, "$reader: some had read all");
    is_deeply([ keys %got ], [$sum], 'and nobody saw anything else') or diag slurp_or_empty("$folder/$reader");
}
waitpid $bank, 0;
like(slurp_or_empty("$folder/bank"), qr/^done [1-9]/, 'while money was moved');

# --- An abandoned snapshot

my $pid = open my $idle, '-|', qw(sh -c), 'exec "$@" 2>/dev/null', 'sh', @scan or die;
readline $idle;
kill 'STOP', $pid;
timing_ok(change(qw(node remove --force n3)), '<', 60, 'a reader that stands still is not waited for');
kill 'CONT', $pid;
1 while readline $idle;
close $idle;
is($? >> 8, 5, 'and hears that its snapshot is gone');

$cluster->join_node(5);
wait_until('n5 to be filled', sub { $cluster->log_text(5) =~ /event=filled/ });
$cluster->cairn(qw(scan --snapshot account/1));
$cluster->pause(5);
timing_ok(change(qw(node remove --force n5)), '<', 60, 'nor is a node that stands still');
$cluster->resume(5);
done_testing;
