#!/usr/bin/perl
# Shows the life of a standby, with the layers of plain backups: it equals the source after each
# layer, refuses writers, passes over damage, reports its lag, and is promoted with everything.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Basename qw(basename);
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use JSON::PP qw(encode_json);
use Cairn::Json qw(decode_json);
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Standby qw(must state_of);

my $folder = tempdir(CLEANUP => 1);
my ($written, $arrived) = map {"$folder/$_"} qw(written arrived);
mkdir $arrived;

sub standalone { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) }
my $source  = standalone();
my $standby = Cairn::Cluster->new(args => [qw(--partitions 32)]);

sub refuses {
    my ($cluster, $words, $exit, $pattern, $name) = @_;
    my @result = $cluster->cairn(@$words);
    like("$result[0] $result[2]", qr/^$exit .*$pattern/s, $name);
}
sub rows { must($source, qw(import -), { input => join '', map { encode_json($_) . "\n" } @_ }) }
sub back_up { return decode_json(must($source, qw(backup -o json), $written, @_))->{number} }
sub files_of { return glob sprintf '%s/%06d*', $written, $_[0] }
sub deliver {
    for my $file (files_of($_[0])) {    # the values come first
        copy($file, "$folder/copy") && rename "$folder/copy", "$arrived/" . basename($file) or die $!;
    }
}
sub follow { return Cairn::Standby->start($standby, 'restore', $arrived, '--follow', @_) }
sub health { return decode_json(($standby->cairn(qw(health -o json)))[1]) }
sub troubles { return join "\n", map { $_->{trouble} } @{ health()->{troubles} } }

my $follower;
sub carry_over {
    my ($name, @options) = @_;
    my $number = back_up(@options);
    deliver($number);
    $follower->wait_applied($number);
    is_deeply(state_of($standby), state_of($source), $name);
}

# --- Usage
refuses($standby, [ 'restore', $arrived, '--follow', '--promote' ], 2, 'exclude each other', 'both modes');
refuses($standby, [ 'restore', $arrived, 'a/', '--follow' ], 2, 'takes no PREFIX', 'a prefix');
refuses($standby, [ 'restore', $arrived, '--follow', '--merge' ], 2, '--merge cannot be used', 'an option of a plain restore');
refuses($standby, [ 'restore', $arrived, qw(--follow --max-keys 0) ], 2, 'between 1 and', 'no keys at all');
refuses($standby, [ 'restore', $arrived, '--promote' ], 2, 'not a standby', 'the promotion of an ordinary cluster');

# --- Every kind of record
my $large = generate { sprintf '%063d,', $_ } 150_000;
rows({ key => 'plain', value => 'one' }, { key => 'gone', value => 'soon' },
    { key => 'owned', value => 'x', mode => '0640', uid => 7, gid => 8, xattrs => { 'user.a' => 'b' } },
    map { { key => $_, value => 'linked', link => 'a' x 16 } } qw(link/1 link/2 link/3));
must($source, qw(put large), { input => $large });
must($source, qw(put --ttl 1h lasting x));
must($source, qw(put --fence 9), $_, 'x') for qw(fenced gone);
must($source, qw(put --fence 6 link/1 linked));
must($source, qw(history keep kept/ --for 30d));
must($source, qw(snapshot schedule kept/ --hourly 3));
$follower = follow();
$follower->wait_for(qr/holds no backup/);
carry_over('the first layer arrives after the command has started');
refuses($source, [ 'restore', $written, '--follow' ], 4, 'must begin as an empty cluster', 'a cluster with keys');
must($source, qw(put plain two));
pass('which stays writable');

must($source, qw(del gone owned link/3));
must($source, qw(put owned bare));
must($source, qw(put link/2 changed --fence 6));
must($source, qw(append large), 'more');
rows(map { { key => $_, value => 'second', link => 'b' x 16 } } qw(link/3 link/4));
carry_over('changed, deleted and relinked keys');
is(must($standby, qw(scan .cairn-links/)), must($source, qw(scan .cairn-links/)), 'with their link counts');

must($source, qw(del link/3 link/4 large));
must($source, qw(put link/3), { input => $large });
must($source, qw(put large small));
carry_over('a full layer is compared with the standby', '--full');
like($follower->output, qr/: 5 keys changed\n\z/, 'and only the differences are written');

