#!/usr/bin/perl
# Shows that undo restores a git working tree with links, extended attributes and a large file, as
# seen through mounts. Two users without administrator rights work at once, and one is undone.
#
# UNDO_LARGE_MIB=100 sets the size of the large file.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(names xattr);
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
plan skip_all => 'needs git and setfattr' if (run_command([qw(which git setfattr)]))[0] ne '0';

my $cluster = start_cluster();
my $folder = tempdir(CLEANUP => 1);
my $large_mib = $ENV{UNDO_LARGE_MIB} // 9;
cairn(qw(user add root --admin --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add), $_, qw(--read w/ --write w/ --save), "$folder/$_") for qw(ann bob);
cairn(qw(user remove anonymous));
cairn(qw(history keep w/p/ --for 1h));
my %mounts = map {
    $_ => Cairn::Mount->new(source => $cluster->endpoints . '/w', options => "timeout=30s,credentials=$folder/$_")
} qw(ann bob);
$ENV{CAIRN_TOKEN_FILE} = "$folder/ann";
@ENV{qw(A B)} = map { $mounts{$_}->root } qw(ann bob);
@ENV{qw(HOME GIT_CONFIG_NOSYSTEM)} = ($folder, 1);

sub shell { return must_run([ qw(bash -ec), "cd \$A; $_[0]" ], timeout => 200) }

# Everything but the times of directories, which a mount stores up to a second late.
sub describe {
    return shell(q{cd $B/p; export LC_ALL=C; find . -type d -printf '%p %m %U\n' -o -printf '%p %y %m %U %n %s %T@ %l\n' | sort
        find . ! -type l | sort | xargs getfattr -d; find . -type f | sort | xargs md5sum});
}

my $snapshots = 0;
sub snapshot {
    cairn(qw(snapshot create), 's' . ++$snapshots, 'w/p/');
    return "s$snapshots";
}

shell(<<"END");
mkdir -p p/src/deep p/doc p/empty out; cd p
for name in a b c deep/d; do echo "text of \$name" > src/\$name; done
echo manual > doc/manual; echo '#!/bin/sh' > run; chmod 750 run; chmod 700 doc
ln -s src/a symbolic; ln src/a hard; ln src/b ../out/b
setfattr -n user.color -v red src/c; setfattr -n user.shared -v yes src/a; setfattr -n user.kind -v docs doc
head -c ${large_mib}M /dev/urandom > large; echo large > .gitignore
git init -q --template= .; git add .; git -c user.name=ann -c user.email=ann\@example.org commit -qm first
cp -a . $folder/copy
END
my $before = describe();
my $point = snapshot();
shell(q{cd p; echo more >> hard; setfattr -n user.color -v blue src/c; chmod 644 run; mv src/c src/e; mv doc text
    echo new > new; ln run run2; printf x | dd of=large bs=1 seek=5 conv=notrunc status=none; rm -r src .git symbolic});
my $changed = describe();
my ($undo) = @{ json(qw(undo w/p/ --to), $point, { timeout => 200 })->{transactions} };
is(describe(), $before, 'edits, renames and removals are undone');
cairn('undo', $undo, { timeout => 200 });
is(describe(), $changed, 'the undo is undone');
shell('rm -r p');
cairn(qw(undo w/p/ --to), $point, { timeout => 200 });
is(describe(), $before, 'the whole tree returns after rm -r');
is(shell("diff -r --no-dereference p $folder/copy; cd p; git fsck --strict 2>&1; git status --porcelain"), '',
    'diff -r and git agree');
is(shell('echo through >> out/b; cat p/src/b'), "text of b\nthrough\n", 'a link outside the prefix is the same file again');
is(cairn(qw(ls -R w/)) =~ /cairn-undo/ ? 'some' : 'none', 'none', 'no temporary keys remain');

