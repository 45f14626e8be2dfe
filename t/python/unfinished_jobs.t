#!/usr/bin/perl
# Shows that a worker with the least grants waits for a job that is still open on a mount, for longer
# than a mount may be silent, and that it fails the jobs of a mount that was killed.
#
# Tier: slow
use strict;
use warnings;
use Fcntl qw(O_CREAT O_EXCL O_WRONLY);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(can_mount);
use Cairn::Short qw(opened);
use Cairn::Standby qw(must);
use Cairn::Workers qw(start end log_of);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $node  = Cairn::Cluster->new(standalone => 1, timeout => '50s', args => [qw(--partitions 4)]);
my %token = map { $_ => $node->folder . "/$_.token" } qw(root worker);
must($node, qw(user add root --admin --save), $token{root});
sub as_root { return must($node, '--token-file', $token{root}, @_) }
sub keys_of { return join ' ', grep { !m{/$} } split /\n/, as_root(qw(ls -R), $_[0]) }
as_root(qw(user add worker --read queue/ --write queue/ --write results/ --write failed/ --save), $token{worker});

@ENV{qw(CAIRN_ENDPOINTS CAIRN_TOKEN_FILE)} = ($node->endpoints, $token{worker});
my $worker = start('import cairn, logging; logging.basicConfig(); cairn.connect(timeout=None).queue("queue/").run(bytes.upper)');
delete $ENV{CAIRN_TOKEN_FILE};

my ($living, $doomed) = map { Cairn::Mount->new(source => $node->endpoints, options => "credentials=$token{root}") } 1, 2;
mkdir $living->path($_) or die "mkdir: $!" for qw(queue queue/jobs);
my ($slow, $lost) = map { opened($_, O_CREAT | O_WRONLY) } $living->path('queue/jobs/slow'), $doomed->path('queue/jobs/lost');
syswrite $_, 'first ' for $slow, $lost;
my $empty = opened($doomed->path('queue/jobs/empty'), O_CREAT | O_EXCL | O_WRONLY);
for my $name (qw(slow lost empty)) {
    wait_until("$name to be stored", sub { (eval { as_root(qw(get --meta), "queue/jobs/$name") } // '') =~ /^unfinished +yes/m }, 60);
}

kill KILL => $doomed->keeper, $doomed->workers;
wait_until('the failures', sub { keys_of('failed/') eq 'failed/empty failed/lost' }, 240);
is(as_root(qw(get -o raw failed/lost)), 'first ', "the jobs of a killed mount fail, with what was stored");
like(log_of($worker), qr{jobs/lost.*may be incomplete: its writer's mount ended}, 'and the reason is logged');

# The slow job is as old as the failed ones. The worker looks at it again when it gets a further job.
as_root(qw(put queue/jobs/z later));
wait_until('a later job', sub { keys_of('results/') }, 60);
is(keys_of('results/') . ', ' . keys_of('queue/jobs/'), 'results/z, queue/jobs/slow', 'the job of a living writer waits');
syswrite $slow, 'second';
ok(close $slow, 'until it is closed');
wait_until('its result', sub { keys_of('results/') =~ /slow/ }, 60);
is(as_root(qw(get -o raw results/slow)), 'FIRST SECOND', 'and then runs whole');

close $_ for $lost, $empty;
end($worker);
done_testing;
