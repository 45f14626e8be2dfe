#!/usr/bin/perl
# Shows what a user gets from the past of files with hard links and extended attributes that have
# moved out of the user's reach: their old state, through a snapshot or an undo, and nothing later.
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
cairn(qw(user add ann --read shared/ --write shared/ --read own/ --write own/ --save), "$folder/ann");
cairn(qw(user remove anonymous));
cairn(qw(history keep), $_, qw(--for 1h)) for qw(shared/ private/);
my @mounts = map {
    Cairn::Mount->new(source => $cluster->endpoints . $_->[1], options => "timeout=30s,credentials=$folder/$_->[0]")
} [ root => '' ], [ ann => '/shared' ];
@ENV{qw(ROOT ANN)} = map { $_->root } @mounts;

sub shell {
    my ($exit, $out, $err) = run_command([ qw(bash -ec),
        'a() { getfattr --only-values -n user.a "$@"; }; cd $ROOT; ' . $_[0] ]);
    die "$_[0]: exit $exit: $out$err" if $exit ne '0';
    return $out;
}
sub as_ann { return cairn(qw(--token-file), "$folder/ann", @_); }

shell(<<'END');
mkdir shared private own; cd shared
for f in linked listed gone kept; do echo old > $f; setfattr -n user.a -v old $f; done
ln linked linked2; ln gone gone2; ln kept ../own/kept
END
cairn(qw(snapshot create s shared/));
shell(<<'END');
mv shared/linked shared/linked2 shared/listed private; rm shared/gone shared/gone2 shared/kept
for f in private/linked private/listed; do echo secret > $f; setfattr -n user.a -v secret $f; done
END

is(shell('cd $ANN/.cairn-snap/s; cat linked listed gone; a linked listed gone'), "old\nold\nold\noldoldold",
    'the snapshot has the old content and attributes');
