#!/usr/bin/perl
# Shows that each form of undo can be taken back, although it overflows the limit of its rule.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Typed;

my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
my ($root, $folder) = ($mount->root, $cluster->folder);
my $TRIMMED = 'to undo this and all later changes there after history is trimmed:';
typed($folder, 'seq 400000 >big');

sub prefix_of {
    my ($name) = $_[0] =~ /snapshot remove .* (\S+)/ or return 'no snapshot';
    return join ' ', map { $_->{prefix} } grep { $_->{name} eq $name } @{ json(qw(snapshot list)) };
}

sub upload {
    typed($folder, "cairn put $_[0] <big");
    return last_transaction($_[0]);
}

for my $case (
    [ to   => 'to/',       sub {"./to --to $_[0]~"} ],
    [ last => 'last/up/b', sub {'--last ./last'} ],
    [ id   => 'id/up/a',   sub { $_[0] } ],
    [ ids  => 'ids/up/',   sub {"@_"} ],
) {
    my ($top, $prefix, $arguments) = @$case;
    cairn(qw(history keep), "$top/", qw(--for 1d --bytes 1MiB));
    my $said = typed($root, 'cairn undo ' . $arguments->(map { upload("$top/up/$_") } qw(a b)));
    like($said, qr/^to undo this: cairn undo --cluster \w{8} \w+-\d+.*^$TRIMMED /ms, "$top: the ids come first");
    is(prefix_of($said), $prefix, 'the snapshot has the common prefix');
    my ($id) = $said =~ /^to undo this: .* (\S+)/m;
    wait_until('the undo is trimmed', sub { (attempt(qw(undo -n), $id))[0] ne '0' }, 120);
    pasted($root, $said, $TRIMMED);
    is(try_typed($root, "cmp $folder/big $top/up/a; cmp $folder/big $top/up/b"), '0 ', 'and brings the files back');
}

cairn(qw(history keep), @$_, qw(--for 1d)) for ['full/'], [qw(roomy/ --bytes 1GiB)], [qw(few/ --versions 3)], [qw(some/ --exclude *.o)];
for my $top (qw(full roomy few some)) {
    my $said = typed($root, "mkdir -p $top/d; touch $top/d/a; rm -r $top/d; cairn undo --last ./$top/d");
    is(prefix_of($said), $top eq 'full' ? 'no snapshot' : "$top/d/", "rm -r under the rule $top/");
}
typed($root, 'mkdir out; echo 1 >full/f; mv full/f out/');
is(prefix_of(cairn(qw(undo --last full/f))), 'no snapshot', 'nor does a rename out of an unlimited rule need one');

my $moved = typed($root, 'echo 1 >roomy/f; mv roomy/f out/; cairn undo --last ./roomy/f');
like(try_typed($root, $moved =~ /^to undo this: (.*)/m), qr/\A0 /, 'the ids work although the snapshot has a key without a rule');
is(typed($root, 'find roomy out -name f'), "out/f\n", 'they move the file out again');
my ($wider) = cairn(qw(undo --last roomy/f)) =~ /snapshot remove .* (\S+)/;
is(cairn(qw(get out/f --at), $wider), "1\n", 'such a snapshot does have that key');

# The mount stores the time of roomy/ late, and bob may not undo that.
is($mount->unmount, 0, 'the mount ends');
my $count = @{ json(qw(snapshot list)) };
my $id    = upload('roomy/k');
cairn(qw(put roomy/k later));
is((attempt('undo', $id))[0], 4, 'a conflict');
is(scalar @{ json(qw(snapshot list)) }, $count, 'leaves no snapshot');

# A snapshot needs the right to write the whole prefix.
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
cairn(qw(user add bob --raw-prefix --read roomy/ --write roomy/k --save), "$folder/bob", '--token-file', "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/bob";
like(typed('/', "cairn undo roomy/ --to $id"), qr/warning: .*only until history is trimmed.*^to undo this: cairn undo --cluster \w{8} \w+-\d+\n\z/ms,
    'a script that is refused the snapshot gets a warning, and the ids');
done_testing;
