# Shows that this build works in one cluster with a simulated future build (mk/next.mk), which
# supports one more feature level. While that runs beside two current nodes, its level is not used
# and it can be downgraded. Once all three nodes run it, the level rises, and a current node that
# missed this learns of it and exits.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(wait_until known_level);
use Cairn::Rolling qw(levels put_and_get restart);
use Cwd qw(abs_path);

my $build    = abs_path($ENV{BUILD} // 'build');
my $next     = "$build/t/cairnd-next";
my $known    = known_level();
my $coming   = $known + 1;

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
put_and_get($cluster, 'today');
restart($cluster, 3, $next);
put_and_get($cluster, 'mixed');
is(levels($cluster, $known), "$known $known $known", 'the level of one is not used');
restart($cluster, 3, undef);
is(($cluster->cairn('get', 'mixed/3'))[1], 'mixed 3', 'it went back, and reads what the newer build wrote');

is($cluster->stop(3), 0, 'n3 stops');
is(system('cp', '-a', $cluster->folder(3), $cluster->folder(3) . '.before'), 0, 'its folder is kept');
$cluster->program(3, $next);
$cluster->start(3);
restart($cluster, $_, $next) for 1, 2;
wait_until('the level to rise', sub { levels($cluster, $known) eq "$coming $coming $coming" });
put_and_get($cluster, 'next');

# The data directory does not record the new level; the node learns it from the others.
is($cluster->stop(3), 0, 'n3 stops');
is(system('mv', $cluster->folder(3), $cluster->folder(3) . '.after'), 0, 'its folder is put back');
is(system('mv', $cluster->folder(3) . '.before', $cluster->folder(3)), 0, 'to the state before');
$cluster->program(3, undef);
$cluster->start(3);
is($cluster->reap(3), 1, "today's build ends");
like($cluster->log_text(3), qr/the cluster uses feature level $coming, but this version of Cairn supports only up to $known: start a newer version/, 'and says why');
$cluster->destroy;
done_testing;
