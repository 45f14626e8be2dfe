#!/usr/bin/perl
# Shows that a patch acts like a put of the whole value for readers, watches, history, indexes, hard
# links, TTLs, fences, deadlines, quotas and grants, while the log holds only its ranges.
# t/lib/large/patches.c sends the patches.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::HistoryAdmin qw(json_of must);
use Cairn::Upgrade qw(counters_of);

my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16)]);
my $MiB     = 1 << 20;

sub patch {
    my (@words) = @_;
    my $program = ($ENV{BUILD} // 'build') . '/t/patches';
    my (undef, $out, $err) = run_command([ $program, $cluster->endpoints, @words ], timeout => 120);
    return $out . $err;
}
sub patched { my $name = shift; return is(patch(@_), "ok\n", $name) }
sub put     { return must($cluster, 'put', $_[0], '-', { input => $_[1] }) }
sub get     { return must($cluster, 'get', @_) }

subtest 'the log holds only the ranges' => sub {
    my $value = 'w' x (4 * $MiB);
    put('wal', $value);
    wait_until('the put in the log', sub { counters_of($cluster, 1)->{log_bytes} > 4 * $MiB });
    my $before = counters_of($cluster, 1)->{log_bytes};
    my $page   = 'p' x 4096;
    patched('200 patches', 'wal', '32=frame', "$MiB=$page", 'times=200');
    cmp_ok((counters_of($cluster, 1)->{log_bytes} - $before) / 200, '<', 10_000, 'bytes of each');
    patched('one that grows the value', 'wal', 'size=' . (4 * $MiB + 5), 4 * $MiB + 2 . '=end');
    substr $value, 32,   5,    'frame';
    substr $value, $MiB, 4096, $page;
    $value .= "\0\0end";
    ok(get('wal') eq $value, 'the value is right');
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    ok(get('wal') eq $value, 'also after all nodes were killed');
};

subtest 'refusals' => sub {
    put('k',     '0123456789');
    put('large', 'x' x (9 * $MiB));
    like(patch(qw(k version=1000000 0=x)), qr/^ERR_CONDITION_FAILED/, 'another version');
    like(patch(qw(absent size=1 0=x)),     qr/^ERR_CONDITION_FAILED/, 'an absent key');
    like(patch(qw(k 5=x 1=x)),  qr/^ERR_USAGE.*out of order/,        'ranges out of order');
    like(patch(qw(k 9=xx)),     qr/^ERR_USAGE.*beyond the new size/, 'a range beyond the end');
    like(patch(qw(k size=999)), qr/^ERR_UNSUPPORTED.*whole value/,  'a large hole');
    like(patch(qw(large size=10 0=x)), qr/^ERR_UNSUPPORTED/,         'a value in chunks');
    like(patch(qw(.cairn-xattrs/00000001/ size=1 0=x)), qr/^ERR_BAD_REQUEST.*cannot be patched/,
        'an attribute list');
    like(patch(qw(k 0=x late=1)), qr/^ERR_GUARDED/, 'a deadline that has passed');
    patched('a fence is recorded', qw(k fence=7));
    like(patch(qw(k 0=x fence=6)), qr/^ERR_FENCED/, 'and bars a lower one');
    is(get('k'), '0123456789', 'none has changed the value');
};

subtest 'watches, history and indexes see a put' => sub {
    must($cluster, qw(history keep kept/ --for 1d));
    must($cluster, qw(index create rows/ status));
    my $row = '{"status":"old","pad":"' . '.' x 100_000 . '"}';
    put($_, $row) for qw(kept/1 rows/1);
    patched('under a rule', qw(kept/1 11=mid times=2));
    patched('with an author', qw(kept/1 11=new claim=app:editor));
    my $log = json_of($cluster, qw(log kept/1));
    is_deeply([ map { $_->{kind} } @$log ], [qw(update update update create)], 'the log');
    is($log->[0]{claim}, 'app:editor', 'names the author');
    ok(get('kept/1', '--at', $log->[1]{transaction}) eq $row =~ s/old/mid/r, 'an old value');
    ok(get('kept/1', '--at', $log->[3]{transaction}) eq $row, 'the first value');

    open my $watch, '-|', bin('cairn'), '--endpoints', $cluster->endpoints,
        qw(watch rows/ --limit 1 -o json) or die "cairn watch: $!";
    like(scalar readline $watch, qr/"ready"/, 'a watch is ready');
    patched('under an index', qw(rows/1 11=new));
    ok(decode_json(scalar readline $watch)->{value} eq $row =~ s/old/new/r,
        'the watch gets the whole value');
    close $watch;
    patched('and again, in place', qw(rows/1 11=end times=100));
    my @where = qw(scan rows/ --keys-only --where);
    is(must($cluster, @where, "status = 'end'"), "rows/1\n", 'found as it is');
    is(must($cluster, @where, "status = 'new'"), '',         'and not as it was');

    patched('with a TTL', qw(rows/1 ttl=1));
    wait_until('the expiry', sub { ($cluster->cairn(qw(get rows/1)))[0] == 3 });
};

subtest 'quotas weigh the result' => sub {
    put('q/file', 'x' x 2000);
    must($cluster, qw(quota set q/ --bytes 1000));
    for my $n ($cluster->nodes) {
        wait_until('the quota', sub { counters_of($cluster, $n)->{quotas_exceeded} });
    }
    like(patch(qw(q/file size=2001 2000=x)), qr/^ERR_QUOTA/, 'growth is refused');
    patched('overwriting is allowed', 'q/file', '0=' . 'y' x 2000);
    patched('and so is shrinking', qw(q/file size=5));
};

subtest 'grants and hard links' => sub {
    put('own/file', 'abcdef');
    put('other',    'abcdef');
    my $root = $cluster->folder . '/root.token';
    must($cluster, qw(user add root --admin --keep-open --save), $root);
    my @root = ('--token-file', $root);
    my $ann  = $cluster->folder . '/ann.token';
    must($cluster, @root, qw(user add ann --raw-prefix --read other --read own/ --write own/ --save), $ann);
    my ($token) = (run_command([ 'cat', $ann ]))[1] =~ /(\S+)/;
    like(patch('other', '0=x', "token=$token"), qr/^ERR_DENIED/, 'a reader cannot patch');
    patched('a writer can, through a link', qw(own/file link=own/link 1=XY times=2),
        "token=$token");
    is(must($cluster, @root, qw(get own/file)), 'aXYdef', 'the other name shows it');
    like(patch(qw(own/file version=1 0=x), "token=$token"), qr/^ERR_CONDITION_FAILED/,
        'the version is checked there too');
};

done_testing;
