#!/usr/bin/perl
# Shows that a user within her quota cannot fill the store with replaced large values, with those
# of hard-linked files, or with those of failed transactions. The nodes free them early, except
# what history and snapshots need. What cannot be freed causes a refusal, whose cause the operator sees.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(O_WRONLY);
use IO::Handle;
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $MiB     = 1 << 20;
my $large   = { input => 'x' x (9 * $MiB) };
my $refusal = qr/^1 .*values under "alice\/" .*three times its quota of \d+ MiB.*\(ERR_QUOTA\)/s;
my $cluster;

sub said { my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s), @_); return "$exit $err" }
sub allowed { my $name = shift; like(said(@_), qr/^0 /, "allowed: $name") }

sub health { return ($cluster->cairn('health'))[1] }
sub quota_line { return must($cluster, qw(quota list)) =~ m{^(.*  \Q$_[0]\E)$}m ? $1 : '' }
sub await_line { my ($prefix, $line) = @_; return wait_until("$prefix to show $line", sub { quota_line($prefix) =~ $line }) }
sub await_refusal { return wait_until('the refusal', sub { $cluster->log_text(1) =~ /replaced_exceeded=1/ }) }

sub replaced { return decode_json(must($cluster, qw(du -d 0 -o json), @_))->[0]{replaced_bytes} }

# One value fewer remains if an upload was so slow that it counted as unfinished.
sub await_replaced {
    my ($MiBs) = @_;
    return wait_until("$MiBs MiB to remain", sub { my $less = $MiBs - replaced('alice/') / $MiB; $less >= 0 && $less <= 9 });
}

# A version of 9 MiB, or more, in which each chunk says which it is.
sub version { my ($letter, $MiBs) = @_; return join '', map { "$letter$_" x ($MiB / 4) } 100 .. 99 + ($MiBs // 9) }

# Starts a command, and reads one byte of its output. The command then blocks on the pipe.
sub begin_reading {
    my @words = @_;
    open my $out, '-|', 'sh', '-c', 'exec "$@" 2>"$0"', $cluster->folder . '/error', bin('cairn'), '--endpoints', $cluster->endpoints,
        qw(--timeout 60s), @words or die "$!";
    sysread $out, my $first, 1 or die 'no output';
    return sub { my $all = $first; 1 while sysread $out, $all, $MiB, length $all; close $out; return ($? >> 8, $all) };
}

sub start {
    $cluster = Cairn::Cluster->new(args => [qw(--partitions 16 --map-bytes 96MiB)], @_);
    must($cluster, qw(quota set alice/ --bytes 20MiB));
    for my $n ($cluster->nodes) {
        wait_until("n$n to know the quota", sub { $cluster->log_text($n) =~ /event=quotas count=1/ });
    }
}

subtest 'overwriting one key' => sub {
    start(nodes => 3);
    my (@alice, @bob);
    for my $i (1 .. 12) {
        push @alice, said(qw(put alice/dump), $large);
        push @bob, said('put', "bob/$i", 'x');
    }
    is(scalar(grep {/^0 /} @bob), 12, "all of Bob's puts succeed");
    is(scalar(grep {/^0 /} @alice), 12, "and all of Alice's") or diag @alice;
    ok(await_replaced(36), 'as many replaced values stay as fit in twice her quota');
    ok(await_line('alice/', qr/^ +9 MiB +20 MiB +(27|36) MiB .* ok /), 'quota list shows them');
    unlike(health(), qr/quota/, 'health has no complaint');
    allowed('a transaction', 'txn', { input => "put alice/dump $large->{input}\n" });
    allowed("Bob's large value", qw(put bob/large), $large) for 1, 2;
    allowed('one more', qw(put alice/dump), $large);
    is(replaced('bob/'), 9 * $MiB, "Bob's replaced value stays");
    $cluster->destroy;
};

subtest 'readers of old versions' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    must($cluster, qw(put alice/dump), { input => version('a', 18) });
    my $oldest = begin_reading(qw(get alice/dump));
    must($cluster, qw(put alice/dump), { input => version('b', 18) });
    my $newer = begin_reading(qw(get alice/dump));
    must($cluster, qw(put alice/dump), { input => version($_, 18) }) for qw(c d);
    await_replaced(36);
    my ($exit, $got) = $newer->();
    ok($exit == 0 && $got eq version('b', 18), 'a recent version stays readable');
    ($exit, $got) = $oldest->();
    ok($exit == 5 && $got eq substr(version('a', 18), 0, length $got), 'the oldest is freed: its reader fails, and gets no wrong byte');
    like(read_bytes($cluster->folder . '/error'), qr/was replaced or deleted/, 'the error says why');
};

subtest 'history and snapshots' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    must($cluster, qw(put alice/a), { input => 'a' x $MiB });
    must($cluster, qw(put alice/dump), { input => version('a') });
    my $export = begin_reading(qw(export - alice/));
    must($cluster, qw(put alice/dump), { input => version($_) }) for qw(b c d e f g h);
    ok(await_replaced(36 + 9), 'a read snapshot keeps its version, and no other');
    my ($exit, $got) = $export->();
    ok($exit == 0 && $got =~ /a108/ && $got !~ /h108/, 'so an export shows that version');
    ok(await_replaced(36), 'which is freed afterwards');

    must($cluster, qw(snapshot create kept alice/));
    must($cluster, qw(put alice/dump), { input => version($_) }) for qw(i j k l m n);
    await_replaced(36);
    ok(must($cluster, qw(get --at kept alice/dump)) eq version('h'), 'a named snapshot keeps its version');
};

