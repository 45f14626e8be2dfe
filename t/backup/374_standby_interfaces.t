#!/usr/bin/perl
# Shows a standby through the mount, SQL, HTTP and gRPC: each reads the newest layer and is refused
# a write. After the promotion the same clients write, with the source's sequences and tables.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use File::Temp qw(tempdir);
use Cairn::Api;
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of xattr);
use Cairn::Postgres;
use Cairn::Standby qw(must state_of);

my $api       = Cairn::Api->new;
my $standby   = $api->cluster;
my ($http)    = $api->addresses;
my $source    = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $directory = tempdir(CLEANUP => 1) . '/backup';
my $postgres  = Cairn::Postgres->new(endpoints => $source->endpoints, options => "timeout '60s'");
my $there     = Cairn::Mount->new(source => $source->endpoints . '/files');
my $follower  = Cairn::Standby->start($standby, 'restore', $directory, '--follow');

# Returns the state that the standby should have. The mount stores a directory's time up to a second
# after the change, so the backup is repeated if the source has changed meanwhile.
sub carry_over {
    my ($before, $after) = ({}, state_of($source));
    until (eq_hash($before, $after)) {
        $follower->wait_applied(must($source, 'backup', $directory) =~ /^backup (\d+)/);
        ($before, $after) = ($after, state_of($source));
    }
    return $after;
}

sub curl { return (run_command([ qw(curl -sS -w), ' %{http_code}', @_ ]))[1] }
sub grpc {
    return (run_command([ $Cairn::Api::PYTHON, '-c', <<'END', $http, @_ ]))[1];
import sys, grpc, client_pb2 as messages
address, verb, key = sys.argv[1:]
request = getattr(messages, verb + "Request")(key=key.encode())
try:
    answer = grpc.insecure_channel(address).unary_unary("/cairn.v1.KV/" + verb)(request.SerializeToString())
    print(messages.GetResponse.FromString(answer).value.decode() if verb == "Get" else "OK", end="")
except grpc.RpcError as error:
    print(error.code().name, end="")
END
}

is($postgres->value(<<'END'), "1\n2\nbilling/.sql-tables/invoices", 'the source has a published table');
CREATE SCHEMA old;
CREATE FOREIGN TABLE old.invoices (
    id bigint OPTIONS (key '1') DEFAULT cairn_nextval('billing/.sequences/invoices'), total numeric
) SERVER cairn OPTIONS (prefix 'billing/invoices/', format 'json');
INSERT INTO old.invoices (total) VALUES (10), (20) RETURNING id;
SELECT cairn_publish('old.invoices');
END
my $large = generate { sprintf '%063d,', $_ } 150_000;
mkdir $there->path($_) for qw(dir empty);
write_bytes($there->path(@$_[0]), $_->[1]) for [ 'dir/a', 'one' ], [ 'large', $large ], [ 'old', 'name' ];
link $there->path('dir/a'), $there->path('b');
symlink 'dir/a', $there->path('pointer');
chmod 0604, $there->path('old');
syscall(188, $there->path('old'), my $name = 'user.color', my $color = 'blue', 4, 0) == 0 or die "setxattr: $!";
carry_over();

# --- The mount
my $here = Cairn::Mount->new(source => $standby->endpoints . '/files');
is(names($here->root), 'b dir empty large old pointer', 'the mount lists the files');
is(read_bytes($here->path('pointer')), 'one', 'and follows a symbolic link');
is(join(' ', (stat $here->path('b'))[ 1, 3 ]), (stat $here->path('dir/a'))[1] . ' 2', 'hard links are one file');
ok(read_bytes($here->path('large')) eq $large, 'a large file');
is(error_of(sub { sysopen my $file, $here->path($_->[0]), $_->[1] }), 'EROFS', "$_->[0] cannot be opened for writing")
    for [ 'b', O_WRONLY ], [ 'new', O_WRONLY | O_CREAT ];
