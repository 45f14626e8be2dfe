#!/usr/bin/perl
# Shows that a release's cluster with TLS and users opens with the same certificates, tokens and
# grants. In that of 0.1.0, no member has a recorded key: n1 has a certificate without extensions,
# and n2 and n3 share one. All three remain accepted as nodes, but other plain certificates are not.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(fails);
use Released qw(check_same recording releases_with slurp stop_all);

Released::take_ports();    # may start this test again

sub start {
    my ($cluster, @nodes) = @_;
    $cluster->start($_, Released::tls_options($cluster->folder, "n$_")) for @nodes;
}

# Runs a command with a certificate, or with a token and a certificate that names no user.
# Returns its error, or ''.
sub with_certificate {
    my ($cluster, $name, @words) = @_;
    return fails($cluster, qw(--timeout 30s), Released::tls_options($cluster->folder, $name), @words);
}

sub with_token {
    my ($cluster, $name, @words) = @_;
    return with_certificate($cluster, qw(other --token-file), $cluster->folder . "/$name.token", @words);
}

sub check_users {
    my ($cluster) = @_;
    is(with_token($cluster, qw(ann put ann/new value)), '', 'a token has its right to write');
    is(with_token($cluster, qw(ann get shared/key)),    '', 'and one that was granted later');
    like(with_token($cluster, 'ann', @$_), qr/ERR_DENIED/, "but it cannot @$_")
        for [qw(put shared/key value)], [qw(get private/key)], [qw(user list)];
    like(with_token($cluster, $_, qw(get ann/key)), qr/ERR_UNAUTHENTICATED/, "a $_ token stays invalid")
        for qw(replaced removed);
}

sub check_certificates {
    my ($cluster) = @_;
    is(fails($cluster, qw(--timeout 30s cert list)), '', "the members' certificates are listed");
    ok(wait_until('the refusal', sub { with_certificate($cluster, qw(other user list)) =~ /ERR_UNAUTHENTICATED/ }),
        "another plain certificate for the members' host is no node's");
    is(with_certificate($cluster, qw(n1 user list)), '', "n1's still is");
}

for my $name (@ARGV ? @ARGV : releases_with('secure')) {
    my $release = recording($name);
    my $cluster = Released::unpack_folder($release, 'secure');
    local %ENV = (%ENV, Released::tls_environment($cluster->folder, 'root'));
    # n1 comes late, when the others may already have recorded their own keys.
    start($cluster, 2, 3);
    $cluster->wait_ready;
    check_same(Released::digest($cluster), slurp("$release/secure.keys"),
        "$name: two nodes have every key");
    start($cluster, 1);
    Released::wait_open($cluster);
    ok($cluster->wait_healthy(60), 'the third is accepted');
    check_certificates($cluster);
    check_users($cluster);
    is(stop_all($cluster), 0, 'the nodes stop in order');
    start($cluster, $cluster->nodes);
    ok($cluster->wait_healthy(60), 'and accept each other after a restart');
    $cluster->destroy;
}
done_testing;