subtest 'a read snapshot under a new primary' => sub {
    start(nodes => 3);
    $cluster->wait_settled;
    must($cluster, qw(put alice/a), { input => 'a' x $MiB });
    must($cluster, qw(put alice/dump), { input => version('a') });
    my $holder = $cluster->primary_of('alice/dump');
    my $export = begin_reading(qw(export - alice/));
    $cluster->pause($holder);
    must($cluster, qw(--timeout 60s put alice/dump), { input => version($_) }) for qw(b c d e f g h);
    $cluster->resume($holder);
    my ($exit, $got) = $export->();
    ok($exit == 0 && $got =~ /a108/ && $got !~ /h108/, 'the export shows its version');
    ok(await_replaced(36), 'the excess is freed afterwards');
    $cluster->destroy;
};

subtest 'deleting' => sub {
    start(standalone => 1);
    for my $i (1 .. 12) {
        must($cluster, 'put', "alice/$i", $large);
        must($cluster, 'del', "alice/$i");
    }
    ok(await_replaced(36), 'a loop of puts and deletes is bounded');
};

subtest 'failed transactions' => sub {
    start(standalone => 1);
    my $long = 'alice/' . 'k' x 505;
    my @said = map { said('txn', { input => "if alice/none value x\nput $_ $large->{input}\n" }) } ('alice/dump') x 4, ($long) x 3;
    is(scalar(grep {/^4 /} @said), 7, 'all fail for their condition') or diag @said;
    ok(await_replaced(36), 'their values are bounded');
};

