#!/usr/bin/perl
# Shows that users and their grants by prefix are enforced on all interfaces: the command line, a
# mount, SQL, HTTP and gRPC. Keys outside a grant are refused and left out of listings. Changes take
# effect on every node at once, even for connected clients. No user is locked out by accident.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use lib 't/lib';
use Cairn::Cluster qw(run_command bin wait_until free_ports);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Short qw(slurp);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $folder = tempdir('cairn-users-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my %token;

# With four nodes and three replicas, one node has no replica of the user list.
my $cluster = Cairn::Cluster->new(nodes => 4, start => 0);
my @http = free_ports(4);
$cluster->start($_, '--http', "127.0.0.1:$http[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;

# Runs the command line as this user. Returns the exit code, then the output.
sub as { my ($user, @words) = @_; return $cluster->cairn($user ? ('--token-file', "$folder/$user") : (), @words); }
sub exit_of { return (as(@_))[0]; }
sub out_of  { my (undef, $out) = as(@_); chomp $out; return $out; }
sub lines   { return join ' ', split /\n/, out_of(@_); }

sub add {
    my ($name, @rights) = @_;
    my ($exit, undef, $err) = as('root', 'user', 'add', $name, '--save', "$folder/$name", @rights);
    is($exit, 0, "$name is a user") or diag $err;
    chomp($token{$name} = slurp("$folder/$name"));
}

subtest 'the first user' => sub {
    is(exit_of(undef, 'put', $_, "value of $_"), 0, "$_ is there") for qw(users/alice/1 users/bob/1 public/1 top);
    like((as(undef, 'user', 'show'))[2], qr/no users: access control is off/, 'there are none, and all goes as ever');
    my ($exit, undef, $err) = as(undef, 'user', 'add', 'alice', '--read', 'users/alice/');
    is($exit, 2, 'one without all rights');
    like($err, qr/must be an administrator: cairn user add NAME --admin/, 'is refused, and says how to go on');
    ($exit, my $out, $err) = as(undef, 'user', 'add', 'root', '--admin', '--keep-open');
    is($exit, 0, 'an administrator');
    like($out, qr/^cairn_[0-9a-f]{64}\n$/, 'has a token');
    like($err, qr/still read and write everything.*user remove --cluster \w{8} [^`]*anonymous/, 'and others go on');
    chomp($token{root} = $out);
    open my $file, '>', "$folder/root" or die;
    print $file $out;
    close $file;
    chmod 0644, "$folder/root";
    like((as('root', 'user', 'list'))[2], qr/others may read this token/, 'a token that others can read is refused');
    chmod 0600, "$folder/root";
    is(exit_of(undef, 'put', 'top', 'again'), 0, 'who shows nothing still writes');
    is(exit_of(undef, 'user', 'add', 'eve', '--admin'), 1, 'but makes no users');
    is(exit_of('root', 'user', 'add', 'root', '--admin'), 4, 'a name is there once');
    is(exit_of('root', 'user', 'add', 'a b'), 2, 'and is a name');
};

subtest 'users' => sub {
    add('alice', qw(--read users/alice/ --write users/alice/ --read public/));
    add('bob', qw(--read users/bob/ --write users/bob/));
    is((stat "$folder/alice")[2] & 0777, 0600, 'a saved token is for its owner alone');
    is(exit_of('root', 'user', 'remove', 'anonymous'), 0, 'the others go');
    is(exit_of('root', 'user', 'remove', 'root'), 1, 'the last administrator stays');
    is(lines('alice', 'user', 'show'), 'alice   read users/alice/   read public/   write users/alice/', 'everybody sees his own rights');
    is(exit_of('alice', 'user', 'list'), 1, 'and no others');
    unlike(join('', as('root', 'user', 'list', '-o', 'json')), qr/$token{alice}/, 'a token is told once');
};

subtest 'the command line' => sub {
    is(exit_of(undef, 'get', 'public/1'), 1, 'who shows nothing is refused');
    like((as(undef, 'get', 'public/1'))[2], qr/ERR_UNAUTHENTICATED/, 'as nobody');
    is(exit_of(undef, 'status'), 1, 'also for the state');
    for my $node ($cluster->nodes) {
        my @node = ('--endpoints', $cluster->address($node));
        is(out_of('alice', @node, 'get', 'users/alice/1'), 'value of users/alice/1', "n$node lets alice read");
        is(exit_of('alice', @node, 'get', 'users/bob/1'), 1, 'her own');
    }
    my ($exit, undef, $err) = as('alice', 'get', 'users/bob/1');
    like($err, qr{permission denied: users/bob/1 \(ERR_DENIED\)}, 'it says what is missing');
    is(exit_of('alice', 'put', 'users/alice/2', 'x'), 0, 'she writes there');
    is(exit_of('alice', 'put', 'public/1', 'x'), 1, 'not where she reads');
    is(exit_of('alice', 'del', 'public/1'), 1, 'nor deletes');
    is(exit_of('alice', 'del', '--prefix', 'public/'), 1, 'by prefix neither');
    is(lines('alice', 'ls', '-R'), 'public/1 users/alice/1 users/alice/2', 'a listing has what she may read');
    is(lines('alice', 'ls', '-R', '--reverse'), 'users/alice/2 users/alice/1 public/1', 'backwards');
    is(lines('alice', 'ls', '-R', '--limit', 2), 'public/1 users/alice/1', 'and cut');
    is(lines('alice', 'scan', '--from', 'q', '--keys-only'), 'users/alice/1 users/alice/2', 'from within');
    is(exit_of('alice', 'ls', 'users/bob/'), 1, 'one beside that is refused');
    is(lines('alice', 'mget', 'public/1', 'users/alice/2'), "public/1\tvalue of public/1 users/alice/2\tx", 'many at once');
    is(exit_of('alice', 'mget', 'public/1', 'top'), 1, 'of which one is not hers');
    is(($cluster->cairn('--token-file', "$folder/alice", 'mput', { input => "users/alice/3\tx\ntop\tx\n" }))[0], 1, 'the same for writing');
    my $txn = sub { return ($cluster->cairn('--token-file', "$folder/alice", 'txn', { input => $_[0] }))[0] };
    is($txn->("if public/1 present\nput users/alice/4 x\n"), 0, 'a transaction within her rights');
    is($txn->("if users/bob/1 present\nput users/alice/5 x\n"), 1, 'a condition that would tell her');
    is($txn->("put users/alice/5 x\nput users/bob/5 x\n"), 1, 'a write outside');
    is(exit_of('root', 'get', 'users/alice/5'), 3, 'writes nothing');
    like(($cluster->cairn('--token-file', "$folder/alice", 'txn', { input => "put users/alice/5 x\nput users/bob/5 x\n" }))[2],
        qr{permission denied: users/bob/5 \(ERR_DENIED\)}, 'and says which it was');
    like((as('alice', 'scan', 'users/bob/'))[2], qr{permission denied: users/bob/ \(ERR_DENIED\)}, 'as a scan does');
    my $large = 'x' x 3_000_000; # two of these exceed one frame
    is($txn->("put\tusers/alice/5\t$large\nput\tusers/bob/5\t$large\n"), 1, 'nor does a large one');
    is(exit_of('root', 'get', 'users/bob/5'), 3, 'in pieces');
    is(lines('root', '--user', 'alice', 'ls', '-R', 'public/'), 'public/1', 'an administrator tries what a user may');
    is(exit_of('root', '--user', 'alice', 'get', 'top'), 1, 'and may not');
    is(exit_of('alice', '--user', 'root', 'get', 'top'), 1, 'the other way round is refused');
    local $ENV{CAIRN_TOKEN} = $token{bob};
    is(out_of(undef, 'get', 'users/bob/1'), 'value of users/bob/1', 'a token by variable');
};

subtest 'a folder that lacks something' => sub {
    my ($exit, undef, $err) = as('alice', 'sync', '--once', 'users', "$folder/mirror");
    is($exit, 1, 'cairn sync does not say that all is there');
    like($err, qr{alice may not read all keys below "users/"}, 'but why not');
    ok(-e "$folder/mirror/alice/1", 'what she may read is there');
    is(exit_of('alice', 'sync', '--once', 'users/alice', "$folder/mirror2"), 0, 'all that she asks for');
};

subtest 'who writes and does not read' => sub {
    add('carl', qw(--write drop/));
    my $puts = sub { return (as('carl', 'put', 'drop/1', 'x', @_))[0] };
    is(exit_of('root', 'put', 'drop/1', 'x'), 0, 'a key of others');
    is($puts->('--if-absent'), 4, 'is there');
    my $mine = out_of('carl', 'put', 'drop/2', 'x');
    like($mine, qr/^[1-9]\d*$/, 'he hears his own versions');
    my $url = "http://127.0.0.1:$http[0]/v1/kv/drop/1";
    my @curl = ('curl', '-sS', '-D', '-', '-H', "Authorization: Bearer $token{carl}", '-H', 'If-None-Match: *', '-T', '/dev/null', $url);
    my (undef, $head) = run_command([@curl]);
    like($head, qr{^HTTP/1.1 412 }m, 'a refused one');
    unlike($head, qr/^etag/im, 'tells nothing of theirs');
    is(exit_of('root', 'user', 'remove', 'carl'), 0, 'he goes');
};

subtest 'a directory with several grants in its last subdirectory' => sub {
    my $scans = sub {
        my $sum = 0;
        $sum += $_ for map { out_of('root', 'status', "n$_", '-o', 'json') =~ /"scans": ?(\d+)/ } $cluster->nodes;
        return $sum;
    };
    add('dora', qw(--read teams/all/a/ --read teams/all/b/));
    as('root', 'mput', { input => join '', map {"teams/all/a/$_\tx\nteams/all/b/$_\tx\n"} 1 .. 200 });
    for my $order ([], ['--reverse']) {
        my $before = $scans->();
        is_deeply([as('dora', 'ls', 'teams/', @$order)], [0, "teams/all/\n", ''], "ls @$order names it once");
        cmp_ok($scans->() - $before, '<', 100, 'without a request for each key in it');
    }
    is(exit_of('root', 'del', '--prefix', 'teams/'), 0, 'the keys are deleted');
    is(exit_of('root', 'user', 'remove', 'dora'), 0, 'and so is the user');
};

subtest 'changes hold at once' => sub {
    is(exit_of('root', 'user', 'grant', 'alice', '--raw-prefix', '--read', 'top'), 0, 'a right more');
    is(exit_of('alice', '--endpoints', $cluster->address($_), 'get', 'top'), 0, "n$_ knows") for $cluster->nodes;
    is(exit_of('root', 'user', 'revoke', 'alice', '--read', 'top'), 0, 'and taken back');
    is(exit_of('alice', '--endpoints', $cluster->address($_), 'get', 'top'), 1, "n$_ knows") for $cluster->nodes;
    is(exit_of('root', 'user', 'revoke', 'alice', '--read', 'top'), 3, 'what is not there is named');
    my $log = join '', map { $cluster->log_text($_) } $cluster->nodes;
    like($log, qr/event=denied user="alice" what=(read|write|list) key="[^"]*" from=127\.0\.0\.1:\d+ more=\d+ \(ERR_DENIED\)/, 'the log has who wanted what');
    is(exit_of('alice', 'get', "public/\n\"x"), 3, 'a key with a line feed');
    is(exit_of('bob', 'get', "public/\n\"x"), 1, 'is refused');
    wait_until('its line', sub { exit_of('bob', 'get', "public/\n\"x"); join('', map { $cluster->log_text($_) } $cluster->nodes) =~ m{key="public/\\x0a\\x22x"} });
    pass('and no line of its own');
};

subtest 'a mount' => sub {
    plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=5s,credentials=$folder/alice");
    my $names = sub { opendir my $dir, $mount->path(@_) or return "$!"; return join ' ', sort grep { !/^\.\.?$/ } readdir $dir };
    is((run_command(['ls', $mount->path]))[2], '', 'a listing ends without an error after the last grant');
    is($names->(), 'public users', 'folders above are there');
    is($names->('users'), 'alice', 'with the way down alone');
    is(read_bytes($mount->path('users/alice/1')), 'value of users/alice/1', 'a file');
    write_bytes($mount->path('users/alice/6'), 'six');
    is(out_of('alice', 'get', 'users/alice/6'), 'six', 'and a new one');
    ok(!open(my $file, '<', $mount->path('users/bob/1')), 'what is not hers');
    is($! + 0, 13, 'is denied');
    is($names->('users/bob'), 'Permission denied', 'a folder, too');
    ok(!unlink($mount->path('public/1')), 'nor is deleting');
    ok(!open($file, '>', $mount->path("public/$_")), "or writing where she only reads: $_") for 1, 2;
    is($! + 0, 13, 'which is denied before anything is written');
    is(exit_of('root', 'get', 'public/2'), 3, 'and leaves nothing');
    # The connection stays open while the grants change.
    as('root', 'user', 'revoke', 'alice', '--read', 'public/');
    ok(!open($file, '<', $mount->path('public/1')), 'a right that was taken ends for the mount');
    as('root', 'user', 'grant', 'alice', '--read', 'public/');
    is(read_bytes($mount->path('public/1')), 'value of public/1', 'and comes back');
    $mount->unmount;
    my ($exit, undef, $err) = run_command([bin('cairn-fuse'), $cluster->endpoints, $folder]);
    is($exit, 1, 'nobody mounts nothing');
    like($err, qr/ERR_UNAUTHENTICATED/, 'and hears why');
    chmod 0640, "$folder/bob";
    my $open = $> == 0 ? 0660 : 0640;
    chmod $open, "$folder/bob";
    is((run_command([bin('cairn-fuse'), '-o', "credentials=$folder/bob", $cluster->endpoints, $folder]))[0], 2, 'a token that others can read is refused');
    chmod 0600, "$folder/bob";
};

subtest 'SQL' => sub {
    plan skip_all => 'PostgreSQL loads no library with sanitizers' if ($ENV{BUILD} // '') =~ m{/san-};
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '5s'");
    like($postgres->value('SELECT count(*) FROM kv'), qr/28000/, 'without a mapping nobody asks');
    is($postgres->value("CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token{alice}')"), '', 'with one');
    is($postgres->value("SELECT string_agg(key, ' ' ORDER BY key) FROM kv WHERE key LIKE 'p%' OR key LIKE 'users/%/1'"), 'public/1 users/alice/1', 'she sees her rows');
    is($postgres->value("SELECT value FROM kv WHERE key = 'users/alice/1'"), 'value of users/alice/1', 'reads one');
    like($postgres->value("SELECT value FROM kv WHERE key = 'top'"), qr/42501/, 'not another');
    like($postgres->value("INSERT INTO kv VALUES ('top2', 'x')"), qr/42501/, 'nor writes it');
    is($postgres->value("INSERT INTO kv VALUES ('users/alice/7', 'x') RETURNING key"), 'users/alice/7', 'her own she does');
    like($postgres->value("UPDATE kv SET value = 'x' WHERE key = 'public/1'"), qr/42501/, 'what she reads stays');
    is($postgres->value("ALTER USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (SET token '$token{bob}')"), '', 'another user');
    is($postgres->value("SELECT value FROM kv WHERE key = 'users/bob/1'"), 'value of users/bob/1', 'has other rows');
    is($postgres->value('CREATE ROLE plain LOGIN; GRANT USAGE ON FOREIGN SERVER cairn TO plain'), '', 'who is no superuser');
    like($postgres->value("SET ROLE plain; CREATE USER MAPPING FOR plain SERVER cairn OPTIONS (token_file '/etc/hostname')"), qr/42501.*only superusers/, 'names no files');
    is($postgres->value("SET ROLE plain; CREATE USER MAPPING FOR plain SERVER cairn OPTIONS (token '$token{alice}')"), '', 'but a token');
};

# Returns the HTTP status and the body.
sub curl {
    my ($path, @options) = @_;
    my (undef, $out) = run_command(['curl', '-s', '-w', "\n%{http_code}", @options, "http://127.0.0.1:$http[0]$path"]);
    my ($content, $status) = $out =~ /^(.*)\n(\d+)$/s;
    return wantarray ? ($status, $content) : $status;
}
sub bearer { return ('-H', "Authorization: Bearer $token{$_[0]}"); }

subtest 'HTTP' => sub {
    wait_until('the door to know of users', sub { curl('/v1/kv/public/1') eq '401' });
    my (undef, $head) = run_command(['curl', '-si', "http://127.0.0.1:$http[0]/v1/kv/public/1"]);
    like($head, qr/^www-authenticate: Basic/mi, 'browsers ask for a token');
    is(join(' ', curl('/v1/kv/public/1', bearer('alice'))), '200 value of public/1', 'a bearer reads');
    is(join(' ', curl('/v1/kv/public/1', '-u', "alice:$token{alice}")), '200 value of public/1', 'a name and the token as password, too');
    is(scalar curl('/v1/kv/public/1', '-u', "bob:$token{alice}"), 403, 'not with another name');
    is(scalar curl('/v1/kv/top', bearer('alice')), 403, 'what is not hers');
    is(scalar curl('/v1/kv/top', '-H', 'Authorization: Bearer none'), 401, 'a wrong token');
    is(scalar curl('/v1/kv/public/1', bearer('alice'), '-X', 'PUT', '-d', 'x'), 403, 'no right to write');
    is(scalar curl('/v1/kv/users/alice/8', bearer('alice'), '-X', 'PUT', '-d', 'x'), 204, 'her own');
    my ($status, $list) = curl('/v1/kv?prefix=', bearer('bob'));
    is(join(' ', $status, $list =~ /"key":"([^"]+)"/g), '200 users/bob/1', 'a listing');
    is(scalar curl('/v1/kv?prefix=public/', bearer('bob')), 403, 'one outside');
    is(scalar curl($_), 200, "$_ is open") for qw(/healthz /);
    # Not ready while a primary changes.
    ok(eval { wait_until('the node to be ready', sub { (scalar curl('/readyz')) == 200 }, 30) }, '/readyz is open');
    is(scalar curl($_), 401, "$_ is for users") for qw(/metrics /v1/status);
    is(scalar curl($_, bearer('bob')), 200, "$_ for any") for qw(/metrics /v1/status);
};

subtest 'gRPC' => sub {
    my $get = sub {
        my ($key, @options) = @_;
        my $message = pack('C C a*', 0x0a, length $key, $key);
        my (undef, $out) = run_command(['curl', '-si', '--http2-prior-knowledge', '-H', 'content-type: application/grpc', '-H', 'te: trailers', '--data-binary', '@-',
            @options, "http://127.0.0.1:$http[0]/cairn.v1.KV/Get"], input => pack('C N', 0, length $message) . $message);
        my ($status) = $out =~ /grpc-status: (\d+)/;
        return $status . ($out =~ /value of/ ? ' and a value' : '');
    };
    is($get->('public/1', bearer('alice')), '0 and a value', 'metadata name the user');
    is($get->('top', bearer('alice')), 7, 'PERMISSION_DENIED');
    is($get->('public/1'), 16, 'UNAUTHENTICATED');
};

subtest 'certificates' => sub {
    my $cert = sub { is((run_command([bin('cairn'), 'cert', @_, '--dir', $folder]))[0], 0, "cert @_") };
    $cert->('ca');
    $cert->('node', 'node', '127.0.0.1');
    $cert->('client', $_) for qw(boss carol dave);
    my $files = sub { return ('--tls-ca', "$folder/ca.crt", '--tls-cert', "$folder/$_[0].crt", '--tls-key', "$folder/$_[0].key") };
    my ($plain, $safe) = free_ports(2);
    my $tls = Cairn::Cluster->new(nodes => 2, start => 0);
    # The second node has a client certificate, so it is not accepted as a node.
    $tls->start(1, $files->('node'), '--http', "127.0.0.1:$plain");
    $tls->start(2, $files->('carol'));
    wait_until('the impostor to be refused', sub { $tls->log_text(1) =~ /has a client's certificate/ }, 60);
    pass("a client's certificate is no node's");
    $tls->stop(2);
    $tls->start(2, $files->('node'), '--http', "127.0.0.1:$safe", '--http-tls');
    my $with = sub { my ($who, @words) = @_; return (run_command([bin('cairn'), '--endpoints', $tls->endpoints, $files->($who), @words]))[0] };
    wait_until('the cluster to answer', sub { $with->('dave', '--timeout', '2s', 'put', 'carol/1', 'x') eq '0' }, 60);
    is($with->('boss', 'user', 'add', 'boss', '--admin', '--keep-open', '--no-token'), 0, 'an administrator without a token');
    is($with->('boss', 'user', 'add', 'carol', '--no-token', '--read', 'carol/'), 0, 'and a user');
    is($with->('dave', 'get', 'carol/1'), 0, 'a name that nobody has is anonymous');
    is($with->('boss', 'user', 'remove', 'anonymous'), 0, 'who goes');
    is(join(' ', map { $with->($_, 'get', 'carol/1') } qw(boss carol dave)), '0 0 1', 'certificates name users');
    is($with->('carol', 'put', 'carol/1', 'y'), 1, 'with their rights');
    is($with->('node', 'user', 'list'), 0, "a node's is an administrator's");
    my $https = sub {
        my ($who, $key) = @_;
        return (run_command(['curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', '--cacert', "$folder/ca.crt", '--cert', "$folder/$who.crt", '--key', "$folder/$who.key",
            "https://127.0.0.1:$safe/v1/kv/$key"]))[1];
    };
    wait_until('the door to know', sub { $https->('dave', 'carol/1') eq '401' });
    is(join(' ', map { $https->($_, 'carol/1') } qw(boss carol dave)), '200 200 401', 'HTTP speaks for them');
    is($https->('carol', 'other'), 403, 'with their rights alone');
    is((run_command(['curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', "http://127.0.0.1:$plain/v1/kv/carol/1"]))[1], 401, "and not with the node's for who shows nothing");
};

subtest 'nodes come back' => sub {
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start($_, '--http', "127.0.0.1:$http[$_ - 1]") for $cluster->nodes;
    my @seen = map { exit_of(undef, '--timeout', '1s', '--endpoints', $cluster->address($_), '--consistency', 'stale', 'get', 'top') } ($cluster->nodes) x 3;
    ok(!(grep { $_ eq '0' } @seen), 'and never let in who is nobody') or diag "@seen";
    wait_until('the cluster to answer', sub { exit_of('alice', '--timeout', '2s', 'get', 'users/alice/1') eq '0' }, 60);
    pass('users are served again');
};

subtest 'a lost token' => sub {
    is(exit_of('root', 'user', 'token', 'root', '--no-token'), 0, 'the only administrator has none any more');
    is(exit_of('root', 'user', 'list'), 1, 'and is refused');
    my @local = ('--token-file', $cluster->folder(2) . '/admin-token', '--endpoints', $cluster->address(2));
    my ($exit, $out, $err) = run_command([bin('cairn'), @local, 'user', 'token', 'root']);
    is($exit, 0, "who reads a node's folder gives another") or diag $err;
    like($out, qr/^cairn_/, 'which is told');
    local $ENV{CAIRN_TOKEN} = $out =~ s/\n//r;
    is(exit_of(undef, 'user', 'remove', 'alice', 'bob', 'root'), 2, 'no users at all');
    is(exit_of(undef, 'user', 'remove', '--yes', 'alice', 'bob', 'root'), 0, 'is for who means it');
    delete $ENV{CAIRN_TOKEN};
    is(exit_of(undef, '--endpoints', $cluster->address($_), 'get', 'top'), 0, "n$_ is open again") for $cluster->nodes;
};

done_testing;
