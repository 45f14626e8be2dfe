#!/usr/bin/perl
# Shows watches on the command line and over HTTP. Each key's changes arrive in order, with none
# missing or repeated, while nodes are killed, paused and restarted. Tokens resume a watch unless
# they are too old. Many watchers can run at once, and a paused one does not affect the others.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(wait_until bin free_ports);
use Cairn::Short qw(slurp_or_empty try_cairn);

my @ports = free_ports(3);
my $folder = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(start => 0);
$cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;

# Starts a watch in the background, with its output in a file.
my (@running, %ended);
my $owner = $$;
END { kill 'KILL', grep { !$ended{$_} } @running if $owner && $$ == $owner }
sub watch {
    my (@arguments) = @_;
    my $file = "$folder/" . @running;
    my $pid = fork // die;
    if ($pid == 0) {
        open STDOUT, '>', $file or die;
        open STDERR, '>', "$file.err" or die;
        exec bin('cairn'), '--endpoints', $cluster->endpoints, 'watch', @arguments or die;
    }
    push @running, $pid;
    return { pid => $pid, file => $file };
}

sub lines { return split /\n/, slurp_or_empty($_[0]{file}) }
sub events { return map { decode_json($_) } lines($_[0]) }
sub ready { my ($watch) = @_; wait_until('a watch is ready', sub { slurp_or_empty($watch->{file}) =~ /"ready"/ }) }
sub end {
    my ($watch) = @_;
    kill 'INT', $watch->{pid};
    waitpid $watch->{pid}, 0;
    $ended{ $watch->{pid} } = 1;
    return $? >> 8;
}

# --- What a watch reports

try_cairn('put', 'a/1', 'before');
my $all = watch('a/', '-o', 'jsonl');
my $first = watch('--initial', 'a/', '-o', 'jsonl');
my $key = watch('--key', 'a/2', '-o', 'jsonl');
ready($_) for $all, $first, $key;
my (undef, $version) = try_cairn('put', 'a/1', 'one');
try_cairn('put', 'b/1', 'elsewhere');
try_cairn('put', 'a/2', "two\n");
try_cairn('put', 'a/1', '-', { input => "\xff\0" });
try_cairn('del', 'a/1');
try_cairn('del', 'a/none');
try_cairn('txn', { input => "put\ta/3\tx\nput\ta/4\ty\ndelete\ta/2\n" });
try_cairn('put', 'a/1', 'end');
wait_until('all is told', sub { slurp_or_empty($all->{file}) =~ /"end"/ && slurp_or_empty($first->{file}) =~ /"end"/ && slurp_or_empty($key->{file}) =~ /"delete"/ });