subtest 'what a dead client has left' => sub {
    start(standalone => 1);
    must($cluster, 'put', '.cairn-locks/upload-' . $_ x 32 . '/alice/dump/', $large) for 1 .. 3;
    ok(await_line('alice/', qr/^ +0 B +20 MiB +27 MiB /), 'values that wait for a transaction count');
    for my $count (1, 2) {
        my $pid = open my $in, '|-', bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s put alice/x) or die "$!";
        print $in 'x' x (14 * $MiB);
        $in->flush;
        wait_until('its upload', sub { decode_json(must($cluster, qw(du -d 0 -o json alice/)))->[0]{replaced_bytes} == $count * 16 * $MiB });
        kill 'KILL', $pid;
        close $in;
    }
    ok(await_line('alice/', qr/ 43 MiB /), 'and so do unfinished uploads');
    must($cluster, qw(quota set alice/ --bytes 14MiB));
    await_refusal();
    like(said(qw(put alice/dump), $large), $refusal, 'together they cause a refusal');
    like(must($cluster, qw(quota list)), qr/^note: alice\/ takes no new large values, because its replaced/m, 'quota list has the cause');
    ok(wait_until('health', sub { health() =~ /1 quota has too many replaced values/ }), 'and so has health');
    allowed('a small value', qw(put alice/small x));
    allowed("Bob's large value", qw(put bob/large), $large);
    must($cluster, qw(del --prefix .cairn-locks/upload-));
    is(decode_json(must($cluster, qw(du -d 0 -o json .cairn-locks/)))->[0]{keys}, 0, 'the temporary keys can be removed');
    ok(wait_until('room', sub { said(qw(put alice/dump), $large) =~ /^0 / }), 'which ends the refusal');
};

subtest 'users' => sub {
    start(standalone => 1);
    my ($root, $bob, $deep) = map { [ '--token-file', $cluster->folder . "/$_" ] } qw(root bob deep);
    my $long = 'd' x 500;
    must($cluster, qw(user add root --admin --keep-open --save), $root->[1]);
    must($cluster, qw(user add bob --write bob/ --save), $bob->[1], @$root);
    must($cluster, qw(user add deep --raw-prefix --write), $long, '--save', $deep->[1], @$root);
    like(said('put', '.cairn-locks/upload-' . '0' x 32 . '/alice/x/', @$bob, $large), qr/ERR_DENIED/, 'Bob cannot charge Alice');
    like(said('txn', @$bob, { input => "put alice/x $large->{input}\n" }), qr/[ "]alice\/x\b.*ERR_DENIED/, 'his transaction is denied');
    is(decode_json(must($cluster, qw(du -d 0 -o json), @$root))->[0]{total_bytes}, 0, 'before it uploads anything');
    allowed('a transaction under a long grant', 'txn', @$deep, { input => "put $long/x $large->{input}\n" });
};

subtest 'hard links' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    must($cluster, qw(import -), { input => join '', map { encode_json({ key => $_, link => 'a' x 16, value => '' }) . "\n" } qw(alice/a alice/b free/c) });
    must($cluster, qw(put alice/a), $large) for 1 .. 10;
    ok(await_line('alice/', qr/^ +9 MiB +20 MiB +(27|36) MiB .* ok /), 'their replaced values count once, and are freed early');
    must($cluster, qw(del alice/a alice/b free/c));
    ok(await_line('alice/', qr/^ +0 B +20 MiB +(27|36|45) MiB /), 'they still count when the file is deleted');
    must($cluster, qw(put alice/other x));
    ok(await_line('alice/', qr/^ +1 B +20 MiB +(27|36|45) MiB /), 'and in later rounds');
};

subtest 'hard links that the meter never sees' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
    my ($first, $second) = map { $mount->path("alice/$_") } qw(a b);
    mkdir $mount->path('alice') or die "mkdir: $!";
    is(write_bytes($mount->path('alice/db'), $large->{input}), 1, 'a file without links');
    my $result = 1;
    wait_until('the refusal', sub {
        $result = write_bytes($first, $large->{input});
        return $result ne '1' || !(link($first, $second) && unlink($first, $second) == 2);
    }, 120);
    like($result, qr/Disk quota exceeded/, 'files that are linked and deleted at once cannot be freed, so new ones are refused');
    is(write_bytes($mount->path('alice/db'), 'y' x $MiB, O_WRONLY), 1, 'a write that adds no size is not');
    unlink $first;
    is($mount->unmount, 0, 'umount');
};

done_testing();
