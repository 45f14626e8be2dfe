#!/usr/bin/perl
# Shows that `cairnd recover` makes the surviving nodes accept writes again after the majority is
# permanently lost, as docs/guides/repair.md describes. One survivor of three keeps everything
# that was written well before the loss. With two survivors of five, the lost partitions are listed.
# The command asks for confirmation, and refuses data directories that are in use or belong to
# another cluster. The lost nodes cannot rejoin.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use List::Util qw(uniq);
use Cairn::Cluster qw(run_command bin wait_until);

sub recover { return run_command([ bin('cairnd'), 'recover', @_ ], timeout => 60) }

sub put_keys {
    my ($cluster, $name) = @_;
    my ($exit, undef, $err) = $cluster->cairn('mput', { input => join '', map { "$name/$_\t$_\n" } 1 .. 500 });
    is($exit, 0, "500 keys $name/ are there") or diag $err;
}

sub count_keys {
    my ($cluster, $name) = @_;
    my ($exit, $out, $err) = $cluster->cairn('--timeout', '10s', 'scan', "$name/");
    diag $err if $exit;
    return scalar(() = $out =~ /^\Q$name\E/mg);
}

# --- One survivor of three
{
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);
    put_keys($cluster, 'kept');
    is(($cluster->cairn('put', 'kept/last', 'x', '--ack', 'all'))[0], 0, 'the last one is on all nodes');
    my ($exit, $out, $err) = recover($cluster->folder(1));
    is($exit, 1, 'a folder in use is refused');
    like($err, qr/\bn1\b.*(use|runs|lock)/i, 'and the error says so');
    $cluster->kill9(1);
    my ($lost_version) = map { ($cluster->cairn('put', 'versioned', $_))[1] } reverse 1 .. 3;
    $cluster->kill9($_) for 2, 3;

    ($exit, $out, $err) = recover($cluster->folder(1));
    is($exit, 0, 'it says what is lost') or diag $err;
    like($out, qr/^left: n1\nlost: n2, n3\n16 of 16 partitions have lost their majority/, 'who is left and who is lost');
    like($out, qr/Nothing was changed.*--accept-loss/s, 'and how to go on');
    $cluster->start(1);
    isnt(($cluster->cairn('--timeout', '3s', 'put', 'a', 'b'))[0], 0, 'nothing was changed: one of three takes no writes');
    $cluster->kill9(1);

    ($exit, $out, $err) = recover($cluster->folder(1), '--accept-loss');
    is($exit, 0, 'with --accept-loss it does it') or diag $err;
    $cluster->start(1);
    $cluster->wait_ready;
    is(count_keys($cluster, 'kept'), 501, 'all keys are there');
    like(($cluster->cairn('health'))[1], qr/^degraded.*some only 1; a node is missing/s, 'health says that there is one copy');
    cmp_ok(($cluster->cairn('put', 'versioned', 'new'))[1], '>', $lost_version + 1000, 'no version of a lost write is given out again');
    put_keys($cluster, 'new');
    $cluster->kill9(1);
    $cluster->start(1);
    $cluster->wait_ready;
    is(count_keys($cluster, 'new'), 500, 'what was written since outlasts a crash');

    # The lost nodes come back with their old data. Together they could form the old cluster.
    my %log_size = map { $_ => length $cluster->log_text($_) } 2, 3;
    $cluster->start($_) for 2, 3;
    for my $n (2, 3) {
        is(eval { $cluster->reap($n, 20) }, 1, "n$n ends, with its old folder") or diag $cluster->log_text($n);
        unlike(substr($cluster->log_text($n), $log_size{$n}), qr/ ready nodes=/, 'before it serves');
        like($cluster->log_text($n), qr/n1 was recovered without this node and now belongs to a new cluster: .*--join/, 'and says why') or diag $cluster->log_text($n);
    }

    # After a power cut, they start before the recovered node does.
    $cluster->kill9(1);
    $cluster->start($_) for 2, 3;
    is(eval { $cluster->reap($_, 20) }, 1, "n$_ remembers that") for 2, 3;
    like($cluster->log_text(2), qr{to return to the old cluster, .* delete DATA/superseded}, 'and names the way back');
    unlink $cluster->folder($_) . '/superseded' or die "superseded: $!" for 2, 3;
    $cluster->start($_) for 2, 3;
    wait_until('the old cluster', sub { ($cluster->cairn('get', 'versioned'))[1] =~ /\A1$/ });
    $cluster->kill9($_) for 2, 3;

    $cluster->start($_) for 1, 2;
    $cluster->reap(2, 20);
    $cluster->kill9(1);
    is((recover($cluster->folder(2), '--accept-loss'))[0], 0, 'such a node can still be recovered itself');
    $cluster->start(2);
    $cluster->wait_ready;
    is(count_keys($cluster, 'kept'), 501, 'and then serves');
    $cluster->kill9(2);
    $cluster->start(1);
    $cluster->wait_ready;
    is(count_keys($cluster, 'new'), 500, 'they harm nobody');
    remove_tree($cluster->folder($_)) for 2, 3;
    $cluster->join_node($_) for 2, 3;
    ok(eval { wait_until('three copies', sub { my ($e, $o) = $cluster->cairn('partition', 'list'); 16 == (() = $o =~ /^\s*[1-9]\d*\s.*\bn1\b.*\bn2\b|n2.*n1/mg) && $o =~ /n3/ }, 60) },
        'with empty folders and --join they come back');
    for my $n (2, 3) {
        ok(eval { wait_until("n$n to be filled", sub { (($cluster->log_text($n) =~ /event=(fill\w+|joined)/g)[-1] // '') eq 'filled' }, 60) }, "n$n is filled");
    }
    $cluster->kill9(1);
    is(count_keys($cluster, 'kept'), 501, 'and have everything when the one that was left dies');
}

# --- Two survivors of five
{
    my $cluster = Cairn::Cluster->new(nodes => 5, args => [ '--partitions', '64' ]);
    put_keys($cluster, 'kept');
    my ($exit, $out, $err) = $cluster->cairn('partition', 'list');
    $cluster->kill9($_) for 1 .. 5;
    remove_tree($cluster->folder($_)) for 3 .. 5;
    ($exit, $out, $err) = recover($cluster->folder(1), $cluster->folder(2), '--accept-loss');
    is($exit, 0, 'two of five go on') or diag $err;
    like($out, qr/^left: n1, n2\nlost: n3, n4, n5\n\d+ of 64 partitions have no usable replica here: all their keys are LOST/, 'it says what is lost');
    my ($gone) = $out =~ /^(\d+) of 64 partitions have no usable replica/m;
    $cluster->start($_) for 1, 2;
    $cluster->wait_ready;
    my $count = count_keys($cluster, 'kept');
    ok($count < 500 && $count > 500 - $gone * 30, "$count keys are left, $gone partitions are empty");
    put_keys($cluster, 'new');
    is(count_keys($cluster, 'new'), 500, 'every partition takes writes');
    ok(eval { wait_until('both to hold all', sub { (($cluster->log_text(2) =~ /event=(fill\w+)/g)[-1] // 'filled') eq 'filled' && $cluster->log_text(1) !~ /nothing/ }, 30) }, 'both are filled');
}

# --- Root on the data directories of other users
SKIP: {
    skip 'needs root', 1 if $> != 0;
    my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);
    $cluster->wait_back($_) for $cluster->nodes;
    $cluster->kill9($_) for $cluster->nodes;
    my %owner = (1 => '61001:61011', 2 => '61002:61012', 3 => '0:0');
    system('chown', '-R', $owner{$_}, $cluster->folder($_)) == 0 or die 'chown' for 1 .. 3;
    my $owners = sub {
        my (undef, $out) = run_command([ 'find', $cluster->folder($_[0]), '-mindepth', 1, '-printf', '%U:%G\n' ]);
        return join ' ', uniq sort split /\n/, $out;
    };
    chown 0, 0, $cluster->folder(2) or die "chown: $!";    # like a container's volume

    my ($exit, undef, $err) = recover((map { $cluster->folder($_) } 1 .. 3), '--accept-loss');
    is($exit, 0, 'root recovers the directories of three users') or diag $err;
    is($owners->($_), $owner{$_}, "the files of n$_ keep their owner") for 1 .. 3;

    remove_tree($cluster->folder(1) . '/store');    # LMDB creates these files itself
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_back($_) for $cluster->nodes;
    like($cluster->log_text(1), qr/running as root; new files in \S+ will belong to user 61001/, 'root runs a node');
    wait_until('the recovery to be applied', sub { $cluster->log_text(1) =~ /event=recovery_applied/ });
    is(scalar(() = $cluster->log_text(1) =~ /event=recovery_applied nodes=3/g), 1, 'which logs the recovery once');
    $cluster->stop($_) for $cluster->nodes;
    is($owners->($_), $owner{$_}, "the new files of n$_ have that owner too") for 1 .. 3;

    my $first = Cairn::Cluster->new(standalone => 1, start => 0, args => [ '--partitions', '16' ]);
    chown 61001, 61011, $first->folder or die "chown: $!";
    $first->start(1);
    $first->wait_ready;
    is((run_command([ 'find', $first->folder(1), '!', '-uid', 61001 ]))[1], '', 'a new data directory belongs to the owner of its parent');
}

# --- What is refused
{
    my ($one, $other) = map { Cairn::Cluster->new(standalone => 1) } 1, 2;
    $_->kill9(1) for $one, $other;
    my ($exit, $out, $err) = recover($one->folder(1), $other->folder(1), '--accept-loss');
    is($exit, 1, 'folders of two clusters are refused');
    like($err, qr/belongs to a different cluster than/, 'and named');
    ($exit, $out, $err) = recover($one->folder(1) . '/none');
    is($exit, 1, 'so is a folder that isn\'t there');
    ok(!-e $one->folder(1) . '/none', 'which is not made');
    like(join(' ', recover($one->folder(1) . '/..')),
        qr{^1 .*/\.\. is not a data directory.*--data}s, 'so is the parent of a data directory');
    like(join(' ', recover($one->folder(1), $one->folder(1) . '/.', '--accept-loss')),
        qr/^1 .*are the same directory/s, 'so is a directory that is given twice');
    is((recover())[0], 2, 'no folder is a wrong use');
    is((recover('--force', 'x'))[0], 2, 'so is an unknown option');
    $one->start(1);
    $one->wait_ready;
    is(($one->cairn('put', 'a', 'b'))[0], 0, 'a folder that was refused is as it was');
}
done_testing;
