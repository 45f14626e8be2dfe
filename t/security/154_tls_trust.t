#!/usr/bin/perl
# Shows which certificates count as node certificates and which nodes may join. Also shows how trust
# ends: by revocation, by the removal of a node, by expiry, and by a reload without the CA. It uses
# real nodes on loopback addresses.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use POSIX qw(strftime WNOHANG);
use lib 't/lib';
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until free_ports);
use Cairn::Short qw(must_run slurp_or_empty);

delete @ENV{ grep { /^CAIRN_TLS_/ } keys %ENV };
my $pki = tempdir('cairn-trust-XXXXXX', DIR => '/tmp', CLEANUP => 1);

sub must { return must_run([@_]) }
sub cert { return must(bin('cairn'), 'cert', @_, '--dir', $pki); }

sub spew {
    my ($path, $text) = @_;
    open my $file, '>', "$path.new" or die "$path: $!";
    print $file $text;
    close $file or die;
    rename "$path.new", $path or die;
}

sub files {
    my ($name, $ca) = @_;
    return ('--tls-ca', "$pki/" . ($ca // 'ca') . '.crt', '--tls-cert', "$pki/$name.crt",
        '--tls-key', "$pki/$name.key");
}

# Makes a certificate as another CA's tools would. Options: cn, by, extensions, until (Unix time).
sub sign {
    my ($name, %how) = @_;
    my $by = "$pki/" . ($how{by} // 'ca');
    spew("$pki/index", '');
    spew("$pki/openssl.cnf", "[ca]\ndefault_ca=c\n[c]\ndatabase=$pki/index\nnew_certs_dir=$pki\n"
            . "rand_serial=yes\ndefault_md=sha256\npolicy=p\n[p]\ncommonName=supplied\n[e]\n"
            . ($how{extensions} // ''));
    must(qw(openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj),
        '/CN=' . ($how{cn} // $name), '-keyout', "$pki/$name.key", '-out', "$pki/request");
    must(qw(openssl ca -batch -notext -config), "$pki/openssl.cnf", '-cert', "$by.crt",
        '-keyfile', "$by.key", '-in', "$pki/request", '-out', "$pki/$name.crt",
        '-enddate', strftime('%Y%m%d%H%M%SZ', gmtime($how{until} // time + 100 * 86400)),
        $how{extensions} ? qw(-extensions e) : ());
}

my %children;
END { local $?; kill 'KILL', keys %children; waitpid $_, 0 for keys %children; }

sub spawn {
    my ($out, @command) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>', $out or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
        { no warnings; exec @command; }
        POSIX::_exit(127);
    }
    $children{$pid} = 1;
    return $pid;
}

sub ends {
    my ($pid) = @_;
    wait_until("process $pid to end", sub { waitpid($pid, WNOHANG) == $pid });
    return delete $children{$pid};
}

cert('ca');
cert('node', $_, '127.0.0.1') for qw(shared n3 n4 outsider);
cert('node', 'web', 'www.example');
cert('node', 'moved', '127.0.0.2');
cert('client', $_) for qw(root alice bob);
must(bin('cairn'), qw(cert ca second --dir), "$pki/second");
must(bin('cairn'), qw(cert client carol --dir), "$pki/second");
spew("$pki/trusted.crt", slurp_or_empty("$pki/ca.crt") . slurp_or_empty("$pki/second/ca.crt"));

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => [qw(--partitions 16)]);
my ($http) = free_ports(1);
my @http = ('--http', "127.0.0.1:$http", '--http-tls');
spew("$pki/n1.conf", "tls-join-names = n?, *.db.example\n");
$cluster->start(1, files('shared', 'trusted'), @http, '--config', "$pki/n1.conf");
$cluster->start(2, files('shared'));
$cluster->start(3, files('n3'));

sub at {
    my ($n, $name, @args) = @_;
    return run_command([bin('cairn'), '--endpoints', $cluster->address($n), files($name), @args]);
}
sub root { return at(1, 'root', @_); }
sub logs { my ($n, $text) = @_; return wait_until("n$n to log $text", sub { $cluster->log_text($n) =~ $text }); }
sub healthy { return wait_until('health', sub { (root(qw(--timeout 2s health)))[0] eq '0' }, 60); }

sub curl {
    my ($name, $path) = @_;
    return ('curl', '-sSN', '--cacert', "$pki/ca.crt", '--cert', "$pki/$name.crt",
        '--key', "$pki/$name.key", "https://127.0.0.1:$http$path");
}
sub http_status { return (run_command([curl($_[0], '/v1/kv/secret'), qw(-o /dev/null -w %{http_code})]))[1]; }

sub states {
    my $list = decode_json((root(qw(cert list -o json)))[1]);
    return join ' ', map {"$_->{name}:$_->{state}"} @$list;
}

# Starts a command that follows the prefix open/, and returns when it has printed a change.
sub follow {
    my ($out, @command) = @_;
    my $pid = spawn("$pki/$out", @command);
    wait_until("$out to print a change", sub { root(qw(put open/key 1)); slurp_or_empty("$pki/$out") =~ m{open/key} });
    return $pid;
}
sub follow_http { return follow('http.out', curl($_[0], '/v1/watch?prefix=open/')); }

healthy();
root(qw(user add root --admin --no-token));
root(qw(user add), $_, qw(--read open/ --no-token)) for qw(alice bob carol brief);
root(qw(user remove anonymous));
root(qw(put secret 1));
wait_until('the users to hold', sub { http_status('alice') == 403 });

subtest "only a server's certificate for the host of a member is a node's" => sub {
    sign('dave');
    sign('no_uses', extensions => "subjectAltName=IP:127.0.0.1\n");
    sign('client_use', extensions => "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=clientAuth\n");
    for my $name (qw(shared n3 no_uses)) {
        is((at(1, $name, qw(user list)))[0], 0, "$name is an administrator");
        is(http_status($name), 200, 'over HTTP too');
    }
    for my $name (qw(dave web moved client_use)) {
        like((at(1, $name, qw(user list)))[2], qr/ERR_UNAUTHENTICATED/, "$name is no user");
        is(http_status($name), 401, 'over HTTP too');
    }
};

subtest 'who may join' => sub {
    my $join = sub {
        my ($name) = @_;
        my ($port) = free_ports(1);
        my ($exit, undef, $err) = run_command([bin('cairnd'), '--name', 'new', '--data', "$pki/data-$name",
            '--listen', "127.0.0.1:$port", '--join', $cluster->address(1), files($name)]);
        return "$exit $err";
    };
    like($join->('dave'), qr/^1 .*new has a client's certificate/s, 'not a plain certificate');
    like($join->('web'), qr/^1 .*advertises 127\.0\.0\.1:\d+, but its certificate is for www\.example/s,
        'not one for another host');
    like($join->('outsider'), qr/^1 .*none of its names matches --tls-join-names of n1/s,
        'not one that the patterns exclude');
    $cluster->join_node(4, files('n4'));
    ok(logs(4, qr/event=filled/), 'one that they match does');
    is(states(), 'n1:member n2:member n3:member n4:member', "the members' certificates are recorded");
};

subtest 'a revocation' => sub {
    my $stream = follow_http('alice');
    follow('watch.out', bin('cairn'), '--endpoints', $cluster->address(2), files('alice'), qw(watch open/));
    like((at(1, 'bob', qw(cert revoke), "$pki/alice.crt"))[2], qr/ERR_DENIED/, 'needs an administrator');
    like((root(qw(cert revoke), "$pki/n3.crt"))[2], qr/in use by n3,.*--force/,
        'must not cut off a member');
    like((root(qw(cert revoke --force), "$pki/shared.crt"))[2], qr/of n1, n2 would leave the cluster without a majority/,
        'nor a majority, even by force');
    like((root(qw(cert revoke), "$pki/root.crt"))[2], qr/that this command connects with/, 'nor the caller');
    spew("$pki/both.crt", slurp_or_empty("$pki/alice.crt") . slurp_or_empty("$pki/bob.crt"));
    like((root(qw(cert revoke), "$pki/both.crt"))[2], qr/contains 2 certificates/, 'skips no part of a file');
    like((root(qw(cert revoke), "$pki/ca.crt"))[2], qr/remove it from the --tls-ca file/, 'is not for a CA');
    like((root(qw(cert revoke 12ab)))[2], qr/64 hexadecimal digits/, 'needs a file or a fingerprint');
    $cluster->stop(3);
    is((root(qw(cert revoke), "$pki/alice.crt"))[0], 0, 'by file');
    my ($fingerprint) = must(qw(openssl x509 -noout -fingerprint -sha256 -in), "$pki/bob.crt") =~ /(.+)/;
    is((root(qw(cert revoke), $fingerprint))[0], 0, 'by the line that openssl prints');
    like(states(), qr/ alice:revoked :revoked$/, 'is listed');
    ok(ends($stream), 'ends an HTTP stream');
    ok(logs(2, qr/connection closed: the peer's certificate is revoked \(name "alice"\)/), 'and the connection of a watch');
    is(http_status('alice'), '000', 'HTTP refuses the handshake');
    $cluster->start(3, files('n3'));
    $cluster->wait_back(3);
    for my $name (qw(alice bob)) {
        ok(wait_until("n3 to refuse $name", sub { (at(3, $name, qw(--timeout 300ms get open/key)))[2] =~ /certificate: revoked/ }),
            "a node that was away refuses $name");
        ok(logs(3, qr/the peer's certificate is revoked \(name "$name"\)/), 'and logs the name');
    }
    is((root(qw(put open/late 1)))[0], 0, 'a later change');
    is((root(qw(cert revoke --undo), "$pki/bob.crt"))[0], 0, 'is undone');
    ok(wait_until('bob to read', sub { (at(3, 'bob', qw(get open/key)))[0] eq '0' }), 'and bob reads again');
    like((root(qw(cert revoke --undo), "$pki/bob.crt"))[2], qr/is not revoked/, 'but not twice');
    like(join('', map { $cluster->log_text($_) } 1 .. 4), qr/event=audit action=$_->[0] user=root .*result=ok .*$_->[1]"/, "$_->[0] is audited")
        for [qw(cert_revoke alice)], [qw(cert_unrevoke bob)];
    ok(wait_until('the watch to report', sub { slurp_or_empty("$pki/watch.out") =~ /cluster is unreachable.*certificate: revoked/ }),
        'the watch names the cause');
    unlike(slurp_or_empty("$pki/watch.out"), qr/late/, 'and has not seen a change made after the revocation');
    is((root(qw(cert revoke --undo), "$pki/alice.crt"))[0], 0, 'until that is undone');
    ok(wait_until('the watch to resume', sub { slurp_or_empty("$pki/watch.out") =~ /is back/ && slurp_or_empty("$pki/watch.out") =~ /late/ }),
        'then it catches up');
};

subtest 'a removed node' => sub {
    healthy();
    my $stream = follow_http('n4');
    $cluster->stop(4);
    is((root(qw(node remove n4)))[0], 0, 'n4 is removed while it is down');
    like(states(), qr/n4:removed/, 'its certificate is revoked');
    ok(ends($stream), 'which ends its connections');
    ok(wait_until('the refusal', sub { (at(1, 'n4', qw(--timeout 300ms user list)))[2] =~ /refused: the certificate is revoked/ }),
        'and is refused with the cause, although members have its host');
    my $refusals = sub { scalar(() = $cluster->log_text(1) =~ /client=\S+ refused: the certificate is revoked \(name "n4"\)/g) };
    my ($logged, $began) = ($refusals->(), time);
    cmp_ok($logged, '>', 0, 'the refusal is logged');
    at(1, 'n4', qw(--timeout 300ms user list)) for 1 .. 5;
    cmp_ok($refusals->() - $logged, '<=', 1 + (time - $began + 1) / 10, 'at most once in 10 s');
    $cluster->join_node(4, files('n4'));
    is($cluster->reap(4), 1, 'n4 starts and exits');
    like($cluster->log_text(4), qr/n4 is not in the cluster 'cairn' any more/, 'having learned why');
    $cluster->join_node(5, files('n4'));
    is($cluster->reap(5), 1, 'the certificate cannot join');
    like($cluster->log_text(5), qr/is revoked.*cairn cert revoke --undo/, 'the log says what to do');
    is((root(qw(cert revoke --undo), "$pki/n4.crt"))[0], 0, 'after that');
    wait_until('all to know', sub { !grep { (at($_, 'n4', qw(--timeout 300ms user list)))[0] ne '0' } 1 .. 3 });
    $cluster->join_node(5, files('n4'));
    ok(logs(5, qr/event=filled/), 'it joins');
    is((root(qw(node remove n2)))[0], 0, 'n2, which shares its certificate with n1, is removed');
    is($cluster->reap(2), 1, 'and exits');
    unlike(states(), qr/:removed/, 'the shared certificate stays valid');
};

subtest 'a node moves to another host' => sub {
    my ($port) = free_ports(1);
    my @moved = ('--listen', "127.0.0.2:$port", '--advertise', "127.0.0.2:$port");
    healthy();
    $cluster->stop(3);
    spew("$pki/n1.conf", "tls-join-names = 127.0.0.*\n");
    $cluster->signal(1, 'HUP');
    logs(1, qr/reloaded log-level/);
    $cluster->start(3, files('moved'), @moved);
    ok(logs(1, qr/event=node_moved name=n3/), 'with a certificate for the new host only');
    ok(healthy(), 'all nodes are connected');
    is((at(1, 'moved', qw(user list)))[0], 0, "that certificate is a node's now");
};

subtest 'connections end with their trust' => sub {
    my $stream = follow_http('second/carol');
    spew("$pki/trusted.crt", slurp_or_empty("$pki/ca.crt"));
    $cluster->signal(1, 'HUP');
    ok(logs(1, qr/tls certificates reloaded authorities=1/), 'a CA is removed');
    ok(ends($stream), 'its stream ends');
    sign('brief', until => time + 4);
    spawn("$pki/brief.out", curl('brief', '/v1/watch?prefix=open/'));
    ok(logs(1, qr/connection closed: the peer's certificate expired on/), 'a certificate expires during a stream');
};

subtest 'a reload keeps the certificate that works' => sub {
    copy("$pki/shared.$_", "$pki/good.$_") or die for qw(crt key);
    must(bin('cairn'), qw(cert node foreign 127.0.0.1 --dir), "$pki/second");
    root(qw(cert revoke), "$pki/outsider.crt");
    wait_until('n1 to know', sub { http_status('outsider') eq '000' });
    my %why = (
        web              => "is not for this node's host 127.0.0.1 but for www.example",
        'second/foreign' => 'is not issued by a CA in tls-ca',
        client_use       => 'does not permit server authentication (serverAuth)',
        outsider         => 'is revoked',
    );
    for my $name (sort keys %why) {
        spew("$pki/shared.$_", slurp_or_empty("$pki/$name.$_")) for qw(crt key);
        $cluster->signal(1, 'HUP');
        ok(logs(1, qr/the certificate \Q$why{$name}\E.*stays in use/), "$name: the log says why");
        is((root(qw(get secret)))[1], 1, 'and clients connect');
    }
    spew("$pki/shared.$_", slurp_or_empty("$pki/web.$_")) for qw(crt key);
    sign('newcomer');
    root(qw(user add newcomer --raw-prefix --read secret --no-token));
    ok(wait_until('HTTP to serve', sub { http_status('newcomer') == 200 }),
        'HTTP opens new connections to the cluster');
};
$cluster->destroy;

subtest 'an intermediate CA is the trust anchor' => sub {
    my $until = time + 10 * 86400;
    must(qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=company),
        qw(-days 1000 -keyout), "$pki/company.key", '-out', "$pki/company.crt");
    sign('team', by => 'company', until => $until, extensions => "basicConstraints=CA:TRUE\n");
    sign('db', by => 'team', extensions => "subjectAltName=IP:127.0.0.1\n");
    sign('inside', by => 'team');
    sign('outside', by => 'company');
    my $node = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 16), files('db', 'team')]);
    ($http) = free_ports(1);
    $node->start(1, '--http', "127.0.0.1:$http", '--http-tls');
    ok(wait_until('a put', sub { ($node->cairn(files('inside', 'team'), qw(put a 1)))[0] eq '0' }), 'for node and client');
    like(($node->cairn(files('outside', 'team'), qw(--timeout 300ms get a)))[2], qr/refuses this side's certificate/,
        'other certificates of its root are refused');
    like(($node->cairn(files('inside', 'team'), qw(status n1)))[1], qr/tls_expiry_time_seconds\W+$until\b/,
        'the gauge has the expiry of the CA, which comes first');
    my $warning = strftime('certificate expires %Y-%m-%d %H:%M UTC', gmtime $until);
    my ($exit, $out) = $node->cairn(files('inside', 'team'), 'health');
    like("$exit $out", qr/^1 degraded.*n1: $warning/s, 'cairn health warns of it');
    my @probe = (qw(curl -sf --cacert), "$pki/team.crt", "https://127.0.0.1:$http/readyz");
    ok(wait_until('/readyz to warn', sub { (run_command([@probe]))[1] =~ /^ok\nwarning: $warning/ }),
        '/readyz too, and stays ready');
    like($node->log_text(1), qr{the CA /CN=team of the certificate in \S+ expires in 9 days}, 'the log names the CA');
};

done_testing;
