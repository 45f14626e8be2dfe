#!/usr/bin/perl
# Shows that a credential which is named but empty is an error, and never falls back to the client
# file's administrator, to a certificate or to anonymous. t/unit/client/test_identify.c has the C
# library, and t/interfaces/credentials_of_mount_and_sql.t the mount and SQL.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Invited;

my $pki       = Cairn::Pki::directory();
my $site      = Cairn::Invited->new(http => 1);
my @endpoints = ('--endpoints', $site->cluster->endpoints);
my $settings  = "CAIRN_ENDPOINTS=$endpoints[1]\nCAIRN_TLS_CA=ca.crt\nCAIRN_TLS_CERT=admin.crt\nCAIRN_TLS_KEY=admin.key\n";
my @files     = qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY CAIRN_TOKEN_FILE);
Cairn::Invited::save('client.env', $settings);
$ENV{CAIRN_CLIENT_FILE} = "$pki/client.env";

sub cairn { return join ' ', run_command([ bin('cairn'), @_ ]) }
sub is_refused { my ($name, @words) = @_; like(cairn(@words, qw(del key)), qr/^2 .*\b$name is set but empty/s, "$name @words") }

like(cairn(qw(put key 9)), qr/^0/, "the client file is an administrator's");
is_refused($_, "--$_", '') for qw(token-file user tls-ca tls-cert tls-key);
for my $variable (@files, qw(CAIRN_TOKEN CAIRN_USER CAIRN_CLIENT_FILE)) {
    local $ENV{$variable} = '';
    is_refused($variable);
    is_refused($variable, @endpoints);
    like(cairn('--version'), qr/^0/, 'a command that needs no cluster still works');
}
for my $variable (@files) {
    Cairn::Invited::save('client.env', "$settings$variable=\n");
    is_refused($variable);
    is_refused($variable, @endpoints);
}
Cairn::Invited::save('client.env', $settings);

subtest '.cairn/env' => sub {
    mkdir "$pki/.cairn" or die $!;
    Cairn::Invited::save('.cairn/env', "export CAIRN_ENDPOINTS=$endpoints[1]\nexport CAIRN_TOKEN=''\n");
    local $ENV{CAIRN_CLIENT_FILE} = '/dev/null';
    like(join(' ', run_command([ 'env', '-C', $pki, bin('cairn'), qw(del key) ])), qr/^2 .*CAIRN_TOKEN is set but empty/s, 'is no exception');
};

$site->must(qw(user add reader --backup --save), "$pki/reader.token");
{
    local @ENV{qw(CAIRN_TOKEN CAIRN_TOKEN_FILE)} = ('', '');
    like(cairn('--token-file', "$pki/reader.token", qw(get key)), qr/^0 9/, 'an option overrides empty variables');
}
{
    local $ENV{CAIRN_CLIENT_FILE} = '/dev/null';
    like($site->as(qw(admin get key)), qr/^0 9/, '/dev/null still means no client file');
}

my $http = '127.0.0.1:' . (free_ports(1))[0];
my $open = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 2 --http), $http ]);
wait_until('HTTP', sub { (run_command([ qw(curl -sf), "http://$http/readyz" ]))[0] eq '0' });
for my $header ('Authorization: Bearer', 'Authorization;') {
    for my $version (qw(--http1.1 --http2)) {
        my @request = ($version, '-H', $header, qw(-X DELETE -w), ' %{http_code}');
        like((run_command([ $site->curl('admin', @request, $site->url('v1/kv/key')) ]))[1], qr/empty token.* 401$/s,
            "'$header' $version, with a certificate");
    }
    like((run_command([ qw(curl -s -H), $header, '-w', ' %{http_code}', "http://$http/v1/kv/key" ]))[1], qr/ 401$/, 'and without users');
}
like(cairn(qw(get key)), qr/^0 9/, 'nothing has deleted the key');

done_testing;
