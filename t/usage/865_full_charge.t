#!/usr/bin/perl
# Shows that `cairn du` attributes keys, attributes, indexes and snapshots, and adds up to the store.
# Once one node of three is 80% full, all refuse what adds to a prefix whose full charge exceeds its
# quota. Deletes and other prefixes are not affected.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(free_ports run_command wait_until);
use Cairn::Mount;
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(released_build);
use Cairn::Json qw(decode_json);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my ($KiB, $MiB) = (1 << 10, 1 << 20);
my ($http) = free_ports(1);
my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16 --flush-bytes 1MiB)]);
$cluster->start(1, qw(--map-bytes 32MiB));
$cluster->start(2, '--http', "127.0.0.1:$http");
$cluster->start(3);
$cluster->wait_ready;
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');

sub said { my ($exit, undef, $err) = $cluster->cairn(qw(--timeout 60s), @_); return "$exit $err" }
sub refused { my $name = shift; like(said(@_), qr/^1 .*nearly full.*\(ERR_QUOTA\)/s, "refused: $name") }
sub allowed { my $name = shift; like(said(@_), qr/^0 /, "allowed: $name") }
sub by_prefix { return { map { $_->{prefix} => $_ } @{ decode_json(must($cluster, @_, qw(-o json))) } } }
sub quotas { return by_prefix(qw(quota list)) }
sub metrics { return (run_command([ qw(curl -s), "http://127.0.0.1:$http/metrics" ]))[1] }
sub await_exceeded { my ($count) = @_; wait_until("$count exceeded", sub { metrics() =~ /^cairn_quotas_exceeded $count$/m }) }
sub put { my ($key, $size) = @_; must($cluster, 'put', $key, { input => 'x' x $size }) }

sub set_xattr {
    my ($key, $size) = @_;
    return syscall(188, $mount->path($key), my $name = 'user.a', my $value = 'a' x $size, $size, 0) == 0 ? 'done' : "$!";
}