$point = snapshot();
shell(q{(cd $A/p; echo ann > run; echo ann >> doc/manual; mv src/c moved; mkdir own shared; echo ann > own/f; rm -r src/deep
        ln src/b b2; rm hard) &
    (cd $B/p; echo bob > bobs; echo bob >> src/a; setfattr -n user.by -v bob .gitignore) &
    wait
    cd $B/p; echo bob >> doc/manual; echo bob >> moved; echo bob > shared/f});
my ($exit, $out) = attempt(qw(undo w/p/ --by ann --to), $point);
is($exit, 4, 'two users have conflicts');
is(join(' ', $out =~ /^conflict +(\S+) +changed by bob /mg), 'w/p/doc/manual w/p/moved w/p/src/c',
    'which are named, a rename at both keys');
cairn(qw(undo w/p/ --by ann --skip-conflicts --to), $point);
my $p = $mounts{bob}->path('p');
is(names($p), '.git .gitignore bobs doc empty hard large moved run shared src symbolic', "ann's files are as before");
is(names("$p/src"), 'a b deep', 'the renamed file is not duplicated');
is(shell('cd p; cat run src/deep/d'), "#!/bin/sh\ntext of deep/d\n", 'her edits and removals are undone');
is(shell('cd p; cat bobs hard doc/manual moved shared/f'),
    "bob\ntext of a\nbob\nmanual\nann\nbob\ntext of c\nbob\nbob\n", "bob's work is intact");
is(xattr("$p/.gitignore", 'user.by'), 'bob', 'with his attributes');
is(shell('cd p; stat -c %h hard src/b'), "2\n2\n", 'the link counts are right');
is((attempt(qw(get w/p/shared/)))[0], 0, 'a directory that bob uses keeps its marker');

shell('mkdir -m 711 p/d; echo 1 > p/d/f; rm p/d/f');
my $id = last_transaction('w/p/d/f');
shell('rmdir $B/p/d');
cairn('undo', $id);
is(shell('stat -c %a p/d; cat p/d/f'), "711\n1\n", 'a restored file gets its directory back');

shell("head -c 5M /dev/urandom | tee p/five p/five2 > $folder/five");
$point = snapshot();
shell('rm p/five p/five2 p/large');
is(scalar @{ json(qw(undo w/p/ --to), $point, { timeout => 200 })->{transactions} }, 1,
    'a large value and many other bytes are one transaction of a user');
is(shell("cmp p/five $folder/five; cmp p/five2 $folder/five; cmp p/large $folder/copy/large"), '', 'which restores them');

shell('echo 1 > p/own; setfattr -n user.a -v 1 p/own');
$point = snapshot();
shell('ln p/own out/own');
cairn(qw(undo w/p/ --to), $point);
is(shell('setfattr -n user.a -v 2 out/own; getfattr --only-values -n user.a p/own out/own; rm out/own'), '12',
    'a file that is no longer linked has its own attributes');

shell('mv p/hard p/hard2');
$id = last_transaction('w/p/hard2');
shell('mv $B/p/hard2 $B/p/hard3');
is(keys_of(json('undo', $id, '--skip-conflicts')->{conflicts}), 'w/p/hard w/p/hard2',
    'a hard link that was renamed again is not duplicated');

shell('echo in > out/in; echo gone > p/gone');
$point = snapshot();
shell('mv out/in p/in; mv p/gone out/gone; mv p/d out/d; echo edited > p/in');
($undo) = @{ json(qw(undo w/p/ --to), $point)->{transactions} };
is(shell('ls out; cat out/in p/gone p/d/f; ls p/in 2>/dev/null || true'), "b\nin\nin\ngone\n1\n",
    'renames are reversed at keys that have no history');
($undo) = @{ json('undo', $undo)->{transactions} };
is(shell('ls out; cat p/in out/gone out/d/f'), "b\nd\ngone\nedited\ngone\n1\n",
    'and that can be undone too');
