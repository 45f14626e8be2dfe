#!/usr/bin/perl
# Shows three nodes that use TLS between themselves and with clients. The command line, a mount, SQL
# and the HTTP gateway's internal client work with certificates from `cairn cert`. A wrong, expired
# or missing certificate is refused with the reason. t/security/136_tls_changes.t has the slow cases.
#
# Tier: check, sanitized
use strict;
use warnings;
use Test::More;
use Digest::SHA qw(sha512);
use lib 't/lib';
use Cairn::Cluster qw(run_command bin wait_until free_ports);
use Cairn::Mount qw(can_mount read_bytes write_bytes);
use Cairn::Pki qw(cert files make_old);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Short qw(slurp);

my $pki = Cairn::Pki::directory();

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

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, timeout => '30s', args => [files('node')]);
my ($http) = free_ports(1);
$cluster->start(1, '--http', "127.0.0.1:$http");
$cluster->start($_) for 2, 3;
my @alice = files('alice');
sub alice { return $cluster->cairn(@alice, @_); }
wait_until('the cluster to answer', sub { (alice('--timeout', '2s', 'get', 'none'))[0] eq '3' }, 60);
$cluster->wait_back;

subtest 'every door' => sub {
    my $random = join '', map { sha512(rand) } 1 .. 1 << 17;
    is((alice('--timeout', '60s', 'put', 'large', '-', { input => $random }))[0], 0, '8 MiB are put');
    ok((alice('--timeout', '60s', 'get', 'large'))[1] eq $random, 'and come back equal');
    is((alice('put', 'users/42', 'Ada'))[0], 0, 'a key by the command line');
    {
        local @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = @alice[1, 3, 5];
        is(($cluster->cairn('get', 'users/42'))[1], 'Ada', 'by variables, too');
    }
    is((run_command(['curl', '-s', "http://127.0.0.1:$http/v1/kv/users/42"]))[1], 'Ada', 'by HTTP, whose own client speaks TLS');
    SKIP: {
        skip 'no /dev/fuse here', 2 unless can_mount();
        my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,tls_ca=$alice[1],tls_cert=$alice[3],tls_key=$alice[5]");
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
        options => "timeout '30s', tls_ca '$pki/ca.crt', tls_cert '$pki/sql.crt', tls_key '$pki/sql.key'");
    is($postgres->value("SELECT value FROM kv WHERE key = 'users/42'"), 'Ada', 'a row');
    is($postgres->value("INSERT INTO kv VALUES ('users/44', 'Joan') RETURNING key"), 'users/44', 'and a new one');
    like($postgres->value("ALTER SERVER cairn OPTIONS (SET tls_key 'sql.key')"), qr/absolute path/, 'a path is absolute');
    $postgres->value("ALTER SERVER cairn OPTIONS (SET tls_key '$pki/none', SET timeout '1s')");
    like($postgres->value("SELECT value FROM kv WHERE key = 'users/42'"), qr{tls-key: $pki/none: No such file}, 'a missing file is named');
};

subtest 'who is refused hears why' => sub {
    # A refused client tries until its timeout, which must outlast a stall. So all run at once.
    my $plain = Cairn::Cluster->new(standalone => 1);
    my @refusals;
    my $is_refused = sub {
        my ($what, $why, @options) = @_;
        open my $output, '-|', 'sh', '-c', '"$@" 2>&1; echo "exit $?"', 'sh', bin('cairn'), '--endpoints',
            $cluster->endpoints, qw(--timeout 5s), @options, 'get', 'users/42' or die "sh: $!";
        push @refusals, [ $what, $why, $output ];
    };
    $is_refused->('plain text', qr/the peer uses TLS, but this side uses plain text/);
    $is_refused->('no certificate', qr/the peer requires a client certificate; pass --tls-cert/, '--tls-ca', "$pki/ca.crt");
    $is_refused->('an expired one', qr/the peer refuses this side's certificate: expired/, files('old'));
    $is_refused->('one of a stranger', qr/the peer refuses this side's certificate/, '--tls-ca', "$pki/ca.crt", (files('eve', "$pki/strange"))[2 .. 5]);
    $is_refused->('a cluster that a stranger does not know', qr/signed by an unknown CA/, files('eve', "$pki/strange"));
    $is_refused->('a name that the certificate lacks', qr/the peer's certificate is not for localhost but for 127\.0\.0\.1/,
        @alice, '--endpoints', $cluster->endpoints =~ s/127\.0\.0\.1/localhost/gr);
    $is_refused->('a cluster without TLS', qr/during the TLS handshake: perhaps it speaks plain text/, @alice, '--endpoints', $plain->endpoints);
    for (@refusals) {
        my ($what, $why, $output) = @$_;
        my $text = join '', <$output>;
        like($text, qr/\Acairn: .*\nexit 5\n\z/, $what);
        like($text, $why, 'and why');
    }
    my ($exit, undef, $err) = $cluster->cairn('--tls-ca', "$pki/none", 'get', 'a');
    is($exit, 2, 'a file that is not there');
    like($err, qr{tls-ca: $pki/none: No such file}, 'is named');

    my $log = join '', map { $cluster->log_text($_) } $cluster->nodes;
    like($log, qr/warn node=n\d tls from=127\.0\.0\.1 no connection: $_/, "a node's log says: $_")
        for 'the peer uses plain text', 'the peer sent no certificate', "the peer's certificate expired on", "the peer's certificate was signed by an unknown CA";
};

subtest 'HTTP' => sub {
    my ($port) = free_ports(1);
    $cluster->stop(3);
    $cluster->start(3, '--http', "127.0.0.1:$port", '--http-tls');
    my @curl = ('curl', '-sS', '--cacert', "$pki/ca.crt", '--cert', "$pki/alice.crt", '--key', "$pki/alice.key");
    my $url = "https://127.0.0.1:$port/v1/kv";
    wait_until('n3 to be back', sub { (run_command([@curl, "$url/users/42"]))[1] eq 'Ada' }, 60);
    $cluster->wait_back(3);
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
