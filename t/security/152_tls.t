#!/usr/bin/perl
# Shows three nodes that use TLS between themselves and with clients. The command line, a mount, SQL
# and the HTTP gateway's internal client work with certificates from `cairn cert`. A wrong, expired
# or missing certificate is refused with the reason. Certificates can be replaced without a restart.
#
# Tier: check, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use lib 't/lib';
use Cairn::Cluster qw(run_command bin wait_until free_ports);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);

delete @ENV{ grep { /^CAIRN_TLS_/ } keys %ENV };
my $pki = tempdir('cairn-tls-XXXXXX', DIR => '/tmp', CLEANUP => 1);

sub cert { return run_command([bin('cairn'), 'cert', @_]); }
sub slurp { my ($path) = @_; open my $file, '<:raw', $path or die "$path: $!"; local $/; return scalar <$file>; }

# Returns the options that name a certificate and its key, for both cairn and cairnd.
sub files {
    my ($name, $folder) = @_;
    $folder //= $pki;
    return ('--tls-ca', "$folder/ca.crt", '--tls-cert', "$folder/$name.crt", '--tls-key', "$folder/$name.key");
}

# Makes an expired certificate, which `cairn cert` cannot do.
sub make_old {
    my ($name) = @_;
    # Only `openssl ca` can set dates in the past in both OpenSSL 3.0 and 3.5.
    my $records = tempdir(CLEANUP => 1);
    open my $index, '>', "$records/index" or die;
    open my $file, '>', "$records/config" or die;
    print $file "[old]\ndatabase=$records/index\nserial=$records/serial\npolicy=subject\nx509_extensions=names\n",
        "[subject]\ncommonName=supplied\n[names]\nsubjectAltName=IP:127.0.0.1\n";
    close $file;
    for my $command ([qw(req -new -subj /CN=old -key), "$pki/$name.key", '-out', "$pki/old.csr"],
        [qw(ca -batch -notext -name old -md sha256 -rand_serial -startdate 20200101000000Z -enddate 20210101000000Z),
            '-config', "$records/config", '-outdir', $records, '-in', "$pki/old.csr",
            '-cert', "$pki/ca.crt", '-keyfile', "$pki/ca.key", '-out', "$pki/$name.crt"]) {
        my ($exit, undef, $err) = run_command(['openssl', @$command]);
        die $err if $exit ne '0';
    }
}

subtest 'an authority' => sub {
    is((cert('ca', '--dir', $pki))[0], 0, 'is made');
    is((cert('node', 'node', '127.0.0.1', '--dir', $pki))[0], 0, 'and signs for nodes');
    is((cert('client', $_, '--dir', $pki))[0], 0, 'and for clients') for qw(alice old);
    is(join(' ', map { sprintf '%o', (stat "$pki/$_")[2] & 0777 } qw(ca.crt ca.key node.crt node.key alice.key)), '644 600 644 600 600',
        'keys are for their owner alone');
    my $before = slurp("$pki/node.key");
    my ($exit, undef, $err) = cert('node', 'node', '127.0.0.1', '--dir', $pki);
    is($exit, 4, 'what exists') or diag $err;
    like($err, qr/--renew/, 'is replaced only when asked');
    is(slurp("$pki/node.key"), $before, 'and stays');
    is((cert('ca', '--dir', "$pki/strange"))[0], 0, 'another authority');
    cert('client', 'eve', '--dir', "$pki/strange");
    make_old('old');
};

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => [files('node')]);
my ($http) = free_ports(1);
$cluster->start(1, '--http', "127.0.0.1:$http");
$cluster->start($_) for 2, 3;
my @alice = files('alice');
sub alice { return $cluster->cairn(@alice, @_); }
wait_until('the cluster to answer', sub { (alice('--timeout', '2s', 'get', 'none'))[0] eq '3' }, 60);