# --- Other writers
my $before = state_of($standby);
for my $words ([qw(put new x)], [qw(del plain)], [qw(append plain x)], [qw(incr number)], [qw(ttl --set 2h lasting)],
    [qw(lock mutex -- true)], [ 'txn', { input => "put a 1\nput b 2\n" } ], [ qw(put big), { input => $large } ],
    [ 'restore', '--merge', $written ], [qw(history keep a/ --for 1d)], [qw(snapshot schedule --daily 1)])
{
    refuses($standby, $words, '\d+', 'read-only standby', "$words->[0] is refused");
}
is_deeply(state_of($standby), $before, 'none of them has changed anything');

# --- A key that the source renews does not expire while layers are late.
my ($number, $expiry);
for (my $ttl = 2; !$expiry; $ttl *= 2) {    # on a busy machine, it may expire before the backup
    must($source, qw(put --ttl), "${ttl}s", qw(renewed x));
    deliver($number = back_up());
    $expiry = time + $ttl + 2 if ($source->cairn(qw(ttl --set 1h renewed)))[0] eq '0';
}
$follower->wait_applied($number);
is($follower->stop('TERM'), 0, 'a signal ends the command');
$standby->kill9($_), $standby->start($_) for $standby->nodes;
$standby->wait_ready;
refuses($standby, [qw(put new x)], 1, 'ERR_READ_ONLY', 'restarted nodes are still a standby');
$follower = follow(qw(--max-lag 3s --max-keys 50));
wait_until('the lag to count', sub { troubles() =~ /standby is late: its data is \d+ s old/ });
is(health()->{standby}{max_lag_seconds}, 3, 'health reports a late standby');
like(($standby->cairn('health'))[1], qr/^read-only standby, whose data is \d+ s old/m, 'also as text');
wait_until('the TTL to pass', sub { time >= $expiry });
is(($standby->cairn(qw(get renewed)))[0], 0, 'no key has expired');
$follower->stop('TERM');
$follower = follow(qw(--max-lag 1h --max-keys 50));
carry_over('the next layer');
unlike(troubles(), qr/standby/, 'ends the trouble');

# --- Damage
$before = state_of($standby);
must($source, qw(put plain three));
my $damaged = back_up();
my ($values, $keys) = files_of($damaged);
my $bytes = read_bytes($values);
write_bytes("$arrived/" . basename($values), $bytes =~ s/three/tHree/r);
copy($keys, "$arrived/" . basename($keys));
must($source, qw(put later x));
deliver($number = back_up());
$follower->wait_for(qr/\Q${\ basename($values)}\E.*waits for an intact backup/);
is_deeply(state_of($standby), $before, 'a damaged layer is named, and neither it nor its successor is applied');
deliver($damaged);
$follower->wait_applied($number);
is_deeply(state_of($standby), state_of($source), 'both are applied when it is intact');

# --- Catching up
$follower->stop('TERM');
for my $value (1 .. 3) {
    must($source, 'txn', { input => join '', map {"put some/$value/$_ x\n"} 1 .. 40 });
    deliver($number = back_up());
}
my $loads = sub { scalar(() = $standby->log_text(1) =~ /role=loading/g) };
$before   = $loads->();
$follower = follow(qw(--max-keys 50));
$follower->wait_applied($number);
is($loads->(), $before, 'a standby that is behind stays readable, if each layer fits in a transaction');

# --- A backup of the standby itself
my $copy = standalone();
must($standby, 'backup', "$folder/second");
must($copy, 'restore', "$folder/second");
is(must($copy, qw(ls .cairn-locks/)) . must($copy, qw(get plain)), must($source, qw(get plain)), 'a standby can be backed up, without its own key');
$copy->destroy;

# --- A layer that needs several transactions. The command dies among them.
sub set_many { must($source, 'txn', { input => join '', map {"put many/$_ $_[0]\n"} 1 .. 3000 }) }
$follower->stop('TERM');
set_many('old');
deliver($number = back_up());
$follower = follow(qw(--max-keys 1));
wait_until('the load to begin', sub { health()->{standby}{loading} }, 120);
$follower->stop('KILL');
refuses($standby, [ qw(--timeout 1s), @$_ ], 5, 'loading a large backup layer', "$_->[0] shows no half layer")
    for [qw(get many/1)], [qw(scan many/)], [qw(mget --snapshot many/1 many/2)];
