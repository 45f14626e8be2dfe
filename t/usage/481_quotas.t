#!/usr/bin/perl
# Shows what an exceeded quota refuses and what it still allows, on every interface, and that it is
# reported, audited, backed up and restored. The simulator's quota_test.c has the failures of nodes.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(free_ports run_command wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Standby qw(must);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16)]);
my @http    = free_ports(3);
$cluster->start($_, '--http', "127.0.0.1:$http[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;

my $MiB    = 1 << 20;
my $EDQUOT = 'Disk quota exceeded';

sub said { my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s), @_); return "$exit $err" }
sub refused { my $name = shift; like(said(@_), qr/^1 .*\(ERR_QUOTA\)/s, "refused: $name") }
sub allowed { my $name = shift; like(said(@_), qr/^0 /, "allowed: $name") }
sub txn { return ('txn', { input => join '', map {"$_\n"} @_ }) }
sub quotas { my $of = ref $_[0] ? shift : $cluster; return { map { $_->{prefix} => $_ } @{ decode_json(must($of, qw(quota list -o json), @_)) } } }
sub metric { my ($n, $name) = @_; return (run_command([ qw(curl -s), "http://127.0.0.1:$http[$n - 1]/metrics" ]))[1] =~ /^cairn_$name\b\S* (\d+)/m ? $1 : -1 }
sub troubles { return join "\n", map { $_->{trouble} } @{ decode_json(($cluster->cairn(qw(health -o json)))[1])->{troubles} } }

# Waits until every node knows that so many quotas are exceeded.
sub await_exceeded {
    my ($count) = @_;
    wait_until("$count exceeded quotas", sub { !grep { metric($_, 'quotas_exceeded') != $count } $cluster->nodes });
}

