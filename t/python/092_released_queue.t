#!/usr/bin/perl
# Lets a worker of the latest release share a queue with a current one, and runs that release's
# tests of the queue, unchanged, on the current package.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Python qw(unittests);
use Cairn::Releases qw(latest_release release_of);
use Cairn::Short qw(cairn try_cairn);
use Cairn::Workers qw(start end log_of with_db);

my ($commit, $top) = (release_of(latest_release())->{commit}, tempdir(CLEANUP => 1));
system("git archive --prefix=$_->[0]/ $commit:$_->[1] | tar -x -C $top") == 0 or die "cannot unpack $_->[1]"
    for [ released => 't/python' ], [ package => 'python' ];

my $node = Cairn::Cluster->new(standalone => 1, timeout => '50s', args => [qw(--partitions 4 --value-bytes 300MiB)]);
@ENV{qw(CAIRN_ENDPOINTS NODE_PIDS)} = ($node->endpoints, $node->pid(1));

sub await { my ($key) = @_; wait_until($key, sub { (try_cairn('get', $key))[0] eq '0' }, 60) }

with_db(<<'END');
queue = db.queue("mixed/")
queue.put("oops", name="a")
queue.run(lambda job: queue.stop() or int(job), backoff=3600)
queue.put("7", name="b")
END
my $worker = do {
    local $ENV{PYTHONPATH} = "$top/package";
    start('import cairn; print(cairn.__version__, flush=True); cairn.connect().queue("mixed/").run(lambda job: str(int(job)))');
};
await('mixed/results/b');
is(log_of($worker), latest_release() . "\n", 'a released worker skips a paused job');
cairn(qw(del mixed/claims/a));
await('mixed/failed/a');
is_deeply([ log_of($worker) =~ /failed in attempt (\d)/g ], [ 2, 3 ], 'and then continues its count');
end($worker);
cairn(qw(del --prefix mixed/));

$ENV{PYTHONPATH} .= ":$top";
unittests('released.test_queue.Jobs');
done_testing;
