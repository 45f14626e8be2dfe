#!/usr/bin/perl
# Shows what 301_undo_renamed_directory.t shows, for directories that exist only because of the keys
# below them: a key does not return under the old name of one that others have renamed.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp;
use Cairn::Cluster;
use Cairn::FileShim qw(start_held_sending);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep p/ --for 1h));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my ($count, $top, %undo);

my $swap = q{swap() { python3 -S -c 'import ctypes, sys
sys.exit(ctypes.CDLL(None).renameat2(-100, b"d", -100, b"x", 2))'; }};

sub shell { return must_run([ qw(sh -ec), "$swap; cd \"\$0\"; $_[0]", $mount->path($top) ]) }

# Creates the keys. Then Ann deletes those that begin with d/s/f.
sub begin_story {
    $top = 'p/' . ++$count . '/';
    my $rows = File::Temp->new(SUFFIX => '.jsonl');
    print $rows qq({"key":"$top$_","value":"old value"}\n) for 'x/y', @_;
    close $rows or die "close: $!";
    cairn('import', "$rows");
    my $point = last_transaction($top);
    as('ann', qw(del --prefix), "${top}d/s/f");
    %undo = (author => [ $top, qw(--by login:ann --to), $point ], transaction => [ last_transaction($top) ]);
}

sub expect {
    my ($is_renamed, $name) = @_;
    like(join(' ', attempt('undo', @{ $undo{$_} }, $_ eq 'transaction' ? '--dry-run' : ())),
        $is_renamed ? qr/^4 .*its directory was renamed by/s : qr/^0 /, "$name: by $_") for qw(transaction author);
    is(contents("${top}d/s/f") eq '', !!$is_renamed, 'the key returns only without a conflict');
}

for my $story (
    # The other keys, what a mount does afterwards, and whether that is a conflict
    [ 'd/g',         'mv d e',                            1 ],
    [ 'd/g d/s/h',   'mv d/s d/t',                        1 ],
    [ 'd/g',         'mv d ../../unkept',                 1 ],
    [ 'd/g',         'mv d e; mkdir d; echo 1 >d/g',      1 ],
    [ 'd/g',         'mv d e; mv x d',                    1 ],
    [ 'd/g',         'swap',                              1 ],
    [ 'd/g',         'chmod 750 d; swap',                 1 ],
    [ 'd/g',         'mv d e; mv e d',                    0 ],
    [ 'd/g d/h',     'mv d/g d/h x',                      0 ],
    [ 'd/g d/t/h',   'mv d/t x; rm d/g',                  0 ],
    [ 'd/g d/s/h',   'rm -r d',                           0 ],
) {
    my ($keys, $later, $is_renamed) = @$story;
    begin_story('d/s/f', split ' ', $keys);
    shell($later);
    expect($is_renamed, $later);
}

begin_story('d/s/f', map {"d/$_"} 1 .. 1030);
shell('mv d e');
expect(1, 'a rename that is too large for forwarding notes');

begin_story('d/s/h', map {"d/s/f$_/k"} 1 .. 80);
shell('mv d/s d/t');
expect(1, 'keys in many directories');

begin_story(qw(d/s/f d/g d/h));
as('bob', qw(del --prefix), "${top}d/");
expect(0, 'others have deleted the rest');

begin_story(qw(d/s/f d/g));
shell('mv d e');
cairn('undo', last_transaction("${top}d/g"));
expect(0, 'the rename was undone');

for my $before ('true', 'chmod 750 d') {
    begin_story(qw(d/s/f d/g));
    shell($before);
    my $command = start_held_sending($cluster, 'old value', 'undo', @{ $undo{author} });
    shell('mv d e; mkdir d');
    like($command->stop('CONT') . ' ' . $command->output, qr/^4 .*its directory was renamed by/s,
        "a rename during the undo, after $before");
}

is($mount->unmount, 0, 'unmounted');
done_testing;
