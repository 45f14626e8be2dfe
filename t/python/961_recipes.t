#!/usr/bin/perl
# Runs the Python recipes of docs/guides/programs.md, while nodes and programs are killed and paused.
# 992_queue_faults.t does that to the queue's workers.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Examples;
use Cairn::Python qw($PYTHON);
use Cairn::Workers qw(start end log_of);

my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '50s', args => [qw(--partitions 4)]);
my $page    = Cairn::Examples->new('docs/guides/programs.md');
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

my $recipe;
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
    my $pid   = start($recipe);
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
    my @pids   = (start($recipe), start($recipe));
    my $leader = sub { ($cluster->cairn(qw(get report)))[1] =~ /(\d+)/ ? $1 : 0 };
    my $first  = wait_until('a leader', sub { my $pid = $leader->(); (grep { $_ == $pid } @pids)[0] }, 60);
    my ($second) = grep { $_ != $first } @pids;
    kill STOP => $first;
    ok(wait_until('the next leader', sub { $leader->() == $second }, 60), 'a paused leader is replaced');
    kill STOP => $second;
    kill CONT => $first;
    ok(wait_until('the error', sub { log_of($first) =~ /^cairn\.(LockLost|Fenced)Error/m }), 'it learns that');
    is($leader->(), $second, 'and has written nothing more');
    end(@pids);

    my $last = start($recipe =~ s{"locks/leader"}{"locks/leader", ttl=600}r);
    wait_until('the last leader', sub { $leader->() == $last }, 60);
    kill TERM => $last;
    ok(wait_until('the release', sub { ($cluster->cairn(qw(lock --wait 0s locks/leader -- true)))[0] eq '0' }, 30),
        'after SIGTERM, the lock is free before its TTL');
    end($last);
});

$page->run('db.queue', with => \&keep, check => sub {
    my $pid = start($recipe);
    my ($exit, $name) = python('import cairn; print(cairn.connect().queue("queue/").put("hello"), end="")');
    is(wait_until('the result', sub { ($cluster->cairn('get', "results/$name"))[1] }, 60), 'HELLO', 'a job is done');
    end($pid);
});

$page->run('cairn.aio', with => \&python);

$page->done;
done_testing;
