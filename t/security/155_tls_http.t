#!/usr/bin/perl
# Shows what --http-tls serves to a client without a certificate: health probes and nothing else,
# with or without users, and whatever token it sends. Also that the HTTP thread logs the right node
# name when cairnd runs without --name.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until free_ports bin);

my $pki = tempdir(CLEANUP => 1);
sub cert { (run_command([ bin('cairn'), 'cert', @_ ]))[0] eq '0' or die "cairn cert @_ failed" }
cert(@$_, '--dir', $pki) for ['ca'], [ 'node', 'n1', '127.0.0.1' ], [ 'client', 'root' ];
cert(@$_, '--dir', "$pki/other") for ['ca'], [ 'client', 'root' ];
sub files { return ('--tls-ca', "$pki/ca.crt", '--tls-cert', "$pki/$_[0].crt", '--tls-key', "$pki/$_[0].key") }

# Cairn::Cluster always passes --name first; this script drops it.
open my $script, '>', "$pki/cairnd" or die $!;
printf $script qq{#!/bin/sh\nshift 2\nexec '%s' "\$@"\n}, bin('cairnd');
close $script or die $!;
chmod 0755, "$pki/cairnd";

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [ files('n1') ]);
$cluster->program(1, "$pki/cairnd");
$cluster->start(1, '--http', "127.0.0.1:$port", '--http-tls', '--http-names', 'app.example');

sub curl {
    my ($path, @options) = @_;
    my @command = ('curl', '-si', '--max-time', 30, '--cacert', "$pki/ca.crt", @options, "https://127.0.0.1:$port$path");
    return (run_command(\@command))[1];
}
sub status { return curl(@_) =~ m{^HTTP/\S+ (\d+)} ? $1 : 'none' }

open my $message, '>', "$pki/message" or die $!;
print $message "\0" x 5;
close $message or die $!;

# After an early refusal, curl sometimes waits until its time limit. So it is ended after the status.
sub grpc {
    my ($path, @options) = @_;
    my $pid = open my $answer, '-|', qw(curl -s -D - -o /dev/null --max-time 30 --http2), '--cacert', "$pki/ca.crt", @options,
        '-H', 'content-type: application/grpc', '--data-binary', "\@$pki/message", "https://127.0.0.1:$port$path" or die "curl: $!";
    while (my $line = <$answer>) {
        my ($status) = $line =~ /^grpc-status: (\d+)/ or next;
        kill 'KILL', $pid;
        return $status;
    }
    return 'none';
}
sub certificate { return ('--cert', "$pki/$_[0].crt", '--key', "$pki/$_[0].key") }

sub only_probes_are_served {
    my @options = @_;
    my @paths = qw(/ /page.js /metrics /v1/status /v1/kv/a /v1/kv /v1/watch /v0/kv/key/YQ== /nothing /healthz/x);
    for my $version ('--http1.1', '--http2') {
        is(status($_, $version, @options), 200, "$version $_") for '/healthz', '/readyz';
        is_deeply([ map { status($_, $version, @options) } @paths ], [ (401) x @paths ], "$version: other paths get 401");
        is(status('/v1/kv/a', $version, '-X', 'PUT', '-d', 'x', @options), 401, 'and so does a write');
    }
    is(grpc('/grpc.health.v1.Health/Check', @options), 0, 'gRPC health');
    is(grpc("/$_", @options), 16, "$_ is UNAUTHENTICATED")
      for qw(cairn.v1.KV/Scan cairn.v1.Node/Info grpc.reflection.v1.ServerReflection/ServerReflectionInfo);
}

wait_until('the node to be ready', sub { status('/readyz') eq '200' && $cluster->log_text(1) =~ / ready nodes=/ }, 60);
subtest 'without users' => sub { only_probes_are_served() };
like(curl('/metrics'), qr/requires a client certificate/, 'the refusal names its cause');
unlike(curl('/metrics'), qr/www-authenticate: Basic/, 'and makes no browser ask for a password');
my @page = ('-H', 'Origin: https://app.example');
is(status('/v1/kv/a', $_, @page, '-X', 'OPTIONS', '-H', 'Access-Control-Request-Method: PUT'), 204, "$_: a preflight needs no certificate")
  for '--http1.1', '--http2';
like(curl('/v1/kv/a', @page), qr{^HTTP/\S+ 401.*access-control-allow-origin}s, 'the call itself does, and the page can read why');
is(status('/metrics', certificate('root')), 200, 'a certificate opens the other paths');
is(grpc('/cairn.v1.Node/Info', certificate('root')), 0, 'and gRPC');
is(status('/healthz', certificate('other/root')), 'none', 'one from another CA fails the handshake');

is(($cluster->cairn(files('root'), 'user', 'add', 'root', '--admin', '--keep-open', '--save', "$pki/token"))[0], 0, 'a user');
chomp(my $token = do { open my $file, '<', "$pki/token" or die $!; <$file> });
my @bearer = ('-H', "Authorization: Bearer $token");
is(status('/v1/kv', @bearer, certificate('root')), 200, 'whose token is valid');
subtest "with an administrator's token" => sub { only_probes_are_served(@bearer) };
isnt(($cluster->cairn('--tls-ca', "$pki/ca.crt", '--token-file', "$pki/token", '--timeout', '300ms', 'ls'))[0], 0,
    'the node port still requires a certificate');

is($cluster->stop(1), 0, 'the node stops cleanly');
like($cluster->log_text(1), qr/ node=n1 tls from=/, 'the HTTP thread has logged the failed handshake');
is_deeply([ grep { !/ node=n1 / } split /\n/, $cluster->log_text(1) ], [], 'every line names the node');

done_testing;
