#!/usr/bin/perl
# Shows that a mount and an SQL session lose access for good when their user is removed, although a
# new user gets the name. Also that both refuse a credential which is named but empty.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Invited;
use Cairn::Mount qw(read_bytes);
use Cairn::Postgres;

plan skip_all => 'no /dev/fuse' if !Cairn::Mount::can_mount();
my $pki       = Cairn::Pki::directory();
my $site      = Cairn::Invited->new;
my $endpoints = $site->cluster->endpoints;
$site->must(qw(user add carol --read hr/ --no-token));
$site->invite('carol', qw(--client carol));
$site->must(qw(put hr/first 1));

my %tls = (tls_ca => "$pki/ca.crt", tls_cert => "$pki/carol.crt", tls_key => "$pki/carol.key");
chmod 0755, $pki;
chmod 0644, values %tls;    # PostgreSQL may run as another account
my $mount    = Cairn::Mount->new(source => "$endpoints/hr", options => join ',', map {"$_=$tls{$_}"} sort keys %tls);
my $postgres = Cairn::Postgres->new(endpoints => $endpoints, options => join ', ', map {"$_ '$tls{$_}'"} sort keys %tls);
my $session  = $postgres->session;
is(read_bytes($mount->path('first')), 1, 'the first carol reads through her mount');
is($session->value("SELECT value FROM kv WHERE key = 'hr/first'"), 1, 'and in SQL');

like($postgres->value(<<'SQL'), qr/token is set but empty/, 'an empty token does not fall back to the certificate');
BEGIN;
CREATE USER MAPPING FOR CURRENT_USER SERVER cairn OPTIONS (token '');
SELECT value FROM kv WHERE key = 'hr/first';
SQL

$site->must(qw(user remove carol));
$site->must(qw(user add carol --read hr/ --no-token));
$site->must(qw(put hr/second 2));
like(join(' ', run_command([ 'cat', $mount->path('second') ])), qr/^1 .*Permission denied/s, "the mount cannot read the second carol's keys");
like($session->value("SELECT value FROM kv WHERE key = 'hr/second'"), qr/another user of this name/, 'nor can the session');
$session->close;

# These have no certificate, so a mount that got past the empty credential would fail too.
my $point = tempdir(CLEANUP => 1);
sub mount_error { return join ' ', run_command([ @_, $endpoints, $point ]) }
for my $option (qw(credentials client_file tls_ca tls_cert tls_key)) {
    like(mount_error(bin('cairn-fuse'), '-o', "$option="), qr/^[1-9].*$option= needs a file/s, "-o $option=");
}
for my $variable (map {"CAIRN_$_"} qw(TOKEN TOKEN_FILE USER TLS_CA TLS_CERT TLS_KEY CLIENT_FILE)) {
    local $ENV{$variable} = '';
    like(mount_error(bin('cairn-fuse')), qr/^[1-9].*$variable is set but empty/s, "a mount with $variable=");
}
like(mount_error(bin('cairn'), '--token-file', '', 'mount'), qr/^[1-9].*is set but empty/s, '`cairn mount` does not drop an empty option');

done_testing;
