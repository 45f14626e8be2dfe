#!/usr/bin/perl
# Shows that a transaction is not undone when its rule has trimmed it, although another rule still
# keeps what it did to linked inodes and attribute lists. The trim does not affect the
# transactions of other rules.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
my $tokens  = tempdir(CLEANUP => 1);
cairn(qw(user add root --admin --keep-open --save), "$tokens/root");
$ENV{CAIRN_TOKEN_FILE} = "$tokens/root";
cairn(qw(user add ann --read small/ --write small/ --read other/ --write other/ --save), "$tokens/ann");
cairn(qw(history keep small/ --for 1h --bytes 256KiB));
cairn(qw(history keep other/ --for 1h));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,credentials=$tokens/root");

sub shell { return must_run([ qw(sh -ec), "cd \$0; $_[0]", $mount->root ]) }

shell('mkdir small other; cd other; echo 1 > a; ln a b; echo 2 >> a');
my $append = last_transaction('other/a');

# These transactions change only internal records. Each user gets its own.
shell('cd other; touch many; for i in $(seq 40); do ln many many$i; done');    # the search passes these
my @whole;
for my $user (qw(root ann)) {
    for my $story (
        [ inodes => 'echo 1 | tee a b; ln a a2; ln b b2',         'echo 2 | tee -a a b',       'cat a b' ],
        [ list   => 'touch a; setfattr -n user.a -v 1 a',         'setfattr -n user.a -v 2 a', 'getfattr -d a' ],
        [ both   => 'touch a; ln a b; setfattr -n user.a -v 1 a', 'setfattr -n user.a -v 2 a', 'getfattr -d b' ],
    ) {
        my ($name, $first, $then, $read) = @$story;
        my $directory = "other/$user-$name/";
        shell("mkdir $directory; cd $directory; $first; touch point");
        my $point    = last_transaction($directory);
        my $expected = shell("cd $directory; $then >/dev/null; $read");
        my $id       = json('undo', $directory, '--to', $point)->{transactions}[0];
        push @whole, [ $user, $name, $id, "cd $directory; $read", $expected ];
    }
}

my %undos;
for my $story (
    [ attributes => 'for f in a b; do touch $f; setfattr -n user.a -v 1 $f; done', 'rm a b' ],
    [ link       => 'echo 1 > a; ln a b',                                          'rm a b' ],
    [ contents   => 'echo 1 | tee a b c; ln a a2; ln b b2',                        'echo 2 | tee -a a b c' ],
    [ one_inode  => 'echo 1 | tee a c; ln a a2',                                   'echo 2 | tee -a a c' ],
    [ one_list   => 'touch a c; setfattr -n user.a -v 1 a',                        'setfattr -n user.a -v 2 a; echo 2 > c' ],
) {
    my ($name, $first, $then) = @$story;
    shell("mkdir small/$name; cd small/$name; $first; touch point");
    my $point = last_transaction("small/$name/");
    shell("cd small/$name; $then");
    $undos{$name} = json('undo', "small/$name/", '--to', $point)->{transactions}[0];
}
shell('mv small/one_inode/a2 other/moved');
shell('head -c 300k /dev/zero > small/filler; rm small/filler');
cairn(qw(snapshot remove), $_->{name}) for @{ json(qw(snapshot list)) };
wait_until('the trim', sub { cairn(qw(log small/ --all)) !~ /filler/ });

my $before = contents('small/');
for my $name (sort keys %undos) {
    like(join(' ', attempt('undo', $undos{$name})), qr/\A7 .*ERR_NO_HISTORY/s, "$name: the undo is refused");
    like(join(' ', attempt('--token-file', "$tokens/ann", 'undo', $undos{$name})), qr/\A7 .*ERR_NO_HISTORY/s, 'also for a user');
}
is(contents('small/'), $before, 'and changes nothing');
cairn('undo', $append);
is(shell('cat other/b'), "1\n", 'a change of only a linked file is still undone');
for my $case (@whole) {
    my ($user, $name, $id, $read, $expected) = @$case;
    like(join(' ', attempt('--token-file', "$tokens/$user", 'undo', $id)), qr/\A0 /, "$name: $user undoes a whole transaction");
    is(shell($read), $expected, 'completely');
}

# A newer rule does not reach back either.
shell('touch other/tagged');
my $rules = 0;
for my $change ('-n user.a -v 1', '-n user.a -v 2', '-x user.a') {
    my $expected = shell('getfattr -d other/tagged');
    shell("setfattr $change other/tagged");
    cairn(qw(history keep --for 1h), 'new' . ++$rules . '/');
    cairn(qw(undo --last other/tagged));
    is(shell('getfattr -d other/tagged'), $expected, "setfattr $change is undone beside a newer rule");
    shell("setfattr $change other/tagged");
}
is($mount->unmount, 0, 'unmounted');
done_testing;