subtest 'every door' => sub {
    my $random = join '', map { pack 'L', int rand 2**32 } 1 .. 2 << 20;
    is((alice('--timeout', '60s', 'put', 'large', '-', { input => $random }))[0], 0, '8 MiB are put');
    ok((alice('--timeout', '60s', 'get', 'large'))[1] eq $random, 'and come back equal');
    is((alice('put', 'users/42', 'Ada'))[0], 0, 'a key by the command line');
    {
        local @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = @alice[1, 3, 5];
        is(($cluster->cairn('get', 'users/42'))[1], 'Ada', 'by variables, too');
    }
    is((run_command(['curl', '-s', "http://127.0.0.1:$http/v1/kv/users/42"]))[1], 'Ada', 'by HTTP, whose own client speaks TLS');
    SKIP: {
        skip 'no /dev/fuse here', 2 unless -e '/dev/fuse';
        my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=5s,tls_ca=$alice[1],tls_cert=$alice[3],tls_key=$alice[5]");
        is(read_bytes($mount->path('users/42')), 'Ada', 'it is a file');
        write_bytes($mount->path('users/43'), 'Grace');
        is((alice('get', 'users/43'))[1], 'Grace', 'and back');
        $mount->unmount;
    }
    # PostgreSQL may run as a different user, so it gets its own certificate and key.
    is((cert('client', 'sql', '--dir', $pki))[0], 0, 'a certificate for SQL');
    chmod 0755, $pki;
    chown scalar(getpwnam 'postgres'), -1, "$pki/sql.key" if $> == 0;
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints,
        options => "timeout '5s', tls_ca '$pki/ca.crt', tls_cert '$pki/sql.crt', tls_key '$pki/sql.key'");
    is($postgres->value("SELECT value FROM kv WHERE key = 'users/42'"), 'Ada', 'a row');
    is($postgres->value("INSERT INTO kv VALUES ('users/44', 'Joan') RETURNING key"), 'users/44', 'and a new one');
    like($postgres->value("ALTER SERVER cairn OPTIONS (SET tls_key 'sql.key')"), qr/absolute path/, 'a path is absolute');
    $postgres->value("ALTER SERVER cairn OPTIONS (SET tls_key '$pki/none', SET timeout '1s')");
    like($postgres->value("SELECT value FROM kv WHERE key = 'users/42'"), qr{tls-key: $pki/none: No such file}, 'a missing file is named');
};

