#!/usr/bin/perl
# Shows undo and `cairn run` under a rule with exclusions or a limit on versions. Each story runs
# under `cairn run` on a mount, and is undone in several ways. An excluded key changes only if a
# rename is reversed, no only copy is lost, and the undo of the undo must bring everything back.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Find qw(find);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes xattr);
use Cairn::Past;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
plan skip_all => 'needs setfattr' if (run_command([qw(which setfattr)]))[0] ne '0';

my $cluster = start_cluster(nodes => 1);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/[^/]*$}{}r . ":$ENV{PATH}";
my ($top, $count);
my $FUNCTIONS = q{w() { printf %s "$2" > "$1"; }; x() { setfattr -n user.a -v "$2" "$1"; }; export -f w x};
my $NOTICE = qr{cairn: the history of \S+/in/ is kept without \*\.o build/ \.\*; such keys are skipped$}m;

# Runs in the directory in/. Returns the exit code, standard output and standard error as one text.
sub try_shell {
    return join ' ', run_command([ qw(bash -ec), "umask 22; $FUNCTIONS; cd '" . $mount->path("$top/in") . "'; $_[0]" ], timeout => 100);
}

sub shell {
    my $result = try_shell(@_);
    return $result =~ /^0 / ? $result : die "$_[0]: exit $result";
}

# Returns "PATH=CONTENTS" for each file and "PATH/" for each directory, with an unusual mode and the
# extended attribute if it has them. Paths are relative to in/.
sub tree {
    my $root = $mount->path($top);
    my @entries;
    find({ no_chdir => 1, wanted => sub {
        my ($name) = substr("$_", length $root) =~ m{^/(?:in/|(?=out/))(.+)} or return;
        my $mode = sprintf '%o', (stat)[2] & 0777;
        push @entries, $name . (-d _ ? '/' : '=' . read_bytes($_)) . ($mode =~ /^(644|755)$/ ? '' : ":$mode")
            . join '', map { "\@$_" } xattr($_, 'user.a') // ();
    } }, $root);
    return join ' ', sort @entries;
}

# Only in/ has history. Returns a point after the setup.
sub begin_story {
    my ($setup, @filter) = @_;
    cairn(qw(history stop), "$top/in/") if $top;
    $top = 't' . ++$count;
    mkdir $mount->path($_) or die "$_: $!" for $top, "$top/in", "$top/out";
    cairn(qw(history keep), "$top/in/", qw(--for 1h), @filter ? @filter : map { ('--exclude', $_) } qw(*.o build/ .*));
    shell($setup);
    cairn('put', "$top/in/point", 1);
    cairn('del', "$top/in/point");
    return last_transaction("$top/in/point");
}

sub run { return shell("cairn run --label L -- bash -ec '$_[0]'") }

