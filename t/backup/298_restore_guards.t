#!/usr/bin/perl
# Shows that a restore does not weaken what protects a cluster's keys. Fences are backed up and
# never lowered, locks still work afterwards, and removed users stay out unless --users is given.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Upgrade qw(recorded_backup);

my $folder = tempdir(CLEANUP => 1);
my $backup = "$folder/backup";
my $source = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);

sub standalone { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 32)]) }
sub succeeds {
    my ($cluster, @command) = @_;
    my ($exit, $out, $err) = $cluster->cairn(@command);
    is($exit, 0, "$command[0] succeeds") or diag $err;
    return wantarray ? ($out, $err) : $out;
}
sub link_names {
    my ($cluster, @keys) = @_;
    my $rows = join '', map { qq({"key":"$_","value":"x","link":"00000000000000aa"}\n) } @keys;
    succeeds($cluster, 'import', '-', { input => $rows });
}
# Checks that the key refuses a smaller fence and accepts this one.
sub has_fence {
    my ($cluster, $key, $fence, $name) = @_;
    my @exits = map { ($cluster->cairn('put', '--fence', $_, $key, 'probe'))[0] } $fence - 1, $fence;
    is("@exits", '4 0', "$name has fence $fence");
}

# --- Fences. The long keys fill several pages of each partition's listing.
my $ahead = (time + 86400) * 1_000_000;    # a lock's fence in a cluster whose clock was ahead
my $huge = '18000000000000000000';         # chosen by an application
my @many = map { "many/$_/" . 'x' x 490 } 1 .. 10_000;
succeeds($source, 'put', '--fence', 9, $_, 'saved') for qw(live gone higher lower again relinked);
succeeds($source, 'put', '--fence', $ahead, 'locked', 'saved');
succeeds($source, 'put', '--fence', $huge, 'huge', 'saved');
succeeds($source, 'del', 'gone', 'again');
succeeds($source, 'txn', '--fence', 7, { input => join '', map { "delete $_\n" } @many });
link_names($source, qw(one two));
succeeds($source, 'put', '--fence', 6, 'one', 'saved');
my $report = decode_json(scalar succeeds($source, 'backup', '-o', 'json', $backup));
my $bytes = 0;
$bytes += -s for glob "$backup/0*";
is($report->{bytes_written}, $bytes, 'backup reports the size of its files');
ok($report->{has_fences}, 'and that it has the fences');
succeeds($source, 'backup', '--keep', 1, $backup);
succeeds($source, 'verify', $backup);    # rewritten as a full backup, with its hard links

my $empty = standalone();
succeeds($empty, 'restore', $backup);
is(($empty->cairn('get', 'gone'))[0], 3, 'a deleted key stays deleted');
has_fence($empty, 'live', 9, 'a restored key');
has_fence($empty, 'gone', 9, 'a deleted key');
has_fence($empty, 'two', 6, 'another name of a linked file');
has_fence($empty, $many[$_], 7, "deleted key $_") for 0, 4999, 9999;
is(($empty->cairn('put', '--fence', $ahead, 'huge', 'x'))[0], 4, 'a fence beyond all versions');
my $copy = decode_json(scalar succeeds($empty, 'backup', '-o', 'json', "$folder/copy"));
cmp_ok($copy->{bytes_written}, '>', 10_000 * 505, 'the restored cluster has all of the many fences');
succeeds($empty, 'lock', 'lock', '--', 'sh', '-c', '"$0" --endpoints "$1" put --fence "$CAIRN_FENCE" locked new',
    bin('cairn'), $empty->endpoints);

my $living = standalone();
succeeds($living, 'put', '--fence', 20, $_, 'newer') for qw(higher two);
succeeds($living, 'put', '--fence', 3, 'lower', 'newer');
succeeds($living, 'put', '--ttl', '1h', 'again', 'newer');
link_names($living, qw(relinked other));
succeeds($living, 'put', '--fence', 30, 'other', 'newer');
my $before = decode_json(scalar succeeds($living, 'get', '-o', 'json', 'again'));
succeeds($living, 'restore', '--merge', $backup, 'h');
is(($living->cairn('put', '--fence', 3, 'lower', 'x'))[0], 0, 'fences outside the prefix stay as they are');
succeeds($living, 'restore', '--merge', $backup);
is(scalar succeeds($living, 'get', 'higher'), 'saved', 'a greater fence does not stop the restore');
my $after = decode_json(scalar succeeds($living, 'get', '-o', 'json', 'again'));
is("@$after{qw(value expires_at mtime)}", "@$before{qw(value expires_at modified_at)}",
    'a key that only gets a fence keeps its value, expiry and time');
has_fence($living, 'higher', 20, 'a key with a greater fence still');
has_fence($living, 'lower', 9, 'a key with a smaller one');
has_fence($living, 'again', 9, 'a key that was deleted in the backup');
has_fence($living, 'relinked', 30, 'a hard link that became a plain key');
has_fence($living, 'two', 20, 'a plain key that became a hard link');

like((succeeds($empty, qw(restore --merge), recorded_backup('0.1.0'), 'users/'))[1], qr/has no fences/,
    'restore says that a backup of 0.1.0 has no fences');

# --- Users
my $locked = standalone();
my @root = ('--token-file', "$folder/root");
succeeds($locked, 'put', 'a', 1);
succeeds($locked, 'user', 'add', 'root', '--admin', '--keep-open', '--save', "$folder/root");
succeeds($locked, 'user', 'add', 'eve', '--read', '', '--save', "$folder/eve", @root);
succeeds($locked, 'backup', "$folder/users", @root);
succeeds($locked, 'user', 'remove', 'eve', 'anonymous', @root);
my $users = succeeds($locked, 'user', 'list', @root);
like((succeeds($locked, 'restore', '--merge', "$folder/users", @root))[1],
    qr/left unchanged; --users would add: anonymous, eve$/m, 'restore names the users that it leaves out');
like((succeeds($locked, 'restore', '--merge', "$folder/users", 'mistyped/', @root))[1],
    qr/no key was restored/, 'restore warns of a prefix that matches nothing');
is(scalar succeeds($locked, 'user', 'list', @root), $users, 'and changes none');
like((succeeds($locked, 'restore', '--merge', '--users', "$folder/users", @root))[1],
    qr/restored users.*: anonymous, eve\n.*without a token now get/, '--users names them, and warns of anonymous');
ok(wait_until('the token of eve', sub { ($locked->cairn('get', 'a', '--token-file', "$folder/eve"))[0] == 0 }),
    'their tokens work again');
like((succeeds($empty, 'restore', '--merge', "$folder/users"))[1],
    qr/restored users.*root.*\n.*without a token still get/, 'a cluster without users gets them unasked');
done_testing;