subtest 'many clients at once' => sub {
    # 900 handshakes can take longer than the default timeout on a busy machine.
    my ($exit, $out, $err) = alice(qw(--timeout 60s bench --clients 300 --read-share 1 --warmup 3s --duration 3s --clean));
    is($exit, 0, '300 handles') or diag $err;
    like($out, qr/"ops":[1-9].*"errors":\{\}/, 'shake hands in turn, and work');
    timing_ok(($out =~ /"ops_per_s":(\d+)/)[0] // 0, '>', 100, 'within the warm-up');
};

subtest 'who is refused hears why' => sub {
    my @short = ('--timeout', '1s');
    my $is_refused = sub {
        my ($what, $why, @options) = @_;
        my ($exit, $out, $err) = $cluster->cairn(@short, @options, 'get', 'users/42');
        is("$exit$out", 5, $what);
        like($err, $why, 'and why');
    };
    $is_refused->('plain text', qr/the peer uses TLS, but this side uses plain text/);
    $is_refused->('no certificate', qr/the peer requires a client certificate; pass --tls-cert/, '--tls-ca', "$pki/ca.crt");
    $is_refused->('an expired one', qr/the peer refuses this side's certificate: expired/, files('old'));
    $is_refused->('one of a stranger', qr/the peer refuses this side's certificate/, '--tls-ca', "$pki/ca.crt", (files('eve', "$pki/strange"))[2 .. 5]);
    $is_refused->('a cluster that a stranger does not know', qr/signed by an unknown CA/, files('eve', "$pki/strange"));
    (my $localhost = $cluster->endpoints) =~ s/127\.0\.0\.1/localhost/g;
    my ($exit, undef, $err) = run_command([bin('cairn'), @alice, @short, '--endpoints', $localhost, 'get', 'users/42']);
    is($exit, 5, 'a name that the certificate lacks');
    like($err, qr/the peer's certificate is not for localhost but for 127\.0\.0\.1/, 'with those it has');
    ($exit, undef, $err) = $cluster->cairn('--tls-ca', "$pki/none", 'get', 'a');
    is($exit, 2, 'a file that is not there');
    like($err, qr{tls-ca: $pki/none: No such file}, 'is named');

    my ($port) = free_ports(1);
    my $plain = Cairn::Cluster->new(standalone => 1);
    ($exit, undef, $err) = $plain->cairn(@alice, @short, 'get', 'a');
    is($exit, 5, 'a cluster without TLS');
    like($err, qr/during the TLS handshake: perhaps it speaks plain text/, 'is recognised');
    my $log = join '', map { $cluster->log_text($_) } $cluster->nodes;
    like($log, qr/warn node=n\d tls from=127\.0\.0\.1 no connection: $_/, "a node's log says: $_")
        for 'the peer uses plain text', 'the peer sent no certificate', "the peer's certificate expired on", "the peer's certificate was signed by an unknown CA";
};

subtest 'certificates are replaced while all runs' => sub {
    my $reloaded = sub { my ($n, $count) = @_; wait_until("n$n to read its files", sub { (() = $cluster->log_text($n) =~ /tls certificates reloaded/g) >= $count }) };
    is((cert('node', 'node', '127.0.0.1,localhost', '--renew', '--dir', $pki))[0], 0, 'renewed');
    ok($reloaded->($_, 1), "n$_ takes it by itself") for $cluster->nodes;
    (my $localhost = $cluster->endpoints) =~ s/127\.0\.0\.1/localhost/g;
    is((run_command([bin('cairn'), @alice, '--endpoints', $localhost, 'get', 'users/42']))[1], 'Ada', 'and shows it');
    rename "$pki/node.crt", "$pki/good.crt";
    make_old('node');
    $cluster->signal($_, 'HUP') for $cluster->nodes;
    for my $n ($cluster->nodes) {
        ok(wait_until("n$n to complain", sub { $cluster->log_text($n) =~ /tls-cert: the certificate expired on 20\d\d-.*stays in use/ }),
            "n$n refuses an expired one on SIGHUP");
    }
    is((alice('get', 'users/42'))[1], 'Ada', 'and goes on with the one that works');
    rename "$pki/good.crt", "$pki/node.crt";
    open my $file, '>', "$pki/node.crt.new" or die;
    print $file "nonsense\n";
    close $file;
    rename "$pki/node.crt", "$pki/good.crt";
    rename "$pki/node.crt.new", "$pki/node.crt";
    $cluster->signal(1, 'HUP');
    wait_until('n1 to complain', sub { $cluster->log_text(1) =~ /tls-cert: the file contains no usable certificate.*stays in use/ });
    is((alice('get', 'users/42'))[1], 'Ada', 'nonsense leaves the old one in use');
    rename "$pki/good.crt", "$pki/node.crt";
};

subtest 'a node returns' => sub {
    $cluster->kill9(2);
    is((alice('put', 'after', 'kill'))[0], 0, 'two serve');
    $cluster->start(2);
    wait_until('n2 to be back', sub { (alice('--timeout', '2s', 'health'))[0] eq '0' }, 60);
    is((alice('get', 'after'))[1], 'kill', 'and three again');
};

subtest 'HTTP' => sub {
    my ($port) = free_ports(1);
    $cluster->stop(3);
    $cluster->start(3, '--http', "127.0.0.1:$port", '--http-tls');
    my @curl = ('curl', '-sS', '--cacert', "$pki/ca.crt", '--cert', "$pki/alice.crt", '--key', "$pki/alice.key");
    my $url = "https://127.0.0.1:$port/v1/kv";
    wait_until('n3 to be back', sub { (run_command([@curl, "$url/users/42"]))[1] eq 'Ada' }, 60);
    pass('speaks TLS where it is asked to');
    is((run_command([@curl, '--http1.1', '-w', ' %{http_version}', "$url/users/42"]))[1], 'Ada 1.1', 'its first version');
    is((run_command([@curl, '--http2', '-w', ' %{http_version}', "$url/users/42"]))[1], 'Ada 2', 'and the second, by agreement');
    my ($exit, $out) = run_command([@curl, '-o', "$pki/large", "$url/large"]);
    is($exit, 0, '8 MiB');
    ok((alice('--timeout', '60s', 'get', 'large'))[1] eq slurp("$pki/large"), 'are equal');
    is((run_command([@curl, '-T', "$pki/large", "$url/larger"]))[0], 0, 'and go back');
    ok((alice('get', 'larger'))[1] eq slurp("$pki/large"), 'equal');
    like((run_command(['curl', '-sS', '--cacert', "$pki/ca.crt", "$url/users/42"]))[1], qr/"status":401.*client certificate/, 'a client without a certificate is refused');
    isnt((run_command(['curl', '-sS', "http://127.0.0.1:$port/v1/kv/users/42"]))[0], 0, 'plain text, too');
};

subtest 'other addresses than loopback' => sub {
    my @how = ('--standalone', '--data', "$pki/data", '--listen', '0.0.0.0:7400', '--advertise', 'a.example:7400', '--check-config');
    is((run_command([bin('cairnd'), @how]))[0], 2, 'need TLS');
    is((run_command([bin('cairnd'), @how, files('node')]))[0], 0, 'and have it');
    is((run_command([bin('cairnd'), @how, '--insecure']))[0], 0, 'or --insecure, as ever');
    is((run_command([bin('cairnd'), @how, files('node'), '--http', '0.0.0.0:7480']))[0], 2, 'HTTP has it where it is asked for');
    is((run_command([bin('cairnd'), @how, files('node'), '--http', '0.0.0.0:7480', '--http-tls']))[0], 0, 'by --http-tls');
};

done_testing;
