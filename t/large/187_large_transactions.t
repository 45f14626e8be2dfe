#!/usr/bin/perl
# Shows that a transaction of a plain user writes values over 8 MiB beside others, atomically, in
# one frame or staged, and while a node dies. A failed, cancelled or killed one leaves nothing.
#
# Tier: slow
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use JSON::PP qw(encode_json);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --value-bytes 50MiB)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "commit_timeout '60s'");
my $folder   = $cluster->folder;

sub as { my $user = shift; return $cluster->cairn('--token-file', "$folder/$user", qw(--timeout 30s), @_) }
sub txn { my $user = shift; return as($user, 'txn', { input => join("\n", @_, ''), timeout => 120 }) }
sub large { return $_[0] . '0123456789a' x 800_000 }
sub stored { return [ map { md5_hex((as('root', 'get', $_))[1]) } @_ ] }
sub sums { return [ map { md5_hex($_) } @_ ] }
sub uploads { return grep {/upload-/} split /\n/, (as(qw(root ls -R .cairn-locks/)))[1] }

$cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root");
as(qw(root user add), $_, '--read', "$_/", '--write', "$_/", '--save', "$folder/$_") for qw(ann bob);
my $token = read_bytes("$folder/ann") =~ s/\s+//r;
$postgres->value(<<END) eq '' or die;
CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token');
CREATE FOREIGN TABLE t (key text COLLATE "C" NOT NULL, value text) SERVER cairn OPTIONS (prefix 'ann/sql/');
END

my %padding = ('one frame' => [], staged => [ map { "put ann/pad$_ " . 'p' x 900_000 } 1 .. 5 ]);
for my $way (sort keys %padding) {
    subtest $way => sub {
        my @rows = ((map { { key => "ann/$_", xattrs => { 'user.a' => "of $_" } } } qw(file gone)),
                    (map { { key => "ann/link$_", link => 'a' x 16 } } 1, 2));
        as(qw(ann import -), { input => join '', map { encode_json({ %$_, value => 'old' }) . "\n" } @rows });
        my @writes = ('put ann/file ' . large('f'), 'put ann/link1 ' . large('l'), 'delete ann/gone', @{ $padding{$way} });
        my @keys = qw(ann/file ann/link2 ann/gone);

        is_deeply([ (txn('ann', 'if ann/gone value other', @writes, 'else ann/gone'))[ 0, 1 ] ], [ 4, "ann/gone\told\n" ], 'a condition fails');
        like((txn('bob', @writes))[2], qr/ERR_DENIED/, 'another user is denied');
        is_deeply([ stored(@keys), uploads() ], [ sums(('old') x 3) ], 'both leave nothing');

        is((txn('ann', @writes))[2], '', 'the owner commits');
        is_deeply([ stored(@keys), uploads() ], [ sums(large('f'), large('l'), '') ], 'all is written, also through a hard link');
        is_deeply([ (as(qw(root scan .cairn-xattrs/)))[1] =~ /of (\w+)/g ], ['file'], 'only the deleted file loses its attributes');
    };
}

like((txn('ann', 'put ann/huge ' . 'h' x (51 << 20), 'put ann/beside 1'))[2], qr/--value-bytes/, "the nodes' limit applies");
is_deeply([ stored('ann/beside'), uploads() ], [ sums('') ], 'and leaves nothing');

my $insert = "INSERT INTO t SELECT 'k' || i, i || repeat('0123456789a', 800000) FROM generate_series(1, 4) i";
$postgres->value("INSERT INTO t VALUES ('x', 'old')");
my $session = $postgres->session;
$session->ask("BEGIN; $insert; INSERT INTO t VALUES ('w', ''), ('y', ''), ('z', '')");
as(qw(ann put ann/sql/y first));
like($session->ask('COMMIT'), qr/duplicate key.*\(y\)/s, 'SQL names the row that has failed');

# Lets a process run in short slices until it has begun to upload, and leaves it stopped.
sub stop_in_upload {
    my ($pid) = @_;
    wait_until('an upload', sub { kill 'CONT', $pid; select undef, undef, undef, 0.002; kill 'STOP', $pid; scalar uploads() }, 120);
}

my ($backend) = $session->ask('SELECT pg_backend_pid()') =~ /(\d+)/;

# An autocommit statement runs again if a node's failure has lost its row lock. Its UPDATE comes last,
# and waits for the gate, so that little but the commit has to run in slices.
my $gate = $postgres->session;
sub commit_during {
    my ($event) = @_;
    $gate->ask('SELECT pg_advisory_lock(1)');
    $session->send("WITH changed AS (UPDATE t SET value = 'new' || pg_advisory_xact_lock(1) WHERE key = 'x') $insert");
    $postgres->wait_locked($backend);
    kill 'STOP', $backend;
    $gate->ask('SELECT pg_advisory_unlock(1)');
    stop_in_upload($backend);
    $event->();
    kill 'CONT', $backend;
    return $session->receive;
}

my @keys = map {"ann/sql/$_"} qw(k1 k2 k3 k4 x);
like(commit_during(sub { kill 'INT', $backend }), qr/canceling statement/, 'a commit is cancelled');
wait_until('its uploads to be deleted', sub { !uploads() });
is_deeply(stored(@keys), sums(('') x 4, 'old'), 'and has written nothing');
unlike(commit_during(sub { $cluster->kill9(3) }), qr/ERROR/, 'a node dies during a commit');
is_deeply([ stored(@keys), uploads() ], [ sums((map { large($_) } 1 .. 4), 'new') ], 'which writes everything');

write_bytes("$folder/input", join '', map { "put bob/$_ " . large($_) . "\n" } 1 .. 4);
my $pid = fork // die "fork: $!";
if ($pid == 0) {
    open STDIN, '<', "$folder/input" or POSIX::_exit(126);
    exec(bin('cairn'), '--endpoints', $cluster->endpoints, '--token-file', "$folder/bob", 'txn') or POSIX::_exit(127);
}
stop_in_upload($pid);
kill 'KILL', $pid;
waitpid $pid, 0;
is((as(qw(bob ls -R)))[1], '', 'a killed client has written nothing');
like((as(qw(root ttl), (uploads())[0]))[1], qr/^\d/, 'its upload expires');
unlike((as(qw(root export - .cairn-)))[1], qr/upload-/, 'and is neither exported');
$token = read_bytes("$folder/root") =~ s/\s+//r;
is($postgres->value("ALTER USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (SET token '$token'); SELECT key FROM kv WHERE key < 'a'"),
    '', 'nor a row');

done_testing;