is(error_of(sub { mkdir $here->path('new') }), 'EROFS', 'mkdir is refused');
is(error_of(sub { unlink $here->path('b') }), 'EROFS', 'unlink is refused');
is(error_of(sub { rename $here->path('old'), $here->path('new') }), 'EROFS', 'rename is refused');
is(error_of(sub { chmod 0600, $here->path('old') }), 'EROFS', 'chmod is refused');
open my $locked, '<', $here->path('old') or die $!;
is(error_of(sub { flock $locked, LOCK_SH }), 'EROFS', 'a lock is refused');
close $locked;
like($here->log_text, qr/no locks on a standby.*\.cairn-snap/, 'and the log says what to do');

opendir my $inside, $here->path('dir') or die $!;
write_bytes($there->path('b'), 'two');
write_bytes($there->path('dir/c'), 'three');
write_bytes($there->path('large'), 'tail', O_WRONLY | O_APPEND);
rename $there->path('old'), $there->path('new');
my $state = carry_over();
is(read_bytes($here->path('dir/a')), 'two', 'a layer replaces what the mount has cached');
is(names($here->root), 'b dir empty large new pointer', 'also a listing');
is(join(' ', sort grep { !/^\./ } readdir $inside), 'a c', 'an open directory stays valid');
closedir $inside;
is(sprintf('%s %o', xattr($here->path('new'), 'user.color'), (stat $here->path('new'))[2]), 'blue 100604', 'a renamed file keeps its attributes');
ok(read_bytes($here->path('large')) eq "${large}tail", 'the large file has grown');
is_deeply(state_of($standby), $state, 'all keys are equal');

# --- SQL, HTTP, gRPC and the metrics
$postgres->value("DROP SCHEMA old CASCADE; ALTER SERVER cairn OPTIONS (SET endpoints '${\ $standby->endpoints}')");
is($postgres->value(<<'END'), '30', 'SQL imports the published table, and reads it');
IMPORT FOREIGN SCHEMA billing FROM SERVER cairn INTO public;
SELECT sum(total) FROM invoices;
END
like($postgres->value($_), qr/25006.*read-only standby/s, "$_ is refused")
    for 'INSERT INTO invoices VALUES (7, 7)', 'INSERT INTO invoices (total) VALUES (7)', 'UPDATE invoices SET total = 0',
    'SELECT * FROM invoices WHERE id = 1 FOR UPDATE', 'TRUNCATE invoices';
is(curl("$http/v1/kv/files/b"), 'two 200', 'HTTP reads');
like(curl(qw(-X PUT -d x), "$http/v1/kv/files/b"), qr/ERR_READ_ONLY.* 403$/s, 'and is refused a write');
is(grpc(qw(Get files/b)), 'two', 'gRPC reads');
is(grpc(qw(Put files/b)), 'FAILED_PRECONDITION', 'and is refused a write');
wait_until('the time of its data', sub { curl("$http/metrics") =~ /^cairn_standby_data_time_seconds\S* (\d+)$/m && $1 >= $^T });
like(curl("$http/metrics"), qr/^cairn_standby(\{.*\})? 1$/m, 'the metrics show a standby');
like(curl("$http/metrics"), qr/^cairn_standby_lag_limit_seconds\S* 300$/m, 'with the limit of its lag');

# --- After the promotion
$there->unmount;
$source->destroy;
must($standby, 'restore', $directory, '--promote');
# The mount learns of the promotion from its next exchange with a node.
ok(wait_until('the mount to notice', sub { write_bytes($here->path('b'), 'live') eq '1' }), 'the same mount writes');
is(read_bytes($here->path('dir/a')), 'live', 'to all names of a file');
ok(unlink($here->path('b')) && (stat $here->path('dir/a'))[3] == 1, 'whose link count is right');
is(write_bytes($here->path('large'), '!', O_WRONLY | O_APPEND), 1, 'it appends to the large file');
ok(must($standby, qw(get files/large)) =~ s/\n\z//r eq "${large}tail!", 'which is whole');
is($postgres->value('INSERT INTO invoices (total) VALUES (7) RETURNING id'), 3, 'the sequence continues');
is(curl(qw(-X PUT -d x), "$http/v1/kv/new"), ' 204', 'HTTP writes');
is(grpc(qw(Put new)), 'OK', 'gRPC writes');
ok(wait_until('the next metrics', sub { curl("$http/metrics") =~ /^cairn_standby(\{.*\})? 0$/m }), 'the metrics show a live cluster');
is($here->unmount, 0, 'the mount ends');

done_testing;