# A name, the commands before and after the point, and the tree after the undo. Stories with `last`
# have one transaction with history.
my @stories = (
    [ 'edits', 'w a A; w a.o A; w b.o B; mkdir build; w build/x X', 'w a B; w a.o B; rm b.o; w c.o C; w build/x Y',
        'a.o=B a=A build/ build/x=Y c.o=C', 'last' ],
    [ 'a rename to an excluded name', 'w a A; x a 1', 'mv a a.o; w a.o B; x a.o 2', 'a.o=B@2 a=A@1', 'last' ],
    [ 'a rename from one', 'w a A; w a.o B; x a.o 1', 'mv a.o a', 'a.o=B@1 a=A', 'last' ],
    [ 'a rename from one to a new name', 'w a.o A; chmod 600 a.o', 'mv a.o a', 'a.o=A:600', 'last' ],
    [ 'an unchanged file under an excluded name', 'w a A; x a 1', 'mv a a.o', 'a=A@1', 'last' ],
    [ 'a backup that an editor removes', 'w a A', 'mv a a.o; w a B; rm a.o', 'a=A' ],
    [ 'two saves through a temporary file', 'w a A', 'w a.o B; mv a.o a; w a.o C; mv a.o a', 'a.o=B a=A' ],
    [ 'an excluded file that is renamed, edited and deleted', 'w a.o A; w b.o B', 'mv a.o a; mv a c; w c C; mv b.o b; rm b', 'a.o=A b.o=B' ],
    [ 'a file that passes through an excluded name', 'w a A', 'mv a a.o; mv a.o b', 'a=A' ],
    [ 'an excluded hard link', 'w a.o A; ln a.o b.o', 'mv a.o a; rm b.o', 'a.o=A', 'last' ],
    [ 'an excluded directory', 'mkdir -pm 700 build/d; w build/d/a A; w build/b B', 'mv build kept',
        'build/ build/b=B build/d/:700 build/d/a=A', 'last' ],
    [ 'a directory that gets an excluded name', 'mkdir d; w d/a A', 'mv d build', 'd/ d/a=A', 'last' ],
    [ 'a file from an excluded directory', 'mkdir build; w build/a A', 'mv build/a .', 'build/ build/a=A', 'last' ],
    [ 'hard links and attributes', 'w a A; w a.o A; ln a.o b.o; w c.o C; x c.o 1', 'w a B; w a.o B; x b.o 1; x c.o 2',
        'a.o=B@1 a=A b.o=B@1 c.o=C@2', 'last' ],
    [ 'a link to an excluded file', 'w a.o A; x a.o 1', 'ln a.o a; w a.o B; x a.o 2', 'a.o=B@2' ],
    [ 'a new link under an excluded name', 'w a A; x a 1', 'ln a a.o; w a B; x a 2', 'a.o=B@2 a=A@1' ],
    [ 'a link that remains under an excluded name', 'w a A; ln a a.o', 'w a B; rm a', 'a.o=B a=A' ],
    [ 'a new directory', '', 'mkdir -m 700 d d/e f; w d/a A; w d/e/a.o A', 'd/:700 d/e/:700 d/e/a.o=A' ],
    [ 'a renamed directory', 'mkdir -m 700 d; w d/a A; w d/a.o O', 'mv d e', 'd/:700 d/a=A e/:700 e/a.o=O', 'last' ],
    [ 'a directory that was moved out', 'mkdir -m 700 d; w d/a A; w d/a.o O', 'mv d ../out/',
        'd/:700 d/a=A out/d/:700 out/d/a.o=O' ],
    [ 'an edited arrival', 'w ../out/a A; w b B', 'mv ../out/a .; w a B; chmod 750 .', 'b=B out/a=A' ],
);

for my $story (@stories) {
    my ($name, $setup, $changes, $undone, $is_one) = @$story;
    my $point = begin_story($setup);
    my ($printed) = run($changes) =~ /^to undo this run: (.*)/m or die "$name: no undo command";
    my $changed = tree();
    for my $way ([ 'the last transaction', $is_one && 'cairn undo --last .' ], [ 'the label', $printed ],
        [ 'the prefix', "cairn undo . --to $point" ])
    {
        next if !$way->[1];
        subtest "$name: $way->[0]" => sub {
            my $said = shell($way->[1]);
            is(tree(), $undone, 'is undone');
            like($said, $NOTICE, 'with a notice');
            shell($said =~ /^to undo this: (.*)/m);
            is(tree(), $changed, 'and taken back');
        };
    }
}

