#!/usr/bin/perl
# A mount stores a file of 1 to 8 MiB in chunks if it is written whole. Shows that a user who is not an
# administrator can do with it what works with one value, through every interface. Python, HTTP and
# gRPC are in t/lib/whole_file_client.py, and the C library's conditions in 184_large_conditions.t.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Cairn::Api;
use Cairn::Follow qw(one_cycle);
use Cairn::Json qw(decode_json);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Python;
use Cairn::Short qw(slurp sql try_cairn);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

use constant MIB => 1 << 20;

my $package = $ENV{PYTHONPATH};
my $api     = Cairn::Api->new;
$ENV{PYTHONPATH} .= ":$package";
my $cluster = $api->cluster;
my $folder  = $cluster->folder;

sub try_as { my $user = shift; return try_cairn('--token-file', "$folder/$user", qw(--timeout 60s), @_) }
sub as { my ($exit, $out, $err) = try_as(@_); return $exit eq '0' ? $out : die "@_: exit $exit: $err" }
sub ann { return as('ann', @_) }
sub same { return is(md5_hex($_[0]), md5_hex($_[1]), $_[2]) }

# A JSON object of this size.
sub row {
    my ($status, $size) = @_;
    my $text = qq({"status":"$status","pad":") . '0123456789a' x (1 + $size / 11);
    return substr($text, 0, $size - 2) . '"}';
}

try_cairn(qw(user add root --admin --keep-open --save), "$folder/root");
as(qw(root user add ann --read ann/ --write ann/ --save), "$folder/ann");
as(qw(root history keep ann/past/ --for 1d));
my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/ann', options => "credentials=$folder/ann");
my $root  = $mount->root;
sub store { return write_bytes("$root/$_[0]", $_[1]) eq '1' || die "$_[0]: $!" }
mkdir "$root/$_" or die "$_: $!" for qw(sizes rows past limited);

my ($open, $done) = map { row($_, 1_500_000) } qw(open done);
store("sizes/$_", row('open', $_)) for MIB + 1, 8 * MIB;
store('rows/a', $open);
store('rows/b', $done);

subtest 'the command line' => sub {
    same(ann('get', "ann/sizes/$_"), row('open', $_), "get, $_ bytes") for MIB + 1, 8 * MIB;
    same(ann(qw(mget ann/rows/a ann/rows/b)), "ann/rows/a\t$open\nann/rows/b\t$done\n", 'mget');
    same(ann(qw(scan ann/rows/ --where), "status = 'open'"), "ann/rows/a\t$open\n", 'a filter');
    same(ann(qw(watch --key ann/rows/a --initial --limit 1)), "present\tann/rows/a\t$open\n", 'watch');
    same(decode_json(ann(qw(export - ann/rows/a)))->{value}, $open, 'export');
    store('condition', $open);
    is((try_as(qw(ann txn), { input => "if ann/condition value $done\ndelete ann/condition\n" }))[0], 4, 'a different value fails a condition');
    is((try_as(qw(ann txn), { input => "if ann/condition value $open\ndelete ann/condition\n" }))[0], 0, 'an equal one commits');
};

$api->converse([ 't/lib/whole_file_client.py', ($api->addresses)[0], "$folder/ann", $root ]);

subtest SQL => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
    my $token    = slurp("$folder/ann") =~ s/\s+//r;
    is(sql(<<"END"), '', 'the tables');
CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token');
CREATE FOREIGN TABLE t (key text OPTIONS (key '1') COLLATE "C" NOT NULL, status text) SERVER cairn OPTIONS (prefix 'ann/rows/', format 'json');
CREATE FOREIGN TABLE lines (path text, message text) SERVER cairn OPTIONS (prefix 'ann/rows/', format 'lines');
END
    is(sql("SELECT md5(value) FROM kv WHERE key = 'ann/rows/a'"), md5_hex($open), 'a value');
    is(sql("SELECT md5(message) FROM lines WHERE path = 'b'"),    md5_hex($done), 'a table of files');
    is(sql("SELECT count(*) FROM t WHERE status = 'open'"),       1,              'a condition and an aggregate');
    as(qw(root index create ann/rows/ status --unique));
    is(sql("SELECT key FROM t WHERE status = 'done'"), 'b', 'an index');
    is(ann(qw(scan ann/rows/ --keys-only --where), "status = 'done'"), "ann/rows/b\n", 'also for a filter');
    like(sql("INSERT INTO t VALUES ('c', 'done')"), qr/23505|duplicate/, 'a unique index knows the file');

    is(sql("UPDATE t SET status = 'late' WHERE key = 'b'"), '', 'UPDATE');
    is_deeply(decode_json(read_bytes("$root/rows/b")), { %{ decode_json($done) }, status => 'late' }, 'keeps the other members');
    store('rows/b', $done);
    chmod 0640, "$root/rows/b" or die "chmod: $!";
    is(sql('BEGIN', "UPDATE t SET key = 'c' WHERE key = 'b'", "INSERT INTO t VALUES ('b', 'new')", 'COMMIT'), '', 'a change of the key, which is then reused');
    same(read_bytes("$root/rows/c"), $done, 'keeps the bytes');
    is((stat "$root/rows/c")[2] & 0777, 0640, 'and the mode');
};

subtest history => sub {
    my ($old, $new) = map { "$_\n" . "a line\n" x 200_000 } qw(old new);
    store("past/$_", $old) for qw(replaced removed renamed linked);
    link "$root/past/linked", "$root/past/link" or die "link: $!";
    as(qw(root snapshot create before ann/past/));
    store('past/replaced', $new);
    unlink map {"$root/past/$_"} qw(removed linked link) or die "unlink: $!";
    rename "$root/past/renamed", "$root/past/moved" or die "rename: $!";
    same(ann(qw(get --at before ann/past/replaced)), $old, 'get --at');
    like(ann(qw(log -p -n 1 ann/past/replaced)),    qr/^\s*-old\n\s*\+new$/m, 'log shows the changed line');
    like(ann(qw(diff -u ann/past/replaced before)), qr/^\s*-old\n\s*\+new$/m, 'so does diff');
    ann(qw(undo ann/past/ --to before));
    same(read_bytes("$root/past/$_"), $old, "undo restores $_") for qw(replaced removed renamed linked link);
    is((stat "$root/past/link")[3], 2, 'with its links');
};

subtest backups => sub {
    my $changed = $open =~ s/open/shut/r;
    store('saved', $open);
    my $cycle = sub { one_cycle($cluster, "$folder/backup", '--token-file', "$folder/root") };
    $cycle->();
    store('saved', $changed);
    cmp_ok($cycle->()->{bytes_written}, '<', 100_000, 'a continuous backup stores only the changed blocks of a rewritten file');
    unlink "$root/saved" or die "unlink: $!";
    as(qw(root restore --merge), "$folder/backup", 'ann/saved');
    same(read_bytes("$root/saved"), $changed, 'it is restored');
};

subtest quotas => sub {
    as(qw(root quota set ann/limited/ --bytes 4MiB));
    my @results = map { write_bytes("$root/limited/file", $_ % 2 ? $open : $done) } 1 .. 12;
    is("@results", join(' ', (1) x 12), 'a file is rewritten until four times its quota was written');
    is(write_bytes("$root/limited/second", $open), 1, 'and another one still fits');
    like(ann(qw(du ann/limited/ -o json)), qr/"bytes": ?3000000\b/, 'each counts with its size');
};

is($mount->unmount, 0, 'unmounted');
done_testing;