# Each of these prefixes has few values, and exceeds its quota in another way.
my @over = qw(index/ link/ snap/ xattr/);
must($cluster, qw(quota set --bytes 100KiB), $_) for @over, 'fair/';
put($_, 40 * $KiB) for qw(snap/f fair/f link/f);
put($_, 1) for qw(snap/gone snap/moved xattr/1 xattr/2);
link $mount->path('link/f'), $mount->path('link/g') or die "link: $!";
for my $round (1 .. 3) {
    for my $name (qw(snap link)) {
        must($cluster, qw(snapshot create), "$name$round", "$name/");
        put("$name/f", 40 * $KiB);
    }
}
must($cluster, 'mput', { input => join '', map { sprintf qq(index/%d\t{"u":"%0100d"}\n), $_, $_ } 1 .. 300 });
must($cluster, qw(index create index/ u --name), "i$_") for 1 .. 3;
link $mount->path('xattr/2'), $mount->path('xattr/3') or die "link: $!";
is(set_xattr("xattr/$_", 60_000), 'done', 'an attribute') for 1, 2;
wait_until('the charges', sub { my $quotas = quotas(); !grep { ($quotas->{$_}{charge_bytes} // 0) <= 100 * $KiB } @over });

subtest 'du' => sub {
    my $du = by_prefix('du');
    is(int($du->{'snap/'}{snapshot_bytes} / (40 * $KiB)), 3, 'snapshots');
    is(int($du->{'xattr/'}{xattr_bytes} / 60_000), 2, 'attributes, also of a linked file');
    cmp_ok($du->{'.cairn-xattrs/'}{stored_bytes}, '<', 60_000, 'which count only once');
    cmp_ok($du->{'index/'}{index_bytes}, '>', 3 * 300 * 100, 'indexes');
    cmp_ok($du->{'index/'}{name_bytes}, '>', 300 * length 'index/1', 'keys');
    for my $prefix (qw(fair/ index/ snap/)) {
        ok(wait_until($prefix, sub { quotas()->{$prefix}{charge_bytes} == by_prefix('du')->{$prefix}{stored_bytes} }), "the quota of $prefix agrees");
    }
    my $all = delete $du->{''};
    my $sum = $all->{unattributed_bytes};
    $sum += $_->{stored_bytes} for values %$du;
    is($sum, $all->{stored_bytes}, 'the lines add up');
    like(must($cluster, qw(du --wide)), qr/ \(unattributed\)\n.* \(all keys\)\n\z/, 'the wide table shows the rest');
    my @released = (released_build() . '/bin/cairn', '--endpoints', $cluster->endpoints);
    ok(wait_until('equal tables', sub { must($cluster, qw(du -b)) eq (run_command([ @released, qw(du -b) ]))[1] }),
        'the plain one is that of the latest release');
};

is(join(' ', map { $_->{state} } values %{ quotas() }), 'ok ok ok ok ok', 'with enough space, no quota is exceeded');
allowed('growth', qw(put snap/early x));

# Returns the bytes in the first node's store, and their limit.
sub store {
    my ($node) = grep { $_->{name} eq 'n1' } @{ decode_json(must($cluster, qw(status -o json)))->{nodes} };
    return ($node->{counters}{store_used_bytes} + $node->{counters}{store_overlay_bytes}, $node->{counters}{store_size_bytes});
}

my ($used, $size) = store();
my $count = int((0.86 * $size - $used) / (256 * $KiB + 4 * $KiB));
put("fill/$_", 256 * $KiB) for 1 .. $count;
ok(eval { await_exceeded(scalar @over); 1 }, 'another node learns that space is short') or die $@;

subtest 'reports' => sub {
    ok(wait_until('the same size', sub { abs(by_prefix('du')->{''}{stored_bytes} - (store())[0]) < $MiB }), 'du adds up to the store');
    like(metrics(), qr/^cairn_quota_state\{prefix="snap\/",state="charge_exceeded"\} 1$/m, 'a metric');
    like(($cluster->cairn('health'))[1], qr{4 quotas are exceeded: no new data there \(index/, link/, snap/, xattr/\)}, 'health');
    like(must($cluster, qw(quota list)), qr{^note: snap/ takes no new data, snapshots or indexes}m, 'the list');
};

subtest 'refusals' => sub {
    refused("a new key in $_", 'put', "${_}new", 'x') for @over;
    refused('a transaction', 'txn', { input => "put snap/a x\nput fair/a x\n" });
    refused('a value whose predecessor a snapshot may keep', qw(put snap/f x));
    refused('the same in a linked file', qw(put link/f x));
    refused('a snapshot', qw(snapshot create late snap/));
    like(said(qw(undo --to snap3 snap/early)), qr/\A0 .*cannot be undone.*nearly full/s, 'without which an undo goes on');
    refused('an index', qw(index create index/ u --name late));
    wait_until('the mount to know', sub { set_xattr('xattr/1', 60_001) eq 'Disk quota exceeded' or set_xattr('xattr/1', 60_000) && 0 });
    is(set_xattr('xattr/1', 59_000), 'done', 'an attribute may only shrink');

    allowed('a value that replaces one without history', qw(put xattr/1 y));
    allowed('a delete', qw(del snap/gone));
    ok(rename($mount->path('index/1'), $mount->path('index/there')), 'a rename');
    ok(!rename($mount->path('snap/moved'), $mount->path('snap/there')) && $!{EDQUOT}, 'but none that leaves a copy in history');
    ok(rename($mount->path('snap/moved'), $mount->path('fair/there')), 'unless it leaves the prefix');
    ok(unlink($mount->path('link/g')), 'the removal of a link');
    allowed('growth within the quota', qw(put fair/new x));
    allowed('a snapshot there', qw(snapshot create fair fair/));
    allowed('a snapshot of all keys', qw(snapshot create all));
    must($cluster, qw(snapshot remove all));
};

must($cluster, qw(quota set --bytes 10MiB xattr/));
is(quotas()->{'xattr/'}{state}, 'ok', 'a higher limit ends the refusal at once');
must($cluster, qw(snapshot remove), "snap$_") for 1 .. 3;
must($cluster, qw(index remove index/), "i$_") for 1 .. 3;
await_exceeded(1);
is(quotas()->{'link/'}{state}, 'exceeded', 'so does the removal of snapshots or indexes');
must($cluster, qw(del --prefix fill/));
put('flush', $MiB);    # the deletes free their space with the next flush
await_exceeded(0);
allowed('growth, once there is space again', qw(put link/new x));

done_testing();
