#!/usr/bin/perl
# Shows that a client may cancel its requests or disconnect while --http-tokens holds them for the
# check of its token. A cancelled write has no effect, other requests that wait for the same check
# get their responses, and none stays in the node. The clients are in t/lib/leaving_clients.py.
#
# Tier: slow, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pki qw(cert files);

my $python = '/usr/bin/python3';
plan skip_all => 'python3 is not installed (make deps)' unless -x $python;

my $pki = Cairn::Pki::directory();
cert(@$_, '--dir', $pki) for ['ca'], [qw(node n1 127.0.0.1)], [qw(client root)];
my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [ files('n1'), qw(--partitions 8) ]);
$cluster->start(1, '--http', "127.0.0.1:$port", '--http-tls', '--http-tokens');
wait_until('the node', sub { $cluster->log_text(1) =~ / ready nodes=/ }, 60);

sub cairn { return must($cluster, files('root'), @_); }

cairn(qw(put stays here));
cairn(qw(user add root --admin --keep-open --save), "$pki/token");
cairn(qw(user add), "u$_", '--read', '', '--write', '', '--no-token') for reverse 0 .. 19;
chomp(my $token = do { local @ARGV = "$pki/token"; <> });

sub get { return (run_command([ qw(curl -s --max-time 60 --cacert), "$pki/ca.crt", '-u', "$_[1]:$token", "https://127.0.0.1:$port$_[0]" ]))[1]; }
wait_until('the token', sub { get('/v1/kv/stays', 'u0') eq 'here' }, 60);

my ($exit, $out, $err) = run_command([ $python, '-B', 't/lib/leaving_clients.py', $port, "$pki/ca.crt", $token ], timeout => 200);
is($exit, 0, 'the clients come to their end') or diag $err, $cluster->log_text(1);
like($out, qr/\Ahere\n.*"status":401/, 'the requests that stay get their value, or 401 for a cut token');
ok(wait_until('the requests to end', sub { get('/metrics', 'root') =~ /^cairn_http_requests_in_flight 1$/m }, 60), 'no request stays in the node');
is(cairn(qw(ls left/)), '', 'cancelled and incomplete writes have no effect');
is($cluster->stop(1), 0, 'the node stops cleanly');

done_testing;
