#!/usr/bin/perl
# Shows that an undo says what it cannot do for git's packed branches, and that the advice of its
# refusals is safe to follow.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Json qw(decode_json);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep p/ --for 1h));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
my $temp = tempdir(CLEANUP => 1);
@ENV{qw(HOME GIT_CONFIG_NOSYSTEM GIT_TEMPLATE_DIR CAIRN_ENDPOINTS LC_ALL)} = ($temp, 1, '', $cluster->endpoints, 'C');
@ENV{ map { ("GIT_${_}_NAME", "GIT_${_}_EMAIL") } qw(AUTHOR COMMITTER) } = ('ann') x 4;
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

my ($directory, $count) = ($temp, 0);
sub shell { return must_run([ qw(sh -ec), "cd $directory; $_[0]" ], timeout => 120) }
sub try_shell { return run_command([ qw(sh -ec), "cd $directory; $_[0]" ], timeout => 120) }

shell(<<'END');
git config --global init.defaultBranch main; git config --global protocol.file.allow always
git init -q seed; cd seed; echo 1 > f; echo 1 > g; git add .; git commit -qm first
END

sub prepare {
    $directory = $mount->path('p/' . ++$count);
    must_run([ qw(mkdir -p), $directory ]);
    shell($_[0]);
}

# Returns the undo command that the run prints.
sub run {
    local $ENV{SCRIPT} = shift;
    my $report = shell('cairn run -- sh -ec "$SCRIPT" 2>&1');
    return $report =~ /^to undo this run: (.*)/m ? $1 : die "no undo command: $report";
}

my $COPY = 'cp -r ~/seed/. .';
my $COMMIT = 'echo 2 > f; git commit -qam agent';
my $MINE = 'echo mine > g; git commit -qam mine';

subtest "packed-refs with somebody else's branch" => sub {
    prepare("$COPY; git branch old; git gc -q");
    my $undo = run('git branch -D old');
    shell("git checkout -qb mine; $MINE; git gc -q");
    my ($exit, $out, $err) = try_shell($undo);
    is($exit, 4, 'is refused');
    like($out, qr/^conflict .*packed-refs /m, 'the file is listed');
    unlike($out, qr/packed-refs\.(new|lock)/, 'its temporary files are not');
    my ($save) = $err =~ /everybody's branches and tags.*?`(.*?)`/ or return fail($err);
    shell("$save; $undo --overwrite-conflicts; grep mine ~/refs | while read id name; do git update-ref \$name \$id; done; git fsck --full");
    is(shell('git show -s --format=%s old mine'), "first\nmine\n", 'the advice keeps both branches');
};

for my $case ([ $COMMIT, 'git pack-refs --all', 'main' ], [ $COMMIT, "git gc -q; $MINE", 'main' ], [ 'git branch new', 'git pack-refs --all', 'new' ]) {
    my ($script, $later, $branch) = @$case;
    prepare("$COPY; git pack-refs --all");
    my $undo = run($script);
    my $refs = shell("$later; git show-ref");
    for ([ '', 4, 'conflict' ], [ '--skip-conflicts', 0, 'keep' ], [ '--overwrite-conflicts', 1, 'keep' ]) {
        my ($option, $wanted, $word) = @$_;
        my ($exit, $out, $err) = try_shell("$undo $option");
        is($exit, $wanted, "$script; $later: undo $option exits with $wanted");
        like($out, qr{^$word .*\.git/refs/heads/$branch }m, 'lists the branch');
        like($err, qr/no option restores a branch/, 'and explains it');
    }
    is(shell('git fsck --full >&2; cat f; git show-ref'), "1\n$refs", 'only the branch stays');
    my $kept = decode_json(shell("$undo --skip-conflicts -o json"))->{kept};
    is(scalar(grep { $_->{cause} eq 'git_ref' } @$kept), 1, 'JSON has it too');
}

prepare("$COPY; git branch old; git pack-refs --all");
my $undo = run($COMMIT);
is(shell("git branch -qD old; $undo >&2; git log --format=%s"), "first\n", 'another change of packed-refs is no conflict');

cairn(qw(history keep --for 1h -- -d/));
$directory = $temp;
$undo = run('cairn put -- -d/k 1');
like((try_shell("cairn put -- -d/k 2; $undo"))[2], qr/put the option before the -- /, 'a refusal says where the option goes');
is((try_shell($undo =~ s/ -- / --overwrite-conflicts -- /r))[0], 0, 'and it works there');

done_testing;
