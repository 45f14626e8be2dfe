#!/usr/bin/perl
# Shows --last, the undo of several transactions, names that would be both a file and a directory,
# the owners and times of plain keys, and an undo that writes only keys without history.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use List::Util qw(uniq);
use Time::HiRes ();
use Cairn::Mount qw(write_bytes xattr);
use Cairn::Past;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep), $_, qw(--for 1h)) for qw(k/ other/);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');

# Runs a command as an author, and returns its transaction.
sub change { as(@_); return last_transaction('k/', '--by', "login:$_[0]"); }
sub conflicts { return join ' ', map { "$_->{key}:$_->{cause}" } @{ json('undo', @_, '--skip-conflicts')->{conflicts} }; }

subtest 'several transactions' => sub {
    my @ids = map { change('ann', @$_) } [qw(put k/w/a 1)], [qw(put k/w/a 2)], [qw(put k/w/a 2)], [qw(del k/w/a)], [qw(put k/w/a 3)];
    is(join('|', map { cairn('undo', $_); contents('k/w/') } reverse @ids), '|k/w/a=2|k/w/a=2|k/w/a=1|', 'are undone one after another');

    @ids = map { change('ann', qw(put k/w/b), $_) } 1 .. 4;
    my ($back) = cairn('undo', @ids[ 2, 1, 3 ]) =~ /^to undo this: cairn undo (.*)/m;
    is(contents('k/w/'), 'k/w/b=1', 'or by one command, in any order');
    is(scalar @{ json('undo', split ' ', $back)->{undone} }, 3, 'which prints one command');
    is(contents('k/w/'), 'k/w/b=4', 'that takes all of them back');
    my ($exit, $out, $err) = attempt('undo', @ids[ 3, 1 ]);
    like("$exit $out$err", qr/\A4 .*^conflict +k\/w\/b.*^to undo this.*only the transactions after $ids[1] are/ms, 'a gap is a conflict');
    is((attempt('undo', '-n', @ids))[0], 2, 'a dry run takes only one');

    my ($one, $two) = map { $mount->path("k/w/$_") } qw(one two);
    write_bytes($one, 'text');
    my $written = last_transaction('k/w/one');
    syscall(188, $one, my $name = 'user.a', my $value = '1', 1, 0) == 0 or die "setxattr: $!";
    rename $one, $two and unlink $two or die "$two: $!";
    cairn('undo', uniq map { $_->{transaction} } @{ json(qw(log k/w/ --all --since), $written) });
    is(contents('k/w/one') . '@' . (xattr($one, 'user.a') // ''), 'k/w/one=text@', 'also for a file with extended attributes');

    my $point = change('ann', qw(put k/r/a 0));
    change($_, qw(put k/r/a), $_) for qw(run1 run2);
    is(conflicts(qw(k/r/ --by login:run1 --to), $point), 'k/r/a:changed', 'the earlier of two authors has a conflict');
    cairn(qw(undo k/r/ --to), $point, '--by', "login:$_") for qw(run2 run1);
    is(contents('k/r/'), 'k/r/a=0', 'until the later one is undone');
};

subtest '--last' => sub {
    change(@$_) for [qw(ann put k/l/a 1)], [qw(ann put k/l/a 2)], [qw(bob put k/l/b 1)], [qw(bob put other/c 1)], [qw(bob put unkept 1)];
    is(keys_of(json(qw(undo -n --last), @$_[ 1 .. $#$_ ])->{changes}), $_->[0], "--last @$_[ 1 .. $#$_ ]")
        for ['other/c'], [qw(k/l/b k/)], [qw(k/l/a k/l/a)], [qw(k/l/a --by login:ann)];
    like(cairn(qw(undo --last k/l/a)), qr/^undoing \w+-\d+ by \(login:ann\) at 2\S+Z/m, 'it says what it undoes');
    is(contents('k/l/a'), 'k/l/a=1', 'and undoes that');
    cairn(qw(undo --last k/l/a));
    is(contents('k/l/a'), 'k/l/a=2', 'a second time, it takes the first back');
    is((attempt(qw(undo --last), @$_[ 1 .. $#$_ ]))[0], $_->[0], "--last @$_[ 1 .. $#$_ ] fails")
        for [qw(3 k/none)], [qw(3 --by login:eve)], [qw(7 unkept)], [qw(2 k/ --to 1s)], [qw(2 k/ other/)];

    mkdir $mount->path('k/m') or die "mkdir: $!";
    write_bytes($mount->path('k/m/f'), 'text');
    unlink $mount->path('k/m/f') or die "unlink: $!";
    utime $_, $_, $mount->path('k/m') or die "utime: $!" for 1 .. 20;
    cairn(qw(undo --last k/m/));
    is(contents('k/m/f'), 'k/m/f=text', "it passes over a directory's times");
    syscall(188, my $path = $mount->path('k/m/f'), my $name = 'user.a', my $value = '1', 1, 0) == 0 or die "setxattr: $!";
    cairn(qw(undo --last k/m/f));
    is(xattr($mount->path('k/m/f'), 'user.a'), undef, "and over a file's ctime");
    cairn('put', 'k/m/copy', $_) for '', 'text';
    cairn(qw(undo --last k/m/));
    is(contents('k/m/copy'), '', 'a file that was created and then filled is gone');
    cairn(qw(undo --last k/m/));
    is(contents('k/m/copy'), 'k/m/copy=text', 'and returns full');
};

subtest 'the resolved time' => sub {
    local $ENV{TZ} = 'EST5';
    my $to = json(qw(undo -n k/l/ --to), last_transaction('k/l/'))->{to};
    my ($date, $hour, $rest) = $to =~ /^(\S+)T(\d\d)(:\d\d:\d\d)\.\d+Z$/ or return fail("the member to is $to");
    my $local = sprintf '%02d', ($hour - 5) % 24;
    like(cairn(qw(undo -n k/l/ --to), $to), qr/^would undo the changes after ${date}T$hour${rest}Z \(\S+ $local$rest EST\)$/m,
        'is shown in UTC and in local time');
};

subtest 'a file and a directory of one name' => sub {
    my $count = 0;
    for my $story (
        [ 'a directory is in the way', 'n', 'n', 'n/b/c', 'n' ],
        [ 'an empty directory is in the way', 'n', 'n', 'n/', 'n' ],
        [ 'a file is in the way', 'n/a n/b/c x', 'n/a n/b/c x', 'n', 'n/a n/b/c' ],
        [ 'both existed before', 'n n/a', 'n', 'n/b', '' ],
        [ 'the file existed before', 'n n/a', 'n/a', 'n', '' ],
        [ 'both exist already', 'n/a n/b', 'n/a', 'n', '' ],
        [ 'among many keys', (join(' ', 'n', 1 .. 40)) x 2, 'n/b', 'n' ],
    ) {
        for my $mode (qw(author transaction)) {
            my ($name, $before, $deleted, $added, $expected) = @$story;
            my $top = 'k/o' . ++$count . '/';
            my $point = change('eve', 'txn', { input => join '', map { "put $top$_ 1\n" } split ' ', $before });
            my $id = change('ann', 'txn', { input => join '', map { "delete $top$_\n" } split ' ', $deleted });
            change('bob', 'put', "$top$added", 2);
            my @undo = $mode eq 'author' ? ($top, qw(--by login:ann --to), $point) : $id;
            is(conflicts(@undo), join(' ', map { "$top$_:obstructed" } split ' ', $expected), "$name, by $mode");
        }
    }

    my $point = change(qw(eve put k/s/n 1));
    change('ann', @$_) for [qw(del k/s/n)], [qw(put k/s/n/a 1)];
    my @undo = (qw(k/s/ --by login:ann --to), $point);
    is(conflicts(@undo, '-n'), '', 'a directory that the undo removes is not in the way');
    change(qw(bob put k/s/n/a 2));
    is(conflicts(@undo), 'k/s/n:obstructed k/s/n/a:changed', 'unless a conflict keeps it');
    like((attempt('undo', @undo))[1], qr{^conflict +k/s/n +a newer file or directory .* is in the way$}m, 'the text says why');
};

subtest 'plain keys' => sub {
    my $stat = sub { join ' ', map { (Time::HiRes::stat($mount->path("k/p/$_")))[ 2, 4, 5, 9 ] } qw(owner mode time value) };
    cairn('put', "k/p/$_", 1) for qw(owner mode time value);
    my ($before, $point) = ($stat->(), last_transaction('k/p/'));
    chown 5, 5, $mount->path('k/p/owner') or die "chown: $!";
    chmod 0600, $mount->path('k/p/mode') or die "chmod: $!";
    cairn(@$_) for [qw(del k/p/time)], [qw(put k/p/value 2)];
    like(cairn(qw(undo k/p/ --to), $point), qr{^attributes +k/p/owner$}m, 'an owner is undone');
    is($stat->(), $before, 'modes, owners and times are as they were');
    is(cairn(qw(diff k/p/), $point), '', 'diff agrees');
    like(cairn(qw(undo k/p/ --to), $point), qr/nothing to undo/, 'and so does a second undo');
};

subtest 'receipts' => sub {
    mkdir $mount->path($_) or die "mkdir: $!" for qw(out k/c);
    write_bytes($mount->path('out/a'), 'A');
    my $point = last_transaction('k/');
    rename $mount->path('out/a'), $mount->path('k/c/a') or die "rename: $!";
    unlink $mount->path('k/c/a') or die "unlink: $!";
    my @undo = @{ json(qw(undo k/c/a --to), $point)->{transactions} };
    is(contents('out/a') . contents('k/c/a'), 'out/a=A', 'an undo writes only a key without history, and leaves no other');
    unlike(cairn(qw(log -o json k/c/)), qr/cairn-undo/, 'nor any in the log');
    cairn(qw(put out/a changed));
    is(keys_of(json('undo', @undo, '--overwrite-conflicts')->{kept}), 'out/a', 'once that key has changed, it is kept');
};

is($mount->unmount, 0, 'unmounted');
done_testing;