sub of_key { my ($key, @events) = @_; return [ map { [ $_->{kind}, $_->{value} // $_->{value_b64} ] } grep { ($_->{key} // '') eq $key } @events ] }
my @events = events($all);
is_deeply(of_key('a/1', @events), [ [ put => 'one' ], [ put => '/wA=' ], [ delete => undef ], [ put => 'end' ] ], 'the changes of a key, in order');
is_deeply([ map { @{ of_key("a/$_", @events) } } 2, 3, 4 ], [ [ put => "two\n" ], [ delete => undef ], [ put => 'x' ], [ put => 'y' ] ], 'all of a transaction');
is(scalar(grep { ($_->{key} // 'a/') !~ m{^a/} } @events), 0, 'and of no others');
is((grep { ($_->{value} // '') eq 'one' } @events)[0]{version}, $version + 0, 'with the version that the put was answered');
is_deeply(of_key('a/1', events($first))->[0], [ present => 'before' ], 'what is there comes first, if asked for');
is_deeply([ map { $_->{kind} } events($key) ], [qw(ready put delete)], 'one key alone');
is(end($key), 0, 'Ctrl-C ends it with exit 0');

# --- Tokens

my ($token) = map { $_->{since} } grep { ($_->{value} // '') eq 'one' } @events;
my ($exit, $out) = try_cairn('watch', 'a/', '--since', $token, '--limit', '7');
is($exit, 0, 'a token resumes');
is_deeply([ grep { m{^\w+\ta/1} } split /\n/, $out ], [ "put\ta/1\t\\xff\\x00", "delete\ta/1", "put\ta/1\tend" ], 'behind the change that it came with');
is((try_cairn('watch', 'a/', '--since', 'AbC'))[0], 2, 'something else is refused');
is((try_cairn('watch'))[0], 2, 'so is a watch of nothing');
($exit, $out) = try_cairn('watch', '--initial', 'a/', '--limit', '2', '--exec', 'echo "$CAIRN_KIND $CAIRN_KEY: $(cat)"');
is_deeply([ $exit, $out ], [ 0, "present a/1: end\npresent a/3: x\n" ], 'a command gets key, kind and value');

# --- HTTP

my $events = `curl -sN --max-time 3 -H 'Last-Event-ID: $token' 'http://127.0.0.1:$ports[1]/v1/watch?prefix=a/1'`;
is_deeply([ $events =~ /"kind":"(\w+)"/g ], [qw(ready put delete put)], 'server-sent events go on behind the last');
like($events, qr/^id: [\w-]+\ndata: \{/m, 'each has its token');
is(`curl -s -o /dev/null -w '%{http_code}' 'http://127.0.0.1:$ports[1]/v1/watch?since=x'`, '400', 'a wrong one is refused');

# --- Nodes are killed in turn and one is paused; a watcher is paused too

my $stopped = watch('load/', '-o', 'jsonl');
ready($stopped);
kill 'STOP', $stopped->{pid};
my @many = map { watch('load/', '-o', 'jsonl') } 1 .. 20;
ready($_) for @many;
# 400 writes to 5 keys, one at a time. With pauses of 25 ms, they outlast the faults.
open my $writer, '-|', bin('../t/writer'), $cluster->endpoints, 'load/', 400, 1, 10_000, 5, 25 or die "writer: $!";
for my $node (1 .. 3) {
    sleep 0.5;
    $cluster->kill9($node);
    sleep 1;
    $cluster->start($node, '--http', "127.0.0.1:$ports[$node - 1]");
    $cluster->wait_ready;
}
$cluster->pause(2);
sleep 2;
$cluster->resume(2);
diag $_ for grep { !/^(ok|gap) / } <$writer>;
close $writer;
try_cairn('put', "load/$_", 'end') for 0 .. 4;
kill 'CONT', $stopped->{pid};
my $wrong = 0;
for my $watch (@many, $stopped) {
    wait_until('all is told', sub { (() = slurp_or_empty($watch->{file}) =~ /"end"/g) == 5 });
    my @told = events($watch);
    for my $k (0 .. 4) {
        my @values = grep { $_ ne 'end' } map { $_->[1] } @{ of_key("load/$k", @told) };
        my @expected = grep { $_ % 5 == $k } 1 .. 400;
        $wrong++ if "@values" ne "@expected" && diag "$watch->{file} load/$k: @values";
    }
}
is($wrong, 0, 'through the death of every node, 21 watchers are told all, in order, once; also the one that stood still');
end($_) for @many, $stopped, $all, $first;

# --- All nodes restart at once, and the history of changes is lost

my $survivor = watch('c/', '-o', 'jsonl');
ready($survivor);
try_cairn('put', 'c/1', 1);
$cluster->kill9($_) for $cluster->nodes;
wait_until('it says that the cluster is gone', sub { slurp_or_empty("$survivor->{file}.err") =~ /cluster is unreachable/ });
$cluster->start($_, '--watch-bytes', '64KiB') for $cluster->nodes;
$cluster->wait_ready;
try_cairn('put', 'c/1', 2);
wait_until('it goes on', sub { (() = slurp_or_empty($survivor->{file}) =~ /"put"/g) == 2 });
is_deeply([ map { $_->[1] } @{ of_key('c/1', events($survivor)) } ], [ 1, 2 ], 'a watch outlives all nodes');
($token) = map { $_->{since} } (events($survivor))[-1];
is(end($survivor), 0, 'and ends in order');
try_cairn('mput', { input => join '', map { "d/$_\t" . 'x' x 100 . "\n" } 1 .. 3000 });
my $err;
($exit, undef, $err) = try_cairn('watch', 'c/', '--since', $token);
is($exit, 7, 'nobody remembers so much: an exit code of its own') or diag $err;
like($err, qr/ERR_TOO_OLD/, 'and its name');
done_testing;
