#!/usr/bin/perl
# Shows that a cluster which was recovered with lost partitions checks its references by itself. It
# corrects the link counts, names exactly the keys that are broken, and deletes no surviving data.
# Backup, export and restore name those keys and copy all others. Large transactions work.
#
# One of three nodes with one replica is lost. The cluster has users but no TLS, so the checking
# node has credentials only for itself.
#
# Tier: slow, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use List::Util qw(first);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::HistoryAdmin qw(must fails json_of);
use Cairn::Mount qw(read_bytes write_bytes xattr);

my @small = qw(--partitions 16 --reserve-bytes 0);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [ @small, qw(--replicas 1) ]);
my $work = $cluster->folder;

my ($lost, @left) = $cluster->nodes;

my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my %value_of;
for my $n (1 .. 60) {
    write_bytes($mount->path("a$n"), "linked $n");
    link($mount->path("a$n"), $mount->path("$_$n")) or die "link: $!" for qw(b c);
    $value_of{"$_$n"} = "linked $n" for qw(a b c);
    write_bytes($mount->path("x$n"), $value_of{"x$n"} = "marked $n");
}
for my $n (1 .. 3) {    # their records survive, but hardly all of their chunks
    my $key = first { json_of($cluster, 'locate', $_)->{primary} ne "n$lost" }
        map {"large$n-$_"} 1 .. 100;
    write_bytes($mount->path($key), $value_of{$key} = $n x 8_500_000);
    for my $link ($n == 1 ? qw(large-a large-b) : ()) {
        link($mount->path($key), $mount->path($link)) or die "link: $!";
        $value_of{$link} = $value_of{$key};
    }
}
my $mark = 'import os, sys; [os.setxattr(path, "user.a", b"1") for path in sys.argv[1:]]';
is((run_command([ 'python3', '-c', $mark, map { $mount->path("x$_") } 1 .. 60 ]))[0],
    0, 'files have attributes');
for my $n (1 .. 60) {    # a lock gives a file an empty list of attributes
    write_bytes($mount->path("flocked$n"), $value_of{"flocked$n"} = "locked $n");
    open my $file, '<', $mount->path("flocked$n") or die "flocked$n: $!";
    flock $file, 2 or die "flock: $!";
}
$mount->destroy;
must($cluster, qw(index create), $_, qw(e --unique)) for qw(b large);    # over keys that will break
must($cluster, 'backup', "$work/old");
my ($token) = must($cluster, qw(user add root --admin --keep-open)) =~ /(\S+)\n\z/;
local $ENV{CAIRN_TOKEN} = $token;
my ($reader) = must($cluster, qw(user add reader --raw-prefix --read a)) =~ /(\S+)\n\z/;

$cluster->kill9($_) for $cluster->nodes;
my @recover = (bin('cairnd'), 'recover', '--accept-loss', map { $cluster->folder($_) } @left);
like((run_command(\@recover))[1], qr/all their keys are LOST/, 'partitions are lost');
$cluster->start($_) for @left;
wait_until('the check',
    sub { join('', map { $cluster->log_text($_) } @left) =~ /references_checked/ });

wait_until('the new partitions to have the index',
    sub { must($cluster, qw(index list)) =~ /^b\s.* ready /m });

my ($exit, $out, $err) = $cluster->cairn(qw(check -o jsonl));
my %fault_of = map { @{ decode_json($_) }{qw(key fault)} } split /\n/, $out;
my @unreadable = sort grep { $fault_of{$_} =~ /content|chunks/ } keys %fault_of;
is($exit, 1, '`cairn check` finds broken keys');
like($err, qr/corrected 0 link counts/, 'and the cluster has corrected the counts by itself');

sub left_out { return [ sort $_[0] =~ /^cairn: left out: (\S+): a recovery lost/mg ] }
sub keys_of { return [ grep { !/^\.cairn-/ } split /\n/, must($_[0], qw(scan --keys-only)) ] }

