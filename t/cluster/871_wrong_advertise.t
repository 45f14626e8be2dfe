#!/usr/bin/perl
# Shows that a member with a wrong --advertise hands over its primaries and is not ready, also
# after a second start, until it can be reached at that address.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command wait_until free_ports bin);

my $cluster = Cairn::Cluster->new(timeout => '30s', args => [qw(--partitions 16)]);
my ($http, $closed) = free_ports(2);
my @wrong = ('--advertise', "127.0.0.1:$closed");

sub restart {
    my (@options) = @_;
    $cluster->stop(1);
    $cluster->start(1, '--http', "127.0.0.1:$http", @options);
    return;
}

sub page { return (run_command([ qw(curl -s -w %{http_code}), "http://127.0.0.1:$http/$_[0]" ]))[1] }

sub has_primaries {
    my ($exit, $out) = $cluster->cairn(qw(partition list -o json));
    return $exit ne '0' || scalar grep { $_->{group} && ($_->{primary} // 'n1') eq 'n1' } @{ decode_json($out) };
}

sub is_reported {
    return eval { wait_until('the verdict', sub { page('readyz') =~ /--advertise.*503\z/s }, 20) };
}

restart(@wrong);
ok(is_reported(), 'the node is not ready, and says why');
like($cluster->log_text(1), qr/event=address_unreachable address=127\.0\.0\.1:$closed n[23] /, 'also in its log');
like(page('metrics'), qr/^cairn_address_unreachable 1$/m, 'and in a metric');
ok(eval { wait_until('the handover', sub { !has_primaries() }) }, 'it has no primaries');
is(($cluster->cairn(qw(put a 1)))[0], 0, 'clients work');
like(($cluster->health)[1], qr/^n1: (?:wrong address|unreachable).*--advertise/m, 'health names the option');

restart(@wrong);
ok(is_reported(), 'the same holds once the topology has the wrong address');

restart();
ok(eval { wait_until('readiness', sub { page('readyz') =~ /200\z/ }) }, 'with the right address it is ready');
ok(eval { wait_until('primaries', \&has_primaries) }, 'and leads again');
unlike($cluster->log_text($_), qr/address_unreachable/, "n$_ never doubted its own") for 2, 3;
done_testing;