# A name, the commands before and after the point, and the tree after the undo, which leaves `b`.
for my $story (
    [ 'the excluded name is in use again', 'w a.o A', 'mv a.o b; w a.o NEW', 'a.o=NEW b=A' ],
    [ 'a second file comes through that name', 'w a.o A; w b.o B; touch -d @9 b.o', 'mv a.o a; mv b.o a.o; mv a.o b', 'a=A b=B' ],
    [ 'a link replaces the excluded name', 'w a.o A', 'ln a.o b; rm a.o', 'b=A' ],
    [ 'a link replaces two names without history', 'w ../out/a A; ln ../out/a a.o', 'ln a.o b; rm a.o ../out/a', 'b=A' ],
    [ 'such a link replaces a file', 'w ../out/a A; w b B', 'ln -f ../out/a b; rm ../out/a', 'b=A' ])
{
    my ($name, $setup, $changes, $undone) = @$story;
    subtest "the only copy stays if $name" => sub {
        my $point = begin_story($setup);
        my $said = run("w new N; $changes");
        my $changed = tree();
        like($said, qr{conflict +\S+/in/b +\(the only copy}, 'the run says so');
        like(try_shell("cairn undo . --to $point"), qr{^4 .*^conflict +\S+/in/b +the only copy}ms, 'it is a conflict');
        $said = shell(($said =~ /^to undo this run: (.*)/m)[0] . ' --skip-conflicts');
        is(tree(), $undone, 'the rest is undone');
        shell($said =~ /^to undo this: (.*)/m);
        is(tree(), $changed, 'and taken back');
    };
}

subtest 'a directory with excluded keys has the name of a deleted file' => sub {
    my $point = begin_story('w d D; w a A');
    run('rm d; mkdir d; w d/a.o O; w a B');
    like(try_shell("cairn undo . --to $point $_"), qr{^4 .*^conflict +\S+/in/d +a newer file or directory}ms, "undo $_")
        for '', '--by label:L';
    shell("cairn undo . --to $point --skip-conflicts");
    is(tree(), 'a=A d/ d/a.o=O', 'the other keys return');
};

subtest 'cairn run' => sub {
    begin_story('mkdir build');
    like(run('w a.o A'), qr{the rule for \S+/in/ excludes \*\.o build/ \.\*, so changes of those keys cannot be undone\n.* changed no file}s,
        'names the exclusions before it starts');
    like(shell('cd build; cairn run -- true'), qr{a rule excludes \S+/in/build/, so the command's changes there cannot be undone\n.*history keep --cluster \w{8} \S+/in/build/ },
        'and an excluded working directory');
    cairn(qw(history keep), "$top/in/build/", qw(--for 1h));
    unlike(shell('cd build; cairn run -- true'), qr/cannot be undone/, 'unless another rule keeps that');
};

subtest 'paths with --last' => sub {
    begin_story('mkdir d; w d/a A; w b B');
    shell('w d/a X; w b Y; w d/a.o O');
    shell('cd /; cairn undo --last ' . $mount->path("$top/in/d"));
    is(tree(), 'b=Y d/ d/a.o=O d/a=A', 'a directory');
    shell('cd d; cairn undo --last ../b');
    is(tree(), 'b=B d/ d/a.o=O d/a=A', 'a file');
    like(try_shell('cairn undo --last ./d/a.o'), qr/^[1-9].*excludes this key/s, 'an excluded file');
};

subtest 'a limit on versions' => sub {
    my $point = begin_story('w a A; w b B; w c C', qw(--versions 1));
    my $said = run('w a 1; chmod 600 b; printf + >>b; for i in 1 2 3; do w b $i; w c $i; done');
    like($said, qr{the rule for \S+/in/ keeps only 1 old version of each key}, 'cairn run warns of it');
    wait_until('the purge', sub { 2 == grep { (attempt('get', '--at', $point, "$top/in/$_"))[2] =~ /ERR_PURGED/ } qw(b c) });
    like(try_shell("cairn undo . --to $point"), qr/^[1-9].*--skip-conflicts undoes the other keys/s, 'a purged value fails an undo');
    is(tree(), 'a=1 b=3:600 c=3', 'which changes nothing');
    like(shell(($said =~ /^to undo this run: (.*)/m)[0] . ' --skip-conflicts'), qr{^conflict +\S+/b +its old value was purged\nconflict +\S+/c +its old}m,
        'with that option, the printed undo names those keys');
    is(tree(), 'a=A b=3:600 c=3', 'and restores the other');
};

subtest 'a rule for all keys' => sub {
    begin_story('w a A; ln a a.o; w b.o B; x b.o 1');
    cairn('history', 'keep', '', qw(--for 1h --exclude *.o --force));
    cairn('put', 'point', 1);
    shell('w a B; rm a; ln b.o b; w b C; x b 2');
    cairn('undo', '', '--to', last_transaction('point'));
    is(tree(), 'a.o=B a=A b.o=C@2', 'leaves the inodes and attributes of excluded keys');
};

is($mount->unmount, 0, 'unmounted');
done_testing;
