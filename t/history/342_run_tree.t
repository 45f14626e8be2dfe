#!/usr/bin/perl
# Shows that undoing a run takes back exactly its changes. A script under `cairn run` edits, renames
# and deletes in a git tree, partly in background processes. Meanwhile the same uid saves other files
# there and appends to two logs, to one of which the script appends too. The expected tree is a local
# copy that gets only the other writer's changes.
#
# RUN_TREE_FILES=10000 sets the number of files.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $files = $ENV{RUN_TREE_FILES} // 200;
my $cluster = start_cluster();
cairn(qw(history keep proj/ --for 1h));
my ($mount, $second) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s') } 1, 2;
my $temp = tempdir(CLEANUP => 1);
@ENV{qw(P T HOME GIT_CONFIG_NOSYSTEM CAIRN_ENDPOINTS LC_ALL)} = ($mount->path('proj'), $temp, $temp, 1, $cluster->endpoints, 'C');
@ENV{ map { ("GIT_${_}_NAME", "GIT_${_}_EMAIL") } qw(AUTHOR COMMITTER) } = ('ann') x 4;
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

sub shell { return must_run([ qw(bash -ec), $_[0] ], timeout => 200 + $files) }

sub describe {
    return [ split /\n/, shell(qq{cd $_[0]; find . -printf '%p %y %m %l\\n' | sort; find . -type f | sort | xargs md5sum}) ];
}

mkdir $_ or die $! for "$temp/expected", map {"$temp/expected/d$_"} 0 .. 9;
write_bytes("$temp/expected/d" . $_ % 10 . "/f$_", "text $_\n") for 0 .. $files - 1;
shell(<<'END');
cd $T/expected; echo first > both; echo '*.log' > .gitignore; touch app.log shared.log
git init -q --template= .; git config gc.auto 0; git add .; git commit -qm first; git repack -adq
cp -a . $P
END
my $times = q{cd $P; find d[0-8] -type f ! -name 'mine*' -printf '%p %T@\n' | sort};
my $times_before = shell($times);

write_bytes("$temp/script", <<'END');
set -e
await() { until [ -e $T/$1 ]; do sleep 0.05; done; }
touch $T/started; await saving
(sed -i s/text/edited/ d0/f*; chmod 600 d0/f*) &
(for f in d1/f*; do echo more >> $f; echo "script $f" >> shared.log; done) &
for f in d2/f*; do mv $f $f.renamed; done
mv d3 moved; rm -r d4; rm d5/f*; mkdir -p new/deep; echo new > new/deep/file; ln -s d0 symbolic
echo script > both; touch $T/both-written; await both-saved
wait
git add -A d0 d1 d2 d3 d4 moved new -- ':!*mine*'; git commit -qm script
setsid -f sh -c "while kill -0 $$ 2>/dev/null; do sleep 0.05; done; rm d6/f*; echo late > d7/late"
END

# Saves as an editor does, also in directories in which the script works. The logs stay open.
write_bytes("$temp/other", <<'END');
set -e
save() { for d in $P $T/expected; do echo "$2" > $d/$1.tmp; mv $d/$1.tmp $d/$1; done; }
exec 3>> $P/app.log 4>> $P/shared.log
until [ -e $T/started ]; do sleep 0.05; done
i=0
until [ -e $T/finished ]; do
    i=$((i + 1))
    save d$((i % 2 * 5))/mine$((i % 7)) $i; save d9/f9 $i
    echo "line $i" >&3; echo "line $i" >> $T/expected/app.log; echo "line $i" >&4
    touch $T/saving
    if [ -e $T/both-written -a ! -e $T/both-saved ]; then save both mine; touch $T/both-saved; fi
    sleep 0.02
done
echo last >&4
END

shell('bash $T/other & other=$!; cd $P; cairn run -- bash $T/script 2> $T/report || status=$?; touch $T/finished; wait $other; exit $status');
my $report = read_bytes("$temp/report");
note $report;
cmp_ok($report =~ tr/\n//, '<=', 16, 'the report is short');
unlike($report, qr{/\.git/}, 'it prefers visible files');
like($report, qr{^  conflict  proj/both }m, 'it names the file that both changed');
ok(-e "$ENV{P}/d7/late" && !-e "$ENV{P}/d6/f6", 'the daemon has finished its work');
my $shared = read_bytes("$ENV{P}/shared.log");
is(scalar(() = $shared =~ /^script /mg), $files / 10, "the shared log has the script's lines");

my ($command) = $report =~ /^to undo this run: (cairn undo [^&]*)\n\z/m or BAIL_OUT("no undo command: $report");
is(shell("$command > /dev/null 2>&1 || echo \$?"), "4\n", 'the printed undo is refused');
my $undone = shell("$command --skip-conflicts");
is(join(' ', $undone =~ /^conflict +(\S+)/mg), 'proj/both proj/shared.log', 'the undo names the files that both changed') or diag $undone;
write_bytes("$temp/expected/shared.log", $shared);
is_deeply(describe($_->path('proj')), describe("$temp/expected"), "the tree has exactly the other writer's changes") for $mount, $second;
is(shell($times), $times_before, 'files have their old times');
is(shell('cd $P; git fsck --no-progress 2>&1; git log --format=%s; git status --short -uno'), "first\n M both\n M d9/f9\n", 'git agrees');

done_testing;
