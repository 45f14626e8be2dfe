#!/usr/bin/perl
# Shows that a user within her quota cannot fill the store with replaced large values, with those
# of hard-linked files, or with those of failed transactions, and that the operator sees the cause.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use IO::Handle;
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Standby qw(must);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $MiB     = 1 << 20;
my $large   = { input => 'x' x (9 * $MiB) };
my $refusal = qr/^1 .*values under "alice\/" .*twice its quota of 20 MiB.*--keep-replaced.*\(ERR_QUOTA\)/s;
my $cluster;

sub said { my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s), @_); return "$exit $err" }
sub allowed { my $name = shift; like(said(@_), qr/^0 /, "allowed: $name") }

sub health { return ($cluster->cairn('health'))[1] }
sub quota_line { return must($cluster, qw(quota list)) =~ m{^(.*  \Q$_[0]\E)$}m ? $1 : '' }
sub await_line { my ($prefix, $line) = @_; return wait_until("$prefix to show $line", sub { quota_line($prefix) =~ $line }) }
sub await_refusal { return wait_until('the refusal', sub { $cluster->log_text(1) =~ /replaced_exceeded=1/ }) }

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
    is(join('', map { /^0 / ? 'y' : /$refusal/ ? 'n' : $_ } @alice), 'yyyyyynnnnnn', 'Alice is refused after five replaced values');
    my ($row) = grep { $_->{prefix} eq 'alice/' } @{ decode_json(must($cluster, qw(du -o json))) };
    is($row->{replaced_bytes}, 45 * $MiB, 'du names the prefix');
    ok(await_line('alice/', qr/^ +9 MiB +20 MiB +45 MiB .* replaced /), 'and so does quota list');
    like(must($cluster, qw(quota list)), qr/^note: alice\/ takes no new large values, because its replaced/m, 'with the cause');
    ok(wait_until('health', sub { health() =~ /1 quota has too many replaced values/ }), 'health names the cause');
    like(said('txn', { input => "put alice/dump $large->{input}\n" }), $refusal, 'a transaction is refused too');
    allowed("Bob's large value", qw(put bob/large), $large);
    allowed('a small value', qw(put alice/small x));
    allowed('a rename', 'txn', { input => "delete alice/small\nput alice/other x\n" });
    allowed('a delete', qw(del alice/dump));

    $cluster->stop($_) for $cluster->nodes;
    $cluster->start($_, qw(--keep-replaced 100ms)) for $cluster->nodes;
    $cluster->wait_ready;
    ok(wait_until('the values to be freed', sub { said(qw(put alice/dump), $large) =~ /^0 / }), 'the refusal ends when they are freed');
    ok(wait_until('health', sub { health() !~ /quota/ }) && await_line('alice/', qr/ ok /), 'and so do the reports');
    $cluster->destroy;
};

subtest 'deleting' => sub {
    start(standalone => 1);
    must($cluster, 'put', "alice/$_", $large) for 1 .. 3;
    wait_until('the quota to be exceeded', sub { $cluster->log_text(1) =~ /event=quotas count=1 exceeded=1/ });
    must($cluster, qw(del --prefix alice/));
    ok(wait_until('room', sub { said(qw(put alice/4), $large) =~ /^0 / }), 'makes room for a large value');
    must($cluster, qw(del alice/4));
    must($cluster, qw(put alice/5), $large);
    must($cluster, qw(del alice/5));
    like(said(qw(put alice/6), $large), $refusal, 'but a loop of puts and deletes is bounded');
    must($cluster, qw(quota set alice/ --bytes 30MiB));
    allowed('with a higher quota', qw(put alice/6), $large);
};

subtest 'failed transactions' => sub {
    start(standalone => 1);
    my $long = 'alice/' . 'k' x 505;
    my @said = map { said('txn', { input => "if alice/none value x\nput $_ $large->{input}\n" }) } ('alice/dump') x 4, ($long) x 2;
    is(join('', map { /^4 / ? 'y' : /$refusal/ ? 'n' : $_ } @said), 'yyyyyn', 'Alice is refused after five');
    is(decode_json(must($cluster, qw(du -d 0 -o json alice/)))->[0]{replaced_bytes}, 45 * $MiB, 'du names the prefix');
    allowed("Bob's transaction", 'txn', { input => "put bob/dump $large->{input}\n" });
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
    like(said(qw(put alice/dump), $large), $refusal, 'together they cause a refusal');
    must($cluster, qw(del --prefix .cairn-locks/upload-));
    is(decode_json(must($cluster, qw(du -d 0 -o json .cairn-locks/)))->[0]{keys}, 0, 'the temporary keys can be removed');
};

subtest 'users' => sub {
    start(standalone => 1);
    my ($root, $bob, $deep) = map { [ '--token-file', $cluster->folder . "/$_" ] } qw(root bob deep);
    my $long = 'd' x 500;
    must($cluster, qw(user add root --admin --save), $root->[1]);
    must($cluster, qw(user add bob --write bob/ --save), $bob->[1], @$root);
    must($cluster, qw(user add deep --write), $long, '--save', $deep->[1], @$root);
    like(said('put', '.cairn-locks/upload-' . '0' x 32 . '/alice/x/', @$bob, $large), qr/ERR_DENIED/, 'Bob cannot charge Alice');
    like(said('txn', @$bob, { input => "put alice/x $large->{input}\n" }), qr/[ "]alice\/x\b.*ERR_DENIED/, 'his transaction is denied');
    is(decode_json(must($cluster, qw(du -d 0 -o json), @$root))->[0]{total_bytes}, 0, 'before it uploads anything');
    allowed('a transaction under a long grant', 'txn', @$deep, { input => "put $long/x $large->{input}\n" });
};

subtest 'hard links' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    must($cluster, qw(import -), { input => join '', map { encode_json({ key => $_, link => 'a' x 16, value => '' }) . "\n" } qw(alice/a alice/b free/c) });
    must($cluster, qw(put alice/a), $large) for 1 .. 6;
    await_refusal();
    ok(await_line('alice/', qr/^ +9 MiB +20 MiB +45 MiB .* replaced /), 'their replaced values count once');
    like(said('put', $_, $large), $refusal, "$_ is refused") for qw(alice/b free/c alice/new);
    like(said('txn', { input => "put alice/a $large->{input}\n" }), $refusal, 'also in a transaction');
    allowed('a small value', qw(put alice/a x));
    must($cluster, qw(del alice/a alice/b free/c));
    ok(await_line('alice/', qr/^ +0 B +20 MiB +54 MiB /), 'they still count when the file is deleted');
    must($cluster, qw(put alice/other x));
    ok(await_line('alice/', qr/^ +1 B +20 MiB +54 MiB /), 'and in later rounds');
};

subtest 'hard links that the meter never sees' => sub {
    start(standalone => 1, args => [qw(--partitions 16)]);
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
    my ($first, $second) = map { $mount->path("alice/$_") } qw(a b);
    mkdir $mount->path('alice') or die "mkdir: $!";
    for (1 .. 5) {
        write_bytes($first, $large->{input}) eq '1' && link($first, $second) && unlink($first, $second) == 2 or die "$!";
    }
    await_refusal();
    ok(await_line('alice/', qr/^ +0 B +20 MiB +45 MiB /), 'files that are linked and deleted at once count');
    like(write_bytes($first, $large->{input}), qr/Disk quota exceeded/, 'and the mount reports the refusal');
    is($mount->unmount, 0, 'umount');
};

done_testing();
