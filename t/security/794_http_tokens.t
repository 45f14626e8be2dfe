#!/usr/bin/perl
# Shows whom --http-tokens admits without a client certificate: only the holder of a user's token,
# with that user's grants. Others get 401 on every route but the probes, also while the cluster has
# no users or lets `anonymous` do everything.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports bin);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pki qw(cert files);

my $pki = Cairn::Pki::directory();
cert(@$_, '--dir', $pki) for ['ca'], [qw(node n1 127.0.0.1)], [qw(client root)];
my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [ files('n1'), qw(--partitions 8) ]);
$cluster->start(1, '--http', "127.0.0.1:$port", '--http-tls', '--http-tokens');
wait_until('the node', sub { $cluster->log_text(1) =~ / ready nodes=/ }, 60);

for ([ message => "\0" x 5 ], [ large => 'v' x 9_000_000 ]) {
    open my $file, '>', "$pki/$_->[0]" or die $!;
    print $file $_->[1];
    close $file or die $!;
}

sub cairn { return must($cluster, files('root'), @_); }
sub curl {
    my ($path, @options) = @_;
    return (run_command([ qw(curl -si --max-time 60 -H Expect: --cacert), "$pki/ca.crt", @options, "https://127.0.0.1:$port$path" ]))[1];
}
sub status { return curl(@_) =~ m{^HTTP/\S+ (\d+)} ? $1 : 'none'; }
sub bearer { return ('-H', "Authorization: Bearer $_[0]"); }

# After an early refusal, curl sometimes waits until its time limit. So it is ended after the status.
sub grpc {
    my ($path, @options) = @_;
    my $pid = open my $answer, '-|', qw(curl -s -D - -o /dev/null --max-time 60 --http2), '--cacert', "$pki/ca.crt", @options,
        '-H', 'content-type: application/grpc', '--data-binary', "\@$pki/message", "https://127.0.0.1:$port/$path" or die "curl: $!";
    while (my $line = <$answer>) {
        my ($status) = $line =~ /^grpc-status: (\d+)/ or next;
        kill 'KILL', $pid;
        return $status;
    }
    return 'none';
}

sub add_user {
    my ($name, @rights) = @_;
    cairn(qw(user add), $name, @rights, '--save', "$pki/$name.token");
    chomp(my $token = do { local @ARGV = "$pki/$name.token"; <> });
    wait_until("the token of $name", sub { status('/v1/status', bearer($token)) eq '200' }, 60);
    return $token;
}

sub is_refused {
    my ($name, @options) = @_;
    my @paths = qw(/ /page/page.js /v1/openapi.json /metrics /v1/status /v1/kv /v1/watch);
    my @got = (
        (map { status($_, @options) } @paths),
        (map { status('/v1/kv/a/refused', $_, qw(-X PUT -d x), @options) } '--http1.1', '--http2'),
        status('/v1/kv/a/refused', '--http1.1', '-T', "$pki/large", @options),
        (map { grpc($_, @options) } qw(cairn.v1.KV/Scan cairn.v1.Node/Info grpc.reflection.v1.ServerReflection/ServerReflectionInfo)),
    );
    is_deeply(\@got, [ (401) x (@paths + 3), (16) x 3 ], "refused: $name");
}

is(status('/healthz'), 200, 'a probe needs nothing');
like(curl('/'), qr/www-authenticate: Basic.*token or a client certificate/s, 'a browser is made to ask for a token');
is(status('/v1/kv', '--cert', "$pki/root.crt", '--key', "$pki/root.key"), 200, 'a certificate still works');
is_refused('any token, without users', bearer('x' x 40));
is_refused('a malformed header, without users', '-H', 'Authorization: Basic');
like(curl('/v1/kv', bearer('x' x 40)), qr/the cluster has no users/, 'with the cause');

my $root  = add_user(qw(root --admin --keep-open));
my $alice = add_user('alice', qw(--read a/ --write a/));
is_refused('no token, although anonymous may do everything');
is_refused('a cut token', bearer(substr $alice, 0, -1));
is_refused('an empty password', '-u', 'anonymous:');
is(cairn(qw(ls a/)), "", 'nothing was written');

is(status('/v1/kv/a/1', qw(-X PUT -d x), bearer($alice)), 204, 'a token suffices');
is(status('/v1/kv/a/1', '-u', "alice:$alice"), 200, 'also as a password');
is(status('/v1/kv/b', bearer($alice)), 403, 'with the grants of its user');
like(status('/v1/kv/b', '-u', "root:$alice"), qr/^40[13]$/, 'whatever name comes with it');

# Credentials that the gateway has not seen yet make a request's body wait for the check.
is(status('/v1/kv/a/large', '--http1.1', '-T', "$pki/large", '-u', "root:$root"), 204, 'a large value over HTTP/1');
is(status('/v1/kv/a/large', '--http2', '-T', "$pki/large", '-u', "alice:$root"), 204, 'and HTTP/2');
is(length cairn(qw(get a/large)), 9_000_000, 'is stored whole');
is(grpc($_, bearer($alice)), 0, "gRPC: $_") for qw(cairn.v1.Node/Info grpc.reflection.v1.ServerReflection/ServerReflectionInfo);

cairn(qw(user remove), $_, '--yes') for qw(alice anonymous root);
wait_until('the token to expire', sub { status('/v1/kv', bearer($root)) eq '401' }, 60);
is_refused('the token of the last user, who was removed', bearer($root));
is($cluster->stop(1), 0, 'the node stops cleanly');
unlike($cluster->log_text(1), qr/\Q$alice\E|\Q$root\E/, 'and has logged no token');

like((run_command([ bin('cairnd'), '--standalone', '--data', "$pki/none", '--http', "127.0.0.1:$port", '--http-tokens', '--check-config' ]))[2],
    qr/--http-tokens needs --http-tls/, 'the option needs TLS');

done_testing;
