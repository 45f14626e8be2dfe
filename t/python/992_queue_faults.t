#!/usr/bin/perl
# Eight workers of the guide finish a backlog, while nodes and workers are killed and paused. The
# cluster's history shows how often each result was stored. JOBS sets the size of the backlog.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Seed;
use Cairn::Short qw(cairn);
use Cairn::Workers qw($RECIPE start end log_of with_db);

my $JOBS    = $ENV{JOBS} // 2000;
my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '50s', args => [qw(--partitions 4)]);
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
cairn(qw(history keep results/ --for 1h));

sub add { with_db(qq{db.transact(lambda t: [t.put(f"queue/jobs/{n}", f"job {n}") for n in range($_[0], $_[1])])}) }

# Returns the number of keys with this prefix, once it is at most that.
sub wait_for_fewer {
    my ($prefix, $most) = @_;
    return 0 + with_db(<<END);
import time
while (left := sum(1 for _ in db.keys("$prefix"))) > $most:
    time.sleep(max(0.05, (left - $most) / 2000))
print(left)
END
}

sub end_healthy {
    unlike(log_of(@_), qr/Traceback|job '/, 'no worker has met an error');
    is_deeply([ end(@_) ], [], 'or has ended');
}

# The workers are stopped while a node comes back, so that each fault finds a backlog. They get more
# attempts, because a job that three faults have hit would rightly fail.
add(0, $JOBS);
my $patient = $RECIPE =~ s/attempts=\K\d+/20/r;
my @workers = map { start($patient) } 1 .. 8;
for my $round (0 .. 5) {
    my $left = wait_for_fewer('queue/jobs/', $JOBS * (1 - (2 * $round + 1) / 14));
    my ($node, $is_kill) = (1 + $round % 3, $round % 2 == 0);
    my @victims = map { splice @workers, rand @workers, 1 } 1 .. 3;
    note "round $round begins with $left jobs";
    if ($is_kill) {
        end_healthy(@victims);
        $cluster->kill9($node);
        @victims = map { start($patient) } @victims;
    } else {
        kill STOP => @victims;
        $cluster->pause($node);
    }
    push @workers, @victims;
    wait_for_fewer('queue/jobs/', $round == 5 ? 0 : $JOBS * (1 - (2 * $round + 2) / 14));
    kill STOP => @workers;
    $is_kill ? $cluster->start($node) : $cluster->resume($node);
    $cluster->wait_back;
    kill CONT => @workers;
}
end_healthy(@workers);

my @jobs = sort 0 .. $JOBS - 1;
is_deeply([ split /\n/, with_db('for each in db.scan("results/"): print(each.key, each.value.decode())') ],
    [ map {"results/$_ JOB $_"} @jobs ], 'each of ' . @jobs . ' jobs has its result');
my @written = cairn(qw(log results/ --output jsonl --limit), 2 * @jobs) =~ m{"results/(\d+)"}g;
is_deeply([ sort @written ], \@jobs, 'which was written exactly once');

done_testing;
