#!/usr/bin/perl
# Shows that `cairn health`, readiness and the metrics agree with what clients can do, over random
# layouts of zones and hosts, and that the cluster survives what `health` says it does. It also
# shows that the alerts on which the simulator relies are shipped as critical ones.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);
use Cairn::Short qw(slurp);

my $out = sim_passes('sim', 'seeds run without a violation', qw(--bias health --first 1 --seeds 12));
my %count = reverse(($out =~ /^health checked: (.*)/m)[0] =~ /(\d+) (\w+)/g);
cmp_ok($count{$_}, '>=', 3, "checked $count{$_} times: $_") for qw(ok degraded down survivable);

my $rules  = slurp('deploy/prometheus/alerts.yml');
my %alerts = slurp('t/sim/world/world_health_judge.c') =~ /^ +ALERT\((\w+), (\w+)\)/mg;
ok(keys %alerts, 'the simulator names its alerts');
for my $name (sort keys %alerts) {
    like($rules, qr/alert: $name\n +expr: cairn_$alerts{$name} (?:> 0|== 1)(?: or .*)?\n +for: 1m\n.*severity: critical/,
        "$name is shipped");
}
my $link_cut = 'cairn_peers_unreachable > on (job) group_left sum by (job) (1 - up)';
like($rules, qr/alert: CairnLinkCut\n +expr: \Q$link_cut\E\n +for: 1m\n.*severity: critical/, 'CairnLinkCut is shipped');

done_testing;
