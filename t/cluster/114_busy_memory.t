#!/usr/bin/perl
# Shows that a node returns freed memory although it is never idle. Large values fill the overlay
# until it is flushed, while a light load keeps writing.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Standby qw(must);

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s',
    args => [qw(--flush-bytes 96MiB --flush-idle-ms 10m)]);

sub resident_mib { return (read_bytes('/proc/' . $cluster->pid(1) . '/status') =~ /^RssAnon:\s*(\d+)/m)[0] >> 10 }

sub write_mib {
    my ($prefix, $count) = @_;
    must($cluster, qw(bench --preload --value-size 1MiB --clients 1 --read-share 1 --duration 10ms),
        qw(--warmup 0s --prefix), $prefix, '--keys', $count);
}

my $load = Cairn::Standby->start($cluster, qw(--timeout 60s bench --clients 1 --rate 50 --keys 10 --duration 10m));
write_mib('first/', 80);
cmp_ok(resident_mib(), '>=', 80, 'unflushed values take memory');
write_mib('second/', 18);
ok(eval { wait_until('the node to shrink', sub { resident_mib() < 48 }, 60) }, 'the node returns it after the flush');
note resident_mib(), ' MiB are resident';
is($load->result, undef, 'the light load is still running') or diag $load->output;
$load->stop('KILL');

done_testing;
