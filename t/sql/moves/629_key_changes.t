#!/usr/bin/perl
# Shows that an UPDATE of a key is a rename: the row keeps the metadata that no column shows. The
# test creates files with `cairn import` and inspects them with `cairn export`, which prints type,
# mode, owner, time, extended attributes and hard links.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Json qw(decode_json);
use Cairn::Postgres;
use Cairn::Short qw(sql);
use Digest::MD5 qw(md5_hex);
use JSON::PP ();
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $json     = JSON::PP->new->canonical;
sub make { $cluster->cairn('import', '-', { input => join '', map { $json->encode($_) . "\n" } @_ }) }
sub rename_sql { return "UPDATE t SET key = '$_[1]' WHERE key = '$_[0]';" }

# Returns all data of a key except its name and version.
sub file {
    my ($row) = grep { $_->{key} eq $_[0] } map { decode_json($_) } split /\n/, ($cluster->cairn('export', '-', $_[0]))[1];
    delete @$row{qw(key version modified_at)} if $row;
    return $row;
}

my %private = (value => 's', mode => '0600', uid => 7, gid => 8, mtime => '2001-02-03T04:05:06.000000Z', xattrs => { 'user.a' => '1' });
sql('CREATE FOREIGN TABLE t (key text COLLATE "C" NOT NULL, value text, expires_at timestamptz) SERVER cairn');
make({ key => 'secret', %private }, { key => 'link', value => 'secret', type => 'symlink', mode => '0777', mtime => $private{mtime} });
my ($secret, $link) = (file('secret'), file('link'));

is(sql("UPDATE t SET key = key || '2' WHERE key IN ('secret', 'link')"), '', 'two keys change');
is_deeply([file('secret2'), file('link2'), file('secret')], [$secret, $link, undef], 'a private file stays private, a link a link');
sql('BEGIN;' . rename_sql('secret2', 'between') . rename_sql('link2', 'secret2') . rename_sql('between', 'link2') . 'COMMIT');
is_deeply([file('link2'), file('secret2')->{type}, file('secret2')->{xattrs}], [$secret, 'symlink', undef], 'they change places');
sql('BEGIN;' . rename_sql('link2', 'old') . "INSERT INTO t VALUES ('link2', 'new'); UPDATE t SET value = 't' WHERE key = 'old'; COMMIT");
is_deeply([@{ file('old') }{qw(value mode uid xattrs mtime)}], ['t', '0600', 7, $private{xattrs}, undef], 'a new value has a new time, and the old mode');
is(file('link2')->{xattrs}, undef, 'the row that is made in its place shares nothing with it');
sql("BEGIN; INSERT INTO t VALUES ('made', 'x'); SAVEPOINT s;" . rename_sql('old', 'never') . 'ROLLBACK TO s;' . rename_sql('made', 'never') . 'COMMIT');
is_deeply([file('never')->{mode}, file('old')->{mode}], [undef, '0600'], 'what was rolled back hands nothing on');

my $session = $postgres->session;
$session->ask($_) for 'BEGIN', rename_sql('old', 'late'), 'SELECT count(*) FROM t';
$cluster->cairn('put', 'old', 'of another');
like($session->ask('COMMIT'), qr/40001/, 'who has changed the row meanwhile is heard of');

my @file_ids = (($ENV{BUILD} // 'build') . '/t/file_ids', $cluster->endpoints);
run_command([ @file_ids, 'row' ]);
sql('BEGIN;' . rename_sql('row', 'row2') . "INSERT INTO t VALUES ('row', 'new'); COMMIT");
my ($exit, @said) = run_command([ @file_ids, 'row-moved' ]);
is($exit, 0, 'the file id moves too, and leaves a forwarding note') or diag @said;

# --- Hard links
make(map { { key => "names/$_", %private, link => '00000000000000aa' } } qw(a b c));
my $named = file('names/a');
is(sql("UPDATE t SET key = key || '2' WHERE key IN ('names/a', 'names/b')"), '', 'two of three names change');
is_deeply([map { file("names/$_") } qw(a2 b2 c a)], [$named, $named, $named, undef], 'all are names of that file');
like(sql("UPDATE t SET key = 'names/d', value = 'x' WHERE key = 'names/c'"), qr/0A000.*is a hard link.*HINT: +Change the key in a separate transaction/s, 'not with its value');
like(sql("BEGIN; DELETE FROM t WHERE key = 'names/c';" . rename_sql('old', 'names/c') . 'COMMIT'), qr/0A000.*commit that first/s, 'nor does a row take the place of one');
$session->ask($_) for 'BEGIN', rename_sql('names/c', 'late'), 'SELECT count(*) FROM t';
$cluster->cairn('put', 'names/a2', 'of another');
like($session->ask('COMMIT'), qr/40001/, 'a change by another name is heard of');
$cluster->cairn('del', "names/$_") for qw(a2 b2 c);
is(($cluster->cairn('ls', '-r', '.cairn-links/'))[1], '', 'the file goes with its last name');

# --- Large values, and many rows
my $large = join('', map { chr(97 + $_ % 23) } 1 .. 1000) x 9000;
make(map { { key => "large/$_", value => '', mode => '0600' } } qw(a b));
$cluster->cairn('put', "large/$_", { input => $large }) for qw(a b);
is(sql("UPDATE t SET key = 'big' || substr(key, 6) WHERE key LIKE 'large/%'"), '', 'large values get other keys');
is(md5_hex(($cluster->cairn('get', "big/$_"))[1]), md5_hex($large), "$_ holds what it held") for qw(a b);
like(($cluster->cairn('get', '--meta', 'big/a'))[1], qr/^mode +0600$/m, 'with its mode');
is(($cluster->cairn('ls', 'large/'))[1], '', 'the old keys are gone');
like(sql('BEGIN;' . rename_sql('big/a', 'big/c') . "INSERT INTO t VALUES ('big/a', ''); COMMIT"), qr/0A000.*writes another row to the same key/s, 'no other row gets the key at once');
is(sql("UPDATE t SET key = 'big/c', value = value || 'z' WHERE key = 'big/a'"), '', 'a large value changes with its key');
is_deeply([ md5_hex(file('big/c')->{value}), file('big/c')->{mode}, file('big/a') ], [ md5_hex("${large}z"), '0600', undef ], 'and keeps its mode');
make(map { { key => "many/$_", value => '', mode => '0600' } } 1 .. 1100);
sql("UPDATE t SET key = 'load' || substr(key, 5), value = repeat('x', 8000) WHERE key LIKE 'many/%'");
is(scalar(() = ($cluster->cairn('ls', '-l', '-o', 'jsonl', 'load/'))[1] =~ /"0600"/g), 1100, 'modes go along in what is sent as a load');
done_testing;
