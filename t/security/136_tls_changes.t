#!/usr/bin/perl
# Shows three nodes with TLS while things change: 300 clients connect at once, certificates are
# replaced without a restart, and a killed node returns.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::Pki qw(cert files make_old);
use Cairn::Timing qw(timing_ok);

my $pki = Cairn::Pki::directory();
(cert(@$_, '--dir', $pki))[0] eq '0' or die "cairn cert @$_" for ['ca'], [qw(node node 127.0.0.1)], [qw(client alice)];

my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, timeout => '30s', args => [files('node')]);
$cluster->start($_) for $cluster->nodes;
$cluster->wait_back;
my @alice = files('alice');
sub alice { return $cluster->cairn(@alice, @_); }
is((alice('put', 'users/42', 'Ada'))[0], 0, 'a key is stored');

subtest 'many clients at once' => sub {
    # 900 handshakes can take longer than the default timeout on a busy machine. The
    # duration outlasts a stall.
    my ($exit, $out, $err) = alice(qw(--timeout 60s bench --clients 300 --read-share 1 --warmup 3s --duration 6s --clean));
    is($exit, 0, '300 handles') or diag $err;
    like($out, qr/"ops":[1-9].*"errors":\{\}/, 'shake hands in turn, and work');
    timing_ok(($out =~ /"ops_per_s":(\d+)/)[0] // 0, '>', 100, 'within the warm-up');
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

done_testing;
