#!/usr/bin/perl
# Shows that the number of replicas cannot be raised while a node of 0.3.0 holds the feature level
# down, and that it can after the upgrade. The clients of all releases then work without two nodes,
# and a watch that each began before the raise continues.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin known_level run_command wait_until);
use Cairn::HistoryAdmin qw(must fails);
use Cairn::Upgrade qw(released_build releases releases_since wait_level);

my @releases = releases();
my %bin      = map { $_ => released_build($_) . '/bin' } @releases;
my $cluster  = Cairn::Cluster->new(nodes => 5, start => 0, timeout => '30s',
    keeps_partitions => 'released nodes need 16', args => [qw(--partitions 16 --reserve-bytes 1MiB)]);

sub released { return ("$bin{$_[0]}/cairn", qw(--timeout 30s --endpoints), $cluster->endpoints) }

$cluster->program(5, "$bin{'0.3.0'}/cairnd");
$cluster->start($_) for $cluster->nodes;
$cluster->wait_healthy(60);
like(fails($cluster, qw(topology replicas 5 --force)), qr/needs feature level 15|upgrade the node/,
    'a node of 0.3.0 prevents the raise');
$cluster->stop(5);
$cluster->program(5, bin('cairnd'));
$cluster->start(5);
wait_level($cluster, known_level());
$cluster->wait_healthy(60);

my (%watches, @pids);
END { local $?; kill 'KILL', @pids }
for my $release (releases_since('0.1.0')) {    # the alpha has no watches
    push @pids, open($watches{$release}, '-|', released($release), qw(watch told -o jsonl)) || die;
    like(scalar readline $watches{$release}, qr/"ready"/, "$release watches");
}
must($cluster, qw(topology replicas 5), { timeout => 180 });
$cluster->kill9($_) for 1, 2;
must($cluster, qw(put told later));

for my $release (@releases) {
    my @keys = map {"$release/$_"} 'a' .. 'h';
    is_deeply([ map { (run_command([ released($release), 'put', $_, $_ ]))[0] } @keys ], [ (0) x @keys ],
        "$release writes without two nodes");
    is((run_command([ released($release), 'ls', "$release/" ]))[1], join('', map {"$_\n"} @keys),
        'and lists the keys');
    like((run_command([ released($release), 'status' ]))[1], qr/ 5 (replicas|copies)/, 'and shows the number');
    next if !$watches{$release};
    local $SIG{ALRM} = sub { die "the watch of $release is silent" };
    alarm 60;
    1 while (readline($watches{$release}) // die 'the watch has ended') !~ /"later"/;
    alarm 0;
    pass('and its watch has continued');
}
kill 'KILL', splice @pids;

done_testing;