is(shell('sort -u $ANN/.cairn-history/{linked,listed}/*'), "old\n", 'and so have the versions');
is(as_ann(qw(scan shared/linked --at s)) =~ tr/\t//, 2, 'a scan follows the links');
is(join(' ', map { $_->{kind} } @{ json('--token-file', "$folder/ann", qw(log shared/linked --since s)) }),
    'delete', 'the log does not have the later changes');

as_ann(qw(undo shared/ --to s));
is(shell('cd $ANN; cat linked listed gone kept; a linked listed gone kept'), "old\n" x 4 . 'old' x 4,
    'an undo restores the old state');
shell('cd $ANN; for f in linked listed gone kept; do echo ann > $f; setfattr -n user.a -v ann $f; done');
is(shell('cd private; cat linked listed; a linked listed; stat -c %h linked'), "secret\nsecret\nsecretsecret2\n",
    'as separate files, whose changes leave the private ones alone');
is(shell('cat shared/linked2 shared/gone2; stat -c %h shared/linked shared/gone'), "ann\nann\n2\n2\n",
    'links that return together are one file');
is(shell('cat own/kept; a own/kept; stat -c %h own/kept'), "ann\nann2\n",
    'and so is a link to a file that the user still has');

shell('rm shared/kept');
as_ann('undo', last_transaction('shared/kept'));
is(shell('stat -c %h own/kept'), "2\n", 'also after the undo of a transaction');
cairn(qw(snapshot create t shared/));
shell('setfattr -n user.a -v new shared/gone');
as_ann('undo', json(qw(log shared/gone --since t))->[-1]{transaction});
is(shell('a shared/gone2'), 'ann', 'a change of the attributes of a linked inode is undone');

cairn(qw(snapshot create w shared/));
cairn(qw(put shared/gone later));
my $id = json(qw(log shared/gone --since w))->[-1]{transaction};
shell('mv shared/gone shared/moved; rm shared/gone2');
as_ann('undo', $id, '--overwrite-conflicts');
is(shell('cat shared/moved'), "ann\n", 'also a write to an inode that has other names by now');

shell('echo 1 > private/moved-in; echo 2 > private/linked-in; mkdir shared/drop');
my $before_drop = last_transaction('shared/');
shell('mv private/moved-in shared/drop; ln private/linked-in shared/drop; rm private/linked-in; cd shared/drop; echo 3 > new; ln new new2');
is(join(' ', map { "$_->{key}:$_->{cause}" }
    @{ json('--token-file', "$folder/ann", qw(undo shared/drop/ --skip-conflicts --to), $before_drop)->{conflicts} }),
    'shared/drop/linked-in:only_copy shared/drop/moved-in:only_copy', 'her undo leaves files that came from keys that she may not read');

cairn(qw(user add eve --read shared/ --save), "$folder/eve");
shell('cd shared; echo 1 > plain; echo 1 > one; ln one two; setfattr -n user.a -v 1 plain');
for my $change ('echo 2 > plain', 'echo 2 >> one', 'setfattr -n user.a -v 2 plain', 'rm two') {
    my $before = last_transaction('shared/');
    shell("cd shared; $change");
    # The mount may store a directory's time at any moment.
    my $first = (grep { $_->{key} !~ m{/$} } @{ json(qw(log shared/ --since), $before) })[-1]{transaction};
    like((attempt(qw(--token-file), "$folder/eve", 'undo', $first, @$_))[2], qr/permission denied/,
        "a reader's undo @$_ of `$change` is denied") for ['-n'], [];
    like(as_ann('undo', $first, '-n'), qr/would change/, "a writer's dry run is not");
}

for my $file (qw(plain pair)) {
    shell('cd shared; echo 1 > pair; ln pair ../private/pair; setfattr -n user.a -v 2 pair') if $file eq 'pair';
    shell("setfattr -n user.a -v 3 shared/$file");
    my ($named) = as_ann('undo', last_transaction("shared/$file")) =~ /extended attributes changed.*: cairn undo --cluster .* (\S+)/;
    like(as_ann('undo', $named), qr{^attributes +shared/$file  \(its extended attributes\)$}m,
        "undoing the newest transaction of a setfattr on $file names the right one, whose undo names the file");
    is(shell("a shared/$file"), '2', 'and restores the attribute');
}
for my $file (qw(plain pair)) {
    shell("truncate -s 0 shared/$file; setfattr -n user.a -v secret shared/$file");
    my $point = last_transaction("shared/$file");
    shell("setfattr -n user.a -v public shared/$file");
    my $read = "getfattr --only-values -n user.a shared/.cairn-snap/$point/$file 2>&1 || true";
    is(shell($read), 'secret', "an old attribute of $file can be read");
    cairn(qw(history purge), "shared/$file");
    unlike(shell($read), qr/secret/, 'until the key is purged');
    is(json('diff', "shared/$file", $point)->[0]{kind}, 'attributes', 'a diff still shows that it changed');
}
shell('echo 2 >> private/pair');
$id = last_transaction('shared/pair');
shell('echo 3 >> private/pair');
like((attempt(qw(--token-file), "$folder/ann", 'undo', $id))[1], qr{\Aconflict +shared/pair  \(and its other hard links\)},
    'a conflict of a linked inode names a link that the user may read');

my %known = map { $_ => 1 } split /\n/, cairn(qw(ls -R .cairn-links/));
shell('echo secret > private/a; ln private/a private/b');
my ($inode) = grep { !$known{$_} && !/names$/ } split /\n/, cairn(qw(ls -R .cairn-links/));
cairn(qw(snapshot create u private/));
shell('rm private/a private/b');
as_ann(qw(put --if-absent), $inode, 'hers');
cairn(qw(undo private/ --to u));
is(shell('cat private/a; stat -c %h private/b') . cairn('get', $inode), "secret\n2\nhers",
    "an administrator's undo does not restore into an inode whose number a user has taken");

cairn(qw(put shared/password), $_) for qw(leaked changed);
cairn(qw(history purge shared/password));
like((attempt(qw(undo -n), last_transaction('shared/password')))[2], qr/ERR_PURGED/,
    'a dry run reports a purged value');
cairn(qw(put shared/password unknown));
my $first = last_transaction('shared/password');
cairn(qw(put shared/password another));
cairn(qw(history purge shared/password));
is(keys_of(json(qw(diff shared/), $first)), 'shared/password', 'a diff counts a purged value as different');

is($_->unmount, 0, 'unmounted') for @mounts;
done_testing;
