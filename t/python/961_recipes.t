#!/usr/bin/perl
# Runs the Python recipes of docs/guides/programs.md, while nodes and programs are killed and paused.
# The cluster's history shows how often each job was finished. JOBS sets their number.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use POSIX qw(WNOHANG);
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Examples;
use Cairn::Pages qw(read_page);
use Cairn::Python qw($PYTHON);
use Cairn::Seed;

my $JOBS    = $ENV{JOBS} // 2000;
my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '50s', args => [qw(--partitions 4)]);
my $page    = Cairn::Examples->new('docs/guides/programs.md');
my $logs    = tempdir(CLEANUP => 1);
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

my (%running, $recipe);
END { kill KILL => keys %running }

sub start {
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open(STDOUT, '>', "$logs/$$") && open(STDERR, '>&', \*STDOUT) && exec $PYTHON, '-c', $recipe;
        POSIX::_exit(127);
    }
    return $running{$pid} = $pid;
}

sub end { kill KILL => $_ and waitpid $_, 0 for delete @running{@_} }
sub log_of { return -e "$logs/$_[0]" ? read_page("$logs/$_[0]") : '' }
sub keep { ($recipe) = @_; return (0, '') }

sub cairn {
    my ($exit, $out, $err) = $cluster->cairn(@_);
    return $exit eq '0' ? $out : die "cairn @_: $err";
}

sub python {
    my ($exit, $out, $err) = run_command([ $PYTHON, '-c', @_ ]);
    return ($exit, "$out$err");
}

$page->run('visits', with => \&python);

$page->run('the color is', with => \&keep, check => sub {
    my $pid   = start();
    my $shows = sub { my ($color) = @_; wait_until($color, sub { log_of($pid) =~ /is $color\n\z/ }, 60) };
    ok($shows->('blue'), 'the program starts with the current configuration');
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    cairn(qw(put config/color red));
    ok($shows->('red'), 'it follows a change after a restart of all nodes');
    cairn(qw(del config/color));
    ok($shows->('grey'), 'and a deletion');
    end($pid);
});

$page->run('locks/leader', with => \&keep, check => sub {
    my @pids   = (start(), start());
    my $leader = sub { ($cluster->cairn(qw(get report)))[1] =~ /(\d+)/ ? $1 : 0 };
    my $first  = $running{ wait_until('a leader', $leader, 60) };
    my ($second) = grep { $_ != $first } @pids;
    kill STOP => $first;
    ok(wait_until('the next leader', sub { $leader->() == $second }, 60), 'a paused leader is replaced');
    kill STOP => $second;
    kill CONT => $first;
    ok(wait_until('the error', sub { log_of($first) =~ /^cairn\.(LockLost|Fenced)Error/m }), 'it learns that');
    is($leader->(), $second, 'and has written nothing more');
    end(@pids);
});

sub count { return cairn('ls', $_[0]) =~ tr/\n// }

# Each round adds a sixth of the jobs, and strikes while they are being done. A paused worker stays
# paused until the others have finished its job too.
sub round {
    my ($round, $workers) = @_;
    my ($from, $to) = map { int($JOBS * $_ / 6) } $round, $round + 1;
    my ($exit, $output) = python(<<END);
import cairn
db = cairn.connect(timeout=None)
results = db.watch("results/")
db.transact(lambda t: [t.put(f"queue/jobs/{n}", f"job {n}") for n in range($from, $to)])
list(zip(range(10), results))
END
    $exit eq '0' or die $output;
    my ($node, $is_kill) = (1 + $round % 3, $round % 2 == 0);
    my @victims = map { splice @$workers, rand @$workers, 1 } 1 .. 3;
    if ($is_kill) {
        is(join('', map { log_of($_) } @victims), '', 'three workers and a node are killed');
        end(@victims);
        $cluster->kill9($node);
        @victims = map { start() } @victims;
        wait_until('the unclaimed jobs', sub { count('queue/jobs/') <= 3 }, 180);
        $cluster->start($node);
    } else {
        kill STOP => @victims;
        $cluster->pause($node);
        ok(wait_until('all jobs', sub { count('queue/jobs/') == 0 }, 180), 'three workers and a node are paused');
        $cluster->resume($node);
        kill CONT => @victims;
    }
    push @$workers, @victims;
    $cluster->wait_back;
}

# Every worker meets the first job first, so one that raises must not stay in the queue.
sub survives_bad_job {
    cairn('put', "queue/jobs/$_->[0]", $_->[1]) for [ a => 'no number' ], [ b => '07' ];
    my $program = $recipe =~ s/job\.upper\(\)/str(int(job))/r =~ s/results\//numbers\//r;
    $program =~ s/^( +)(?=for key in queue)/$1if not queue: break\n$1/m or die 'the recipe has changed';
    my ($exit, $output) = python($program);
    is($exit, 0, 'a worker survives a job that raises') or die $output;
    like($output, qr/^ValueError/m, 'logs the error');
    is(cairn(qw(mget failed/a numbers/b)), "failed/a\tno number\nnumbers/b\t7\n", 'keeps that job, and does the next');
}

$page->run('queue/jobs/', with => \&keep, check => sub {
    survives_bad_job();
    cairn(qw(history keep results/ --for 1h));
    my @workers = map { start() } 1 .. 8;
    round($_, \@workers) for 0 .. 5;
    wait_until('the last claims', sub { count('queue/') == 0 }, 60);
    is(join('', map { log_of($_) } @workers), '', 'no worker has met an error');
    my @ended = delete @running{ grep { waitpid($_, WNOHANG) } @workers };
    is("@ended", '', 'or has ended');
    end(keys %running);

    my @jobs = sort 0 .. $JOBS - 1;
    is_deeply([ split /\n/, cairn('mget', map {"results/$_"} @jobs) ], [ map {"results/$_\tJOB $_"} @jobs ],
        "each of $JOBS jobs has its result");
    my @written = cairn(qw(log results/ --output jsonl --limit), 2 * $JOBS) =~ m{"results/(\d+)"}g;
    is_deeply([ sort @written ], \@jobs, 'which was written exactly once');
});

$page->done;
done_testing;
