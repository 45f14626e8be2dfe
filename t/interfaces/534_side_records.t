#!/usr/bin/perl
# Shows that every interface removes a file's extended attributes and dead locks with its last name,
# and never earlier: for an administrator, for a plain user, and while a node dies.
#
# Tier: slow
use strict;
use warnings;
use Fcntl qw(:flock);
use JSON::PP qw(decode_json encode_json);
use POSIX ();
use Test::More;
use Cairn::Api;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Postgres;

my $api      = Cairn::Api->new;
my $cluster  = $api->cluster;
my ($http)   = $api->addresses;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "commit_timeout '60s'");
my $folder   = $cluster->folder;
our $user = 'root';

sub token { return read_bytes("$folder/$user") =~ s/\s+//r }
sub attempt { return $cluster->cairn('--token-file', "$folder/$user", qw(--timeout 30s), @_) }
sub must { my ($exit, $out, $err) = @_; die "exit $exit: $out$err" if $exit ne '0'; return $out }
sub cairn { return must(attempt(@_)) }
sub curl { return must(run_command([ qw(curl -fsS -H), 'Authorization: Bearer ' . token(), @_ ])) }
sub sql { return must($postgres->run("ALTER USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (SET token '${\ token()}'); $_[0]")) }

sub grpc_delete {
    return must(run_command([ $Cairn::Api::PYTHON, '-c', <<'END', $http, token(), @_ ]));
import sys, grpc, client_pb2
grpc.insecure_channel(sys.argv[1]).unary_unary("/cairn.v1.KV/Delete")(
    client_pb2.DeleteRequest(key=sys.argv[3].encode()).SerializeToString(),
    metadata=[("authorization", "Bearer " + sys.argv[2])])
END
}

# These create files whose attribute user.of is their first key.
sub row { my ($key, @more) = @_; return encode_json({ key => $key, value => 'v', xattrs => { 'user.of' => $key }, @more }) . "\n" }
sub make { cairn(qw(import -), { input => join '', map { row($_) } @_ }) }
sub make_links { cairn(qw(import -), { input => join '', map { row($_[0], key => $_, link => 'a' x 16) } @_ }) }
sub attribute { return decode_json(cairn(qw(export -), $_[0]))->{xattrs}{'user.of'} }
sub records { local $user = 'root'; return split /\n/, cairn('scan', $_[0]) }

# A delete leaves an empty list, which reserves the number.
sub lists { return scalar grep {/user\.of/} records('.cairn-xattrs/') }
sub is_clean { return is_deeply([ lists(), map { records($_) } qw(f/ .cairn-links/) ], [0], $_[0]) }

must($cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root"));
cairn(qw(user add ann --read f/ --write f/ --read m/ --write m/ --save), "$folder/ann");
cairn(qw(user add reader --read f/ --write own/ --save), "$folder/reader");
cairn(qw(user add writer --write f/ --save), "$folder/writer");
must($postgres->run(<<'END'));
CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token 'none');
CREATE FOREIGN TABLE f (key text COLLATE "C" NOT NULL, value text) SERVER cairn OPTIONS (prefix 'f/');
END

my $bulk = "INSERT INTO f SELECT 'pad' || i, repeat('x', 1000000) FROM generate_series(1, 9) i";
my %deletes = (
    'del'              => sub { cairn(qw(del f/a f/b f/c)) },
    'del --prefix'     => sub { cairn(qw(del --prefix f/)) },
    'txn'              => sub { cairn('txn', { input => "delete f/a\ndelete f/b\ndelete f/c\n" }) },
    'HTTP'             => sub { curl(qw(-X DELETE), "$http/v1/kv/f/$_") for qw(a b c) },
    'HTTP transaction' => sub { curl("$http/v1/txn", '-d', encode_json({ writes => [ map { { key => "f/$_", delete => \1 } } qw(a b c) ] })) },
    'gRPC'             => sub { grpc_delete("f/$_") for qw(a b c) },
    'SQL by key'       => sub { sql(join '', map {"DELETE FROM f WHERE key = '$_';"} qw(a b c)) },
    'SQL by scan'      => sub { sql("DELETE FROM f WHERE value = 'v'") },
    'TRUNCATE'         => sub { sql('TRUNCATE f') },
    'SQL bulk load'    => sub { sql("BEGIN; DELETE FROM f WHERE key = 'a'; $bulk; COMMIT; TRUNCATE f") },
    'SQL bulk, links'  => sub { sql("BEGIN; TRUNCATE f; $bulk; COMMIT; TRUNCATE f") },
);

for $user (qw(root ann)) {
    for my $way (sort keys %deletes) {
        make('f/a');
        make_links(qw(f/b f/c));
        lists() == 2 or die 'the files have no attributes';
        $deletes{$way}->();
        is_clean("$user: $way");
    }
}
$user = 'ann';

subtest 'attributes stay while the file has a name' => sub {
    make(qw(f/a f/b));
    is((attempt(qw(del f/a --if-version 1)))[0], 4, 'a condition fails');
    is((attempt('txn', { input => "if f/b value other\ndelete f/a\n" }))[0], 4, 'a transaction fails');
    { local $user = 'reader'; like((attempt(qw(del f/a)))[2], qr/ERR_DENIED/, 'a reader is denied') }
    sql("UPDATE f SET key = 'moved' WHERE key = 'a'");
    is(attribute('f/moved'), 'f/a', 'they survive all that, and a rename');
    sql("BEGIN; DELETE FROM f WHERE key = 'b'; UPDATE f SET key = 'b' WHERE key = 'moved'; COMMIT");
    is_deeply([ attribute('f/b'), lists() ], [ 'f/a', 1 ], 'a rename removes those of the file that it replaces');
    make_links(qw(f/c f/d));
    curl(qw(-X DELETE), "$http/v1/kv/f/d");
    is(attribute('f/c'), 'f/c', 'another link keeps them');
    cairn('del', $_, '--if-version', decode_json(cairn(qw(export -), $_))->{version}) for qw(f/b f/c);
    is_clean('a condition holds');
};

subtest 'more refused deletes than a session has numbers' => sub {
    my @keys = map {"f/$_"} 1 .. 1100;
    make(@keys);
    cairn('del', @keys);
    is_clean('all are repeated');
};

subtest 'a node dies' => sub {
    make(map {"f/$_"} 1 .. 100);
    $cluster->pause(3);
    my $killer = fork // die "fork: $!";
    if ($killer == 0) {
        sleep 1;
        kill 'KILL', $cluster->pid(3);
        POSIX::_exit(0);
    }
    my ($exit, undef, $error) = attempt('txn', { input => join '', map {"delete f/$_\n"} 1 .. 100 });
    waitpid $killer, 0;
    $cluster->kill9(3);
    is($exit, 0, 'a transaction that deletes the files commits') or diag $error;
    is_clean('and leaves nothing');
};

subtest 'locks' => sub {
    plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
    my (%mount, %file);
    my $tables = sub { scalar grep {/flock write/} records('.cairn-locks/') };
    my @dead = map {"dead$_"} 1 .. 20;
    $mount{$_} = Cairn::Mount->new(source => $cluster->endpoints, options => "credentials=$folder/ann") for qw(dead live);
    for my $name ('live', @dead) {
        cairn('put', "m/$name", 'v');
        open $file{$name}, '<', $mount{ $name =~ s/\d+//r }->path("m/$name") or die $!;
        flock $file{$name}, LOCK_EX or die $!;
    }
    $mount{dead}->signal('KILL');
    close $file{$_} for @dead;
    is($tables->(), 21, 'a killed mount leaves its locks');
    kill 'STOP', $mount{live}->pid;
    $cluster->pause($_) for grep { $cluster->pid($_) } $cluster->nodes;
    sleep 13;    # both heartbeats look overdue after 12 s
    $cluster->resume($_) for grep { $cluster->pid($_) } $cluster->nodes;
    cairn(qw(get m/live));
    curl(qw(-X DELETE), "$http/v1/kv/m/live");
    kill 'CONT', $mount{live}->pid;
    is($tables->(), 21, 'after an outage, a delete spares the lock of a live mount');
    while ($tables->() == 21 && @dead) {    # until the primary has served for 12 s
        sleep 4;
        curl(qw(-X DELETE), "$http/v1/kv/m/" . shift @dead);
    }
    is($tables->(), 20, 'later it removes that of a dead one');
    close $file{live};
    wait_until('the live mount to remove its own', sub { $tables->() == 19 });
};

make(qw(f/a f/b));
$user = 'writer';
cairn(qw(del f/a));
cairn('txn', { input => "delete f/b\n" });
is_deeply([ records('f/') ], [], 'a user who may not read can still delete');

done_testing;
