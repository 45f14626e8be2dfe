#!/usr/bin/perl
# Shows that an administrator's undo never restores a file into a linked inode or an attribute list
# whose number another user has taken, with a named snapshot alone and with a rule.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount;
use Cairn::Past;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
plan skip_all => 'needs setfattr' if (run_command([qw(which setfattr)]))[0] ne '0';

my $cluster = start_cluster(nodes => 1);
my $folder  = $cluster->folder;
cairn(qw(user add root --admin --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add ann --read own/ --write own/ --save), "$folder/ann");
cairn(qw(user remove anonymous));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,credentials=$folder/root");
my $dir;

sub shell {
    my ($exit, $out, $err) = run_command([ qw(bash -ec),
        'a() { getfattr --only-values -n user.a "$@"; }; mkdir -p $0; cd $0; ' . $_[0], $mount->path($dir) ]);
    die "$_[0]: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub internal_keys { return grep { m{/\w+/?$} } map { split /\n/, cairn(qw(ls -R), $_) } qw(.cairn-links/ .cairn-xattrs/); }

# Runs the commands in a new directory and takes a snapshot. Returns the new internal record.
my $count = 0;
sub prepare {
    my %known = map { $_ => 1 } internal_keys();
    $dir = 'private/' . ++$count;
    shell($_[0]);
    cairn(qw(snapshot create), "s$count", "$dir/");
    return grep { !$known{$_} } internal_keys();
}
sub undo { return scalar @{ json('undo', "$dir/", '--to', "s$count")->{transactions} }; }
sub take { return cairn(qw(--token-file), "$folder/ann", qw(put --if-absent), @_); }

for my $kept ('snapshot', 'rule') {
    cairn(qw(history keep private/ --for 1h)) if $kept eq 'rule';

    my ($inode) = prepare('echo secret > a; ln a b');
    shell('rm a b');
    take($inode, 'hers');
    undo();
    is(shell('cat a; stat -c %h b') . cairn('get', $inode), "secret\n2\nhers", "$kept: a taken inode is left alone");

    ($inode) = prepare('echo secret > a; ln a b');
    shell('rm a b');
    take($inode, 'hers');
    cairn('del', $inode);
    undo();
    is(shell('cat a') . (attempt('get', $inode))[1], "secret\n", "$kept: a number that was taken is not used again");

    ($inode) = prepare('echo secret > a; ln a b');
    shell('rm a b');
    undo();
    shell("ln a ../other$count; echo hers > a");
    undo();
    is(shell("cat a b ../other$count; stat -c %h a ../other$count"), "secret\nsecret\nhers\n2\n1\n",
        "$kept: links to an inode that was created again move to a new one");

    my ($list) = prepare('echo text > a; setfattr -n user.a -v secret a');
    shell('rm a');
    cairn('txn', { input => "delete $list\n" });    # frees the number, as the sweep does
    take($list, '');
    undo();
    is(shell('a a') . cairn('get', $list), 'secret', "$kept: a taken attribute list is left alone");

    prepare('echo text > a; setfattr -n user.a -v old a');
    shell('mv a b; mv b a; setfattr -n user.a -v new a');
    undo();
    is(shell('a a'), 'old', "$kept: the attributes of a file that has left and returned are restored");

    prepare('echo old > a; ln a ../shared' . ($count + 1));
    shell('mv a b; echo new > b; setfattr -n user.a -v new b');
    undo();
    is(shell("cat a ../shared$count; a ../shared$count || true"), $kept eq 'rule' ? "old\nold\n" : "old\nnew\nnew",
        "$kept: an outside link keeps its attributes if it keeps its contents");

    prepare('echo old > a; setfattr -n user.a -v old a; ln a b; ln a ../kept' . ($count + 1));
    shell('rm b; echo new > a; setfattr -n user.a -v new a');
    undo();
    is(shell("cat ../kept$count; a ../kept$count; stat -c %h b"), "old\nold3\n",
        "$kept: an inode with an unchanged link is restored in place");
}

prepare('echo old > a; ln a b; setfattr -n user.a -v old a');
shell('rm a b; touch .');    # otherwise the mount may store the directory's time between the undos
is(undo() . undo(), '10', 'under a rule, a repeated undo writes nothing');

is($mount->unmount, 0, 'unmounted');
done_testing;