subtest 'bad input' => sub {
    like(must($cluster, qw(quota list)), qr/^no quotas/, 'there are none at first');
    like(said(qw(quota set a/)), qr/^2 .*give a limit/, 'no limit');
    like(said(qw(quota set a/ --bytes lots)), qr/^2 .*--bytes/, 'a bad size');
    like(said(qw(quota set a/ --keys -1)), qr/^2 .*--keys/, 'a bad number');
    like(said(qw(quota set a/ --keys none)), qr/^2 .*at least one limit/, 'only "none"');
    like(said(qw(quota set .cairn-links/ --keys 1)), qr/^2 .*internal keys/, 'internal keys');
    like(said(qw(quota set), 'x' x 600, qw(--keys 1)), qr/^2 .*ERR_KEY_TOO_LONG/, 'a long prefix');
    like(said(qw(quota remove a/)), qr/^3 .*a\/ has no quota/, 'removing what is not there');
    is_deeply(quotas(), {}, 'none of these sets anything');
    like(said(qw(quota set a/* --keys 1)), qr/^0 .*wildcards are not expanded.*did you mean "a\/"/, 'a wildcard gets a warning');
    must($cluster, qw(quota remove a/*));
};

# b/ is over its bytes, k/ over its keys, k/in/ lies in that, and near/ is nearly full.
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
must($cluster, qw(history keep b/ --for 1d));
must($cluster, 'put', $_, '0123456789') for qw(b/one b/two b/log b/edit b/row b/gone b/dir/x b/lone/x k/1 k/2 k/3 k/in/1 free/x);
must($cluster, qw(put b/large), { input => 'L' x (9 * $MiB) });
must($cluster, qw(mput), { input => join '', map { "b/tree/$_\t" . 't' x $MiB . "\n" } 1 .. 5 });
must($cluster, qw(put near/x), { input => 'n' x 95_000 });
must($cluster, qw(del b/gone));
write_bytes($mount->path('b/linked'), 'l' x 1000);
link $mount->path('b/linked'), $mount->path($_) or die "link: $!" for qw(b/linked2 free/linked);
must($cluster, qw(quota set), @$_) for [qw(b/ --bytes 1MiB)], [qw(k/ --keys 2)], [qw(k/in/ --keys 9)], [qw(near/ --bytes 100000 --keys 50)];
wait_until('the figures', sub { !grep { $_->{state} eq 'measuring' } values %{ quotas() } });
await_exceeded(2);

subtest 'reports' => sub {
    my $quotas = quotas();
    is_deeply($quotas->{'near/'}, { prefix => 'near/', bytes => 95_000, max_bytes => 100_000, keys => 1, max_keys => 50, replaced_bytes => 0, charge_bytes => 95_040, state => 'nearly full' }, 'a quota');
    is(join(',', map { $quotas->{$_}{state} } qw(b/ k/ k/in/)), 'exceeded,exceeded,ok', 'the states');
    for my $prefix (qw(b/ k/)) {
        my $du = decode_json(must($cluster, qw(du -d 0 -o json), $prefix))->[0];
        is("@{ $quotas->{$prefix} }{qw(keys bytes)}", "@$du{qw(keys bytes)}", "the usage of $prefix is that of du");
    }
    like(troubles(), qr{^2 quotas are exceeded: no new data there \(b/, k/\)\n.*^1 quota is at least 90% full \(near/\)$}ms, 'health');
    ok(wait_until('the label', sub { metric(1, 'quota_state\{prefix="near/",state="nearly_full') == 1 }), 'a metric names the quota');
    is(metric(1, 'quotas') . metric(1, 'quotas_nearly_full'), '41', 'metrics');
    like(join('', map { $cluster->log_text($_) } $cluster->nodes), qr/event=audit action=quota_set .*result=ok prefix="b\/" bytes=1048576 keys=unchanged/, 'the audit trail');
    is((run_command([ 'stat', '-f', '-c', '%b %a %c %d', $mount->path('near') ]))[1], "24 1 50 49\n", 'df in the prefix');
    cmp_ok((run_command([ 'stat', '-f', '-c', '%b', $mount->path('free') ]))[1], '>', 1000, 'and outside');
};

subtest 'single keys' => sub {
    like(said(qw(put b/new x)), qr/^1 .*quota exceeded: .*the quota of "b\/" is 1 MiB/, 'the error names the quota');
    refused('an empty key', qw(put b/new), { input => '' });
    refused('a longer value', qw(put b/one 0123456789a));
    refused('an append', qw(append b/one x));
    refused('a batch', 'mput', { input => "free/y\t1\nb/new\t1\n" });
    refused('a large value', qw(put b/new), { input => 'x' x (9 * $MiB) });
    refused('growing a file through a hard link', qw(append), $_, 'x') for qw(b/linked free/linked);
    refused('a value that alone exceeds a quota with room', qw(put near/y), { input => 'x' x 100_001 });
    refused('a key beyond the limit on keys', qw(put k/4 x));
    refused('also under an inner quota with room', qw(put k/in/2 x));
    allowed('a longer value, if only the keys are too many', qw(put k/1 0123456789a));
    allowed('a value of the same size', qw(put b/one 9876543210));
    allowed('a large one', qw(put b/large), { input => 'M' x (9 * $MiB) });
    allowed('a shorter one through a hard link', qw(put b/linked short));
    allowed('a neighbour', qw(put b0 x));
    like(said(qw(put --if-absent b/one), 'x' x 20), qr/^4 /, 'a failed condition is reported as such');
    is(decode_json(must($cluster, qw(du -a -d 0 -o json b/new)))->[0]{total_bytes}, 0, 'refused uploads leave nothing');
};

subtest 'transactions' => sub {
    refused('a new key', txn('put free/z 1', 'put b/new 1'));
    is(($cluster->cairn(qw(get free/z)))[0], 3, 'with all else in it');
    refused('a small key for a larger one', txn('delete b/two', 'put b/new 0123456789a'));
    refused('a move into the prefix', txn('delete free/x', 'put k/x 1'));
    refused('a delete of an absent key earns nothing', txn('delete k/none', 'put k/x 1'));
    refused('one that is staged', txn(map { "put b/new$_ " . 'x' x $MiB } 1 .. 5));
    refused('one with a large value', txn('put b/new ' . 'x' x (9 * $MiB)));
    is(decode_json(must($cluster, qw(du -d 0 -o json), $_))->[0]{total_bytes}, 0, "before it is uploaded: $_") for qw(.cairn-locks/ b/new);
    refused('an undo that brings a key back', qw(undo --last b/gone));
    allowed('a rename', txn('delete b/two', 'put b/three 0123456789'));
    allowed('a move out of the prefix', txn('delete k/3', 'put free/3 x'));
};

subtest 'a mount' => sub {
    my $path = sub { $mount->path("b/$_[0]") };
    wait_until('the mount to know', sub { error_of(sub { sysopen my $file, $path->('new'), O_WRONLY | O_CREAT }) eq $EDQUOT });
    is(error_of(sub { mkdir $path->('new') }), $EDQUOT, 'mkdir');
    is(error_of(sub { symlink 'x', $path->('new') }), $EDQUOT, 'symlink');
    is(error_of(sub { link $mount->path('free/x'), $path->('new') }), $EDQUOT, 'a hard link from outside');
    is(error_of(sub { rename $mount->path('free/x'), $path->('new') }), $EDQUOT, 'a rename from outside');
    like((run_command([ 'bash', '-c', 'echo more >>"$0"', $path->('log') ]))[2], qr/$EDQUOT/, 'a shell reports an append');
    like((run_command([ 'bash', '-c', 'echo 0123456789abc >"$0"', $path->('edit') ]))[2], qr/$EDQUOT/, 'and a longer file');
    is(must($cluster, qw(get b/edit)), '0123456789', 'whose old contents stay');
    is(write_bytes($path->('edit'), 'shorter'), 1, 'a file can be rewritten');
    ok(truncate($path->('log'), 0) && chmod(0600, $path->('log')), 'truncate and chmod work');
    for my $name (qw(edit large linked2 dir tree)) {
        is(error_of(sub { rename $path->($name), $path->("$name.new") }), 'none', "renaming $name works");
    }
    ok(rename($path->('edit.new'), $path->('log')), 'also over another file');
    is(read_bytes($path->('log')), 'shorter', 'which can be read');
    ok(unlink($path->('lone/x')) && rmdir($path->('lone')), 'the last file of a directory can be removed');
};

subtest 'HTTP and gRPC' => sub {
    like((run_command([ qw(curl -si -X PUT -d x), "http://127.0.0.1:$http[0]/v1/kv/b/new" ]))[1], qr/^HTTP\S* 507.*ERR_QUOTA/s, 'status 507');
    like((run_command([ qw(curl -s -X PUT --data-binary @-), "http://127.0.0.1:$http[0]/v1/kv/$_->[0]/new" ], input => 'x' x $_->[1]))[1],
        qr/"the quota of \\"$_->[0]\/\\" is/, "which names the quota of $_->[0]/") for [ k => 1 ], [ b => 9 * $MiB ];
    like((run_command([ qw(curl -s -d), '{"writes": [{"key": "k/new", "value": "x"}]}', "http://127.0.0.1:$http[0]/v1/txn" ]))[1],
        qr/"the quota of \\"k\/\\" is/, 'also for a transaction');
    my $message = pack 'C C/a C C/a', 0x0a, 'b/new', 0x12, 'x';
    my @curl    = (qw(curl -si --http2-prior-knowledge --data-binary @- -H), 'content-type: application/grpc');
    for ([ 'cairn.v1.KV/Put', $message ], [ 'api.Cluster/Set', pack 'C C/a', 0x0a, $message ]) {
        my ($method, $request) = @$_;
        my $answer = (run_command([ @curl, "http://127.0.0.1:$http[0]/$method" ], input => pack 'C N/a', 0, $request))[1];
        like($answer, qr/grpc-status: 8\b/, "$method: RESOURCE_EXHAUSTED");
        like($answer, qr/grpc-message: the quota of "b\/" is 1 MiB/, 'which names the quota');
    }
};

subtest 'SQL' => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
    like($postgres->value("INSERT INTO kv VALUES ('b/new', 'x')"), qr/53100.*quota/s, 'INSERT');
    like($postgres->value("BEGIN; UPDATE kv SET value = value || 'x' WHERE key = 'b/row'; COMMIT"), qr/53100/, 'an UPDATE that grows a row');
    is($postgres->value("UPDATE kv SET key = 'b/row2', value = 'x' WHERE key = 'b/row' RETURNING key"), 'b/row2', 'one that does not');
    $postgres->destroy;
};

subtest 'backups' => sub {
    my $limits = sub { my $all = quotas(@_); return { map { $_ => [ @{ $all->{$_} }{qw(max_bytes max_keys)} ] } keys %$all } };
    my ($restored, $standby) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;
    must($cluster, 'backup', "$folder/backup");
    must($restored, 'restore', "$folder/backup");
    is_deeply($limits->($restored), $limits->(), 'a restore brings the quotas');
    is(must($restored, qw(get b/three)), '0123456789', 'and the keys beyond them');
    my $follower = Cairn::Standby->start($standby, 'restore', "$folder/backup", '--follow');
    $follower->wait_applied(1);
    like(join(' ', $standby->cairn(qw(quota set x/ --keys 1))), qr/ERR_READ_ONLY/, 'a standby takes none');
    $follower->stop('TERM');
    must($standby, 'restore', "$folder/backup", '--promote');
    is_deeply($limits->($standby), $limits->(), 'until its promotion');
    refused('a restore into an exceeded quota', 'restore', "$folder/backup", qw(b/tree.new/ --into b/copy/));
    $_->destroy for $restored, $standby;
};

subtest 'writeback' => sub {
    # A mount that knows the limit would refuse these writes itself, so each gets a new one.
    my $fast = Cairn::Mount->new(source => $cluster->endpoints . '/near', options => 'writeback,timeout=60s');
    mkdir $fast->path('new') or die "mkdir: $!";
    is(write_bytes($fast->path('new/file'), 'x' x 200_000), 1, 'a close does not wait');
    is(error_of(sub { rename $fast->path('new'), $fast->path('done') }), $EDQUOT, 'but the rename reports the loss');
    like((run_command([ 'sync', $fast->root ]))[2], qr/$EDQUOT/, 'and so does sync');
    is((run_command([ 'stat', '-f', '-c', '%b', $fast->root ]))[1], "24\n", 'df on a mount of the prefix');
    is(write_bytes($fast->path('long'), 'x' x 200_000), "error: $EDQUOT", 'a write beyond the limit fails');
    is($fast->unmount, 1, 'the mount ends with a file that it could not store');

    $fast->mount;
    sysopen my $log, $fast->path('x'), O_WRONLY | O_APPEND or die "open: $!";
    is(syswrite($log, 'a' x 200_000), 200_000, 'an append that the nodes will refuse');
    ok(read_bytes($fast->path('x')) eq 'n' x 95_000 . 'a' x 200_000, 'does not keep readers from the log');
    ok(rename($fast->path('x'), $fast->path('y')), 'nor from being renamed');
    ok(rename($fast->path('y'), $fast->path('x')), 'and back');
    is((run_command([ 'flock', $fast->path('x'), 'true' ]))[0], 0, 'nor from being locked');
    is(error_of(sub { close $log }), $EDQUOT, 'and its writer gets the error');
    $fast->unmount;
};

subtest 'making room' => sub {
    like(must($cluster, qw(quota set k/ --keys 100)), qr/ 100  ok +k\/$/m, 'a higher limit');
    must($cluster, qw(del --prefix b/tree));
    ok(unlink($mount->path('b/large.new')), 'and deletes');
    await_exceeded(0);
    allowed("lift the refusal in $_", 'put', "${_}new", 'x') for qw(k/ b/);
    wait_until('the mount to know', sub { write_bytes($mount->path('b/file'), 'x') eq '1' });
    must($cluster, qw(quota set near/ --bytes none));
    is_deeply([ @{ quotas()->{'near/'} }{qw(max_bytes max_keys)} ], [ undef, 50 ], 'one limit can be lifted alone');
    must($cluster, qw(quota set b/ --bytes 20MiB));
    ok(wait_until('health', sub { troubles() !~ /quota/ }), 'health says no more');
    is($mount->unmount, 0, 'umount');
};

subtest 'users' => sub {
    must($cluster, qw(user add root --admin --keep-open --save), "$folder/root");
    my ($root, $ann) = map { [ '--token-file', "$folder/$_" ] } qw(root ann);
    must($cluster, qw(user add ann --read k/in/ --write k/in/ --save), "$folder/ann", @$root);
    wait_until('the user', sub { said(qw(quota list), @$ann) =~ /^0/ });
    is(join(' ', sort keys %{ quotas(@$ann) }), 'k/ k/in/', 'a user sees the quotas of its keys');
    like(said(@$_, @$ann), qr/^1 .*only an administrator/, "but may not @$_[0, 1]") for [qw(quota set k/in/ --keys 99)], [qw(quota remove k/in/)];
    must($cluster, qw(quota remove k/in/), @$root);
    is(join(' ', keys %{ quotas(@$ann) }), 'k/', 'an administrator may');
};

done_testing();