like(must($standby, qw(clients --mounts)), qr/^ID /, 'the nodes still answer about mounts');
like(troubles(), qr/loading a large layer/, 'health says why');
rename $arrived, "$arrived.away";
refuses($standby, [ 'restore', $arrived, qw(--promote --skip-damaged) ], 1, 'only part of a backup', 'half a layer is not promoted');
rename "$arrived.away", $arrived;
my $reader = Cairn::Standby->start($standby, qw(--timeout 120s scan --snapshot many/));
my @rivals = map { follow(qw(--max-keys 500)) } 1 .. 2;
is($reader->stop, 0, 'a reader waits for the whole layer');
is(scalar(() = $reader->output =~ /old$/mg), 3000, 'and sees all of it');
is_deeply(state_of($standby), state_of($source), 'two commands at once finish the load');
is($rivals[0]->stop('TERM'), 0, 'and neither has failed');
$follower = $rivals[1];

# --- The backups of another cluster
my $other = standalone();
must($other, qw(put foreign x));
must($other, 'backup', "$folder/other");
refuses($standby, [ 'restore', "$folder/other", $_ ], '\d+', 'another cluster', "$_ refuses another cluster's backups")
    for qw(--follow --promote);

# --- Promotion
my @root = ('--token-file', "$folder/root");
must($source, qw(user add root --admin --save), "$folder/root");
must($source, @root, qw(user remove anonymous));
must($source, @root, qw(put --ttl 3s brief x));
deliver($number = back_up(@root));
$follower->wait_applied($number);
like($follower->output, qr/standby had no users/, 'the standby of a closed cluster is closed too');
my $version = decode_json(must($source, @root, qw(get -o json plain)))->{version};
wait_until('the key to expire in the source', sub { ($source->cairn(@root, qw(get brief)))[0] eq '3' });
my $last = state_of($source, @root);
$source->destroy;
$standby->kill9(3);

like(must($standby, 'restore', $arrived, '--promote'), qr/^promoted: .* backup $number of/, 'the standby is promoted, while a node is down');
$follower->stop;
like($follower->output, qr/was promoted/, 'the follower ends, and says why');
refuses($standby, [qw(get plain)], 1, 'authentication required', 'the users are back');
wait_until('the key to expire', sub { ($standby->cairn(@root, qw(get brief)))[0] eq '3' });
is_deeply(state_of($standby, @root), $last, 'the keys are those of the source, and TTLs count again');
is(must($standby, @root, qw(ls .cairn-locks/)), '', 'the restorer has left no key');
refuses($standby, [ @root, qw(put --if-version), $version, qw(plain x) ], 4, '', 'no old version matches');
refuses($standby, [ @root, qw(put --fence), $_->[1], $_->[0], 'x' ], 4, 'fenc', "$_->[0] has its fence")
    for [ fenced => 8 ], [ gone => 8 ], [ 'link/2' => 5 ];
must($standby, @root, qw(put kept/a), $_) for qw(first second);
is(scalar(() = must($standby, @root, qw(log -o jsonl kept/a)) =~ /\n/g), 2, 'history is kept from the first write on');
like(must($standby, @root, qw(snapshot schedules)), qr/hourly/, 'the schedule is back');
$standby->start(3);
$standby->wait_back(3);
like(join('', map { $standby->log_text($_) } 1 .. 3), qr/event=audit action=$_ .*result=ok/, "the audit trail has $_")
    for qw(standby_start promote);
wait_until('the third node to learn its role', sub { $standby->log_text(3) =~ /role=promoted/ });
like(must($standby, @root, 'restore', $arrived, '--promote'), qr/^already promoted/, 'a repetition changes nothing');
refuses($standby, [ @root, 'restore', $arrived, '--follow' ], 4, 'cannot be a standby again', 'a follower cannot overwrite the live cluster');
ok(!exists decode_json(($standby->cairn(@root, qw(health -o json)))[1])->{standby}, 'health reports no standby');

# --- The way back, into a standby with an administrator of its own
my $home = standalone();
my @own = ('--token-file', "$folder/own");
must($home, qw(user add own --admin --keep-open --save), "$folder/own");
must($standby, @root, 'backup', "$folder/back");
refuses($home, [ 'restore', "$folder/back", '--follow' ], 1, 'administrator', 'only an administrator makes a standby');
must($home, @own, qw(user remove anonymous));
$follower = Cairn::Standby->start($home, @own, 'restore', "$folder/back", '--follow');
$follower->wait_applied(1);
must($standby, @root, qw(put last word));
must($standby, @root, 'backup', "$folder/back");
must($home, @own, 'restore', "$folder/back", '--promote');
is($follower->stop, 0, 'the follower ends without an error');
is_deeply(state_of($home, @root), state_of($standby, @root), 'a planned switch loses nothing');

done_testing;
