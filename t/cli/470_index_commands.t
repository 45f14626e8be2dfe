#!/usr/bin/perl
# Shows `cairn index`: its arguments, its search for duplicates, who may do what, and that every node
# gets and keeps the definitions. Of the four nodes, one has no replica of the control group.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(bin run_command wait_until);

my $cluster = Cairn::Cluster->new(nodes => 4, args => [qw(--partitions 16)]);
my $folder = $cluster->folder;
my @as;

sub outcome { my ($exit, $out, $err) = $cluster->cairn(@as, @_); return "$exit $out$err" }
sub listed { return decode_json(($cluster->cairn(@as, qw(index list -o json), @_))[1]) }
sub names { return join ' ', map { $_->{name} } @{ listed(@_) } }
sub put { my %records = @_; $cluster->cairn(@as, 'put', $_, $records{$_}) for keys %records }

subtest 'create, list and remove' => sub {
    like(outcome(qw(index list)), qr/^0 no indexes/, 'a new cluster has none');
    put('t/1' => '{"status":"open","n":1}', 't/2' => '{"status":"done","n":2}');
    is(outcome(qw(index create t/ status)), "0 created the index status_idx\n", 'an index');
    like(outcome(qw(index create t/ status:text n:integer --name pair -o json)), qr/^0 .*"created": ?true/, 'one with types');
    is_deeply([ map { [ @$_{qw(prefix name state)}, @{ $_->{fields} } ] } @{ listed() } ],
        [ [qw(t/ status_idx ready status)], [qw(t/ pair ready status:text n:integer)] ], 'both are built');
    is(listed()->[0]{replicas_ready}, 48, 'on all replicas');
    like(outcome(qw(index list t/1)), qr/^t\/ +pair +no +ready .* status:text, n:integer$/m, 'the table');
    is(names('u/'), '', 'PREFIX selects');
    like(outcome(qw(index create t/ n --name pair)), qr/^4 .*already has an index named pair/, 'a name is taken');
    like(outcome(qw(index create t/ status --if-not-exists)), qr/^0 .*exists already/, '--if-not-exists');
    like(outcome(qw(index create t/ n --name pair --if-not-exists)), qr/^0 .*other fields/s, 'warns of a difference');
    like(outcome(qw(index create other/ n --name pair --no-wait)), qr/^0 created/, 'another prefix may use the name');
    like(outcome(qw(index remove t/ pair)), qr/^0 removed/, 'remove');
    like(outcome(qw(index remove t/ pair)), qr/^3 .*no index named pair/, 'only once');
    is(outcome(qw(index remove t/ pair --if-exists)), '0 ', '--if-exists');
    is(names(), 'status_idx pair', 'the others stay');
};

subtest 'bad arguments' => sub {
    like(outcome(qw(index create t/), @$_[ 1 .. $#$_ ]), qr/^2 .*$_->[0]/s, $_->[0]) for
        [ 'at most 4 fields', qw(a b c d e) ], [ 'all fields or to none', qw(a:text b) ], [ 'name of a member', ':text' ],
        [ 'needs --unique', qw(a --nulls-not-distinct) ], [ 'at most 63 bytes', 'a', '--name', 'x' x 64 ],
        [ 'control characters', 'a', '--name', "a\nb" ], [ 'path has more', 'a' x 256 ], [ '8 names', join '.', 1 .. 9 ];
    like(outcome(qw(index check t/ status_idx)), qr/^2 .*not unique/, 'check needs a unique index');
};

subtest 'duplicates' => sub {
    put('u/1' => '{"e":"a","n":1.0}', 'u/2' => '{"n":1.00,"e":"\u0061"}', 'u/3' => '{"e":"b"}', 'u/4' => '{}', 'u/5' => '{"e":null}');
    like(outcome(qw(index create u/ e --unique)), qr{^4 e_idx\tu/1\tu/2\n.*1 value is duplicated}, 'refuse a unique index');
    like(outcome(qw(index create u/ n:numeric --unique --nulls-not-distinct)), qr{^4 n_idx\tu/3\tu/4\tu/5\nn_idx\tu/1\tu/2\n}, 'numbers and nulls');
    is(names('u/'), '', 'which is removed again');
    put('u/2' => '{"e":"c"}');
    like(outcome(qw(index create u/ e --unique)), qr/^0 created/, 'until they are gone');
    is(outcome(qw(index check)), "0 no duplicates in 1 unique index\n", 'check');
    put('u/6' => '{"e":"b"}', 'u/7' => 'no JSON');
    like(outcome(qw(index check u/ e_idx)), qr{^4 e_idx\tu/3\tu/6\n.*1 record could not be compared, such as u/7}, 'a put can make one');
    is_deeply(decode_json(($cluster->cairn(qw(index check -o json)))[1]),
        [ { index => 'e_idx', prefix => 'u/', records => [ { key => 'u/3' }, { key => 'u/6' } ] } ], 'as JSON');
};

subtest 'every node keeps the list' => sub {
    my $count_at = sub { ($cluster->log_text($_[0]) =~ /event=indexes count=(\d+)/g)[-1] // 0 };
    $cluster->stop(4);
    like(outcome(qw(index create t/ n)), qr/^0 created/, 'an index is created while a node is down');
    $cluster->start(4);
    wait_until('all nodes to have it', sub { !grep { $count_at->($_) != 4 } $cluster->nodes });
    $cluster->wait_ready;
    $cluster->kill9($_) for $cluster->nodes;
    for my $node ($cluster->nodes) {
        my $before = () = $cluster->log_text($node) =~ /event=indexes count=4/g;
        $cluster->start($node);
        ok(wait_until('the list', sub { $before < (() = $cluster->log_text($node) =~ /event=indexes count=4/g) }), "node $node has it when it starts alone");
        $cluster->kill9($node);
    }
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
};

subtest 'users' => sub {
    $cluster->cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    my $become = sub { @as = ('--token-file', "$folder/$_[0]") };
    $become->('root');
    outcome(qw(user add), $_, '--save', "$folder/$_", qw(--read a/ --write a/ --read t/)) for qw(ann bob);
    $become->('ann');
    like(outcome(qw(index create t/ x)), qr/^1 .*rights to read and write/, 'reading is not enough');
    like(outcome(qw(index create a x)), qr/^1 .*rights to read and write/, 'nor is a part of the prefix');
    like(outcome(qw(index create a/ x)), qr/^0 created/, 'both rights are');
    is(join(' ', map { "$_->{name}:" . ($_->{owner} // '') } @{ listed() }), 'status_idx: n_idx: x_idx:ann', "others' prefixes are hidden");
    like(outcome(qw(index remove t/ n_idx)), qr/^1 .*rights to read and write/, 'a reader removes no index');
    $become->('bob');
    like(outcome(qw(index remove a/ x_idx)), qr/^1 .*only user ann or an administrator/, 'nor does another writer');

    # Concurrent changes, through all nodes, must not undo each other.
    my @runs = map {
        my $command = join ' ', bin('cairn'), '--endpoints', $cluster->address($_), @as, '--timeout 60s index create a/ --no-wait';
        open my $run, '-|', "for n in \$(seq 16); do $command f$_-\$n 2>&1 || echo failed; done" or die $!;
        $run
    } $cluster->nodes;
    is(scalar(grep {/^created/} map {<$_>} @runs), 64, 'four clients create 64 indexes at once');
    is(scalar(@{ listed('a/') }), 65, 'all are listed');
    $become->('root');
    like(outcome(qw(index remove a/ x_idx)), qr/^0 removed/, "an administrator removes anybody's");
};

done_testing;