my (@readable, %names_of);
subtest 'the check agrees with what can be read' => sub {
    $mount = Cairn::Mount->new(source => $cluster->endpoints);
    my (%wanted, @miscounted);
    my %is_stored = map { $_ => 1 } @{ keys_of($cluster) };
    for my $key (sort keys %value_of) {
        next if !$is_stored{$key} && !$fault_of{$key};
        if (read_bytes($mount->path($key)) ne $value_of{$key}) {
            $wanted{$key} = $key =~ /^large/ ? 'chunks' : 'content';
            next;
        }
        push @readable, $key;
        push @{ $names_of{$1} }, $key if $key =~ /^[abc](\d+)$/;
        $wanted{$key} = 'xattrs' if $key =~ /^x/ && !defined xattr($mount->path($key), 'user.a');
        $wanted{$key} = 'xattrs' if $key =~ /^flocked/ && $fault_of{$key};    # no read shows that
    }
    for my $names (values %names_of) {
        push @miscounted, grep { (stat $mount->path($_))[3] != @$names } @$names;
    }
    my @orphans = grep { $fault_of{$_} eq 'names' } keys %fault_of;
    is_deeply(\%fault_of, { %wanted, map { $_ => 'names' } @orphans }, 'the same keys are broken');
    for my $fault (qw(content chunks xattrs)) {
        ok((grep { $_ eq $fault } values %wanted), "some have lost their $fault");
    }
    is("@miscounted", '', 'the link counts are right');
    $mount->destroy;
};

subtest 'health' => sub {
    my ($count, $first) = (scalar keys %fault_of, sort keys %fault_of);
    like(($cluster->health)[1],
        qr/^the recovery left $count broken keys: \Q$first\E, .*`cairn check`/m, 'names broken keys');
    local $ENV{CAIRN_TOKEN} = $reader;
    like(($cluster->health)[1], qr/^the recovery left $count broken keys;/m,
        'only counts them for a user with few grants');
    like(fails($cluster, 'check'), qr/only an administrator/, 'who cannot run the check');
};

subtest 'export' => sub {
    ($exit, $out, $err) = $cluster->cairn('export', '-');
    is($exit, 1, 'does not report success') or diag $err;
    is_deeply(left_out($err), \@unreadable, 'names the unreadable keys');
    like($err, qr/^cairn: warning: x\d+: a recovery lost its extended/m, 'and lost attributes');
    is_deeply([ $out =~ /^\{"key":"([^"]+)"/mg ], \@readable, 'and has the rest');
};

subtest 'backup and restore' => sub {
    for my $run (1, 2) {
        ($exit, undef, $err) = $cluster->cairn('backup', "$work/new");
        is($exit, 0, "backup $run succeeds") or diag $err;
        is_deeply(left_out($err), \@unreadable, 'and names the unreadable keys');
    }
    is(fails($cluster, 'verify', "$work/new"), '', 'the backup is intact');
    delete local $ENV{CAIRN_TOKEN};
    my $target = Cairn::Cluster->new(standalone => 1, args => \@small);
    ($exit, undef, $err) = $target->cairn('restore', "$work/new");
    is($exit, 0, 'it can be restored') or diag $err;
    is_deeply(left_out($err), \@unreadable, 'which names the same keys');
    local $ENV{CAIRN_TOKEN} = $token;
    is_deeply(keys_of($target), \@readable, 'and brings all others');
};

subtest 'a large transaction' => sub {
    my $input = join '', map { "put staged/$_ " . 'v' x 10_000 . "\n" } 1 .. 1000;
    ($exit, undef, $err) = $cluster->cairn(qw(--timeout 60s txn), { input => $input });
    is($exit, 0, 'commits') or diag $err;
};

subtest 'restore --missing' => sub {
    must($cluster, qw(restore --missing), "$work/old");
    my %size_of = map { @{ decode_json($_) }{qw(key size)} } grep {/"size"/} split /\n/,
        must($cluster, qw(ls -l -o jsonl));
    is_deeply([ grep { ($size_of{$_} // 0) != length $value_of{$_} } sort keys %value_of ],
        [], 'brings back all keys');
    my @left = split /\n/, ($cluster->cairn('check'))[1];
    is_deeply([ grep { !/lost all names/ } @left ], [], 'and only files without names stay broken');
    must($cluster, 'del', (split /\t/)[0]) for @left;
    is(fails($cluster, 'check'), '', 'without those, the check finds nothing');
    unlike(($cluster->health)[1], qr/broken|checking/, 'nor does health');
    ($exit, undef, $err) = $cluster->cairn('backup', "$work/new");
    is_deeply([ $exit, left_out($err) ], [ 0, [] ], 'nor does a backup');
};
done_testing;