cairn('undo', $undo);
shell('mv p/gone out/gone; echo later >> out/gone');
($exit, $out) = attempt('undo', last_transaction('w/p/gone'));
like($out, qr/^conflict +w\/out\/gone/m, 'a later change there is a conflict');

shell('mkdir p/l out/l; echo linked > p/l/a; ln p/l/a p/l/b; ln p/l/a out/l/c');
$point = snapshot();
shell('mv p/l/a out/l/a; mv out/l/c p/l/c');
($undo) = @{ json(qw(undo w/p/ --to), $point)->{transactions} };
is(shell('stat -c %n:%h p/l/* out/l/*'), "p/l/a:3\np/l/b:3\nout/l/c:3\n",
    'the rename of a hard link out of the prefix or into it is reversed at both keys');
cairn('undo', $undo);
is(shell('stat -c %n:%h p/l/* out/l/*'), "p/l/b:3\np/l/c:3\nout/l/a:3\n", 'and that can be undone');

for my $change ('echo precious >> out/kept', 'setfattr -n user.a -v 2 out/kept') {
    shell('echo old > p/kept; setfattr -n user.a -v 1 p/kept; ln p/kept out/kept');
    my $state = sub { shell("cat $_[0]; getfattr --only-values -n user.a $_[0]") };
    $point = snapshot();
    shell("rm p/kept; $change");
    my $outside = $state->('out/kept');
    cairn(qw(undo w/p/ --to), $point);
    is($state->('p/kept'), "old\n1", "a deleted link returns as it was, after $change");
    is($state->('out/kept'), $outside, 'and the file outside the prefix keeps that change');
    shell('rm p/kept out/kept');
}

shell('mkdir p/e; echo a > p/e/saved; echo other > p/e/other');
$point = snapshot();
shell('sed -i s/a/b/ p/e/saved; sed -i s/b/c/ p/e/saved');
cairn(qw(undo w/p/e/saved --to), $point);
is(shell('ls p/e; cat p/e/saved'), "other\nsaved\na\n", "the undo of one file leaves an editor's temporary files deleted");
shell('echo more >> p/e/other; mv p/e/other p/e/saved');
cairn(qw(undo w/p/e/saved --to), $point);
is(shell('cat p/e/saved p/e/other'), "a\nother\nmore\n", 'but restores a file that was renamed over it');

$point = snapshot();
shell('mv p/e/other out/other; echo later >> out/other');
like(cairn(qw(undo w/p/ -n --overwrite-conflicts --to), $point), qr{^keep +w/out/other }m,
    'a changed key outside the prefix is never overwritten');

shell('echo secret > p/e/saved');
$point = last_transaction('w/p/e/saved');
shell('echo new | tee p/e/saved > p/run');
{
    local $ENV{CAIRN_TOKEN_FILE} = "$folder/root";
    cairn(qw(history purge w/p/e/saved));
}
like((attempt(qw(undo w/p/ --to), $point))[2], qr{--skip-conflicts.*w/p/e/saved.*ERR_PURGED}s, 'a purged value stops an undo');
like(cairn(qw(undo w/p/ --skip-conflicts --to), $point), qr{^conflict +w/p/e/saved +its old value was purged}m, 'unless it is skipped');
is(shell('cat p/e/saved p/run'), "new\n#!/bin/sh\n", 'and the other keys return');

$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user revoke ann --write w/));
$point = snapshot();
shell('rm $B/p/run');
is((attempt(qw(--user ann undo w/p/ --to), $point))[0], (attempt(qw(--user ann put w/x 1)))[0],
    'an undo needs the right to write');
like((attempt(qw(--user ann undo -n w/p/ --to), $point))[2], qr{permission denied: w/p/(run)? },
    'a dry run names a key that the user may not write');
shell('cd $B; rm -r p out');
is(cairn(qw(ls -R .cairn-links/)), '', 'no linked inode outlives its links');
is($_->unmount, 0, 'unmounted') for values %mounts;
done_testing;
