#!/usr/bin/perl
# Shows what `cairn run` labels and reports, how it treats its command's processes, and when it
# refuses to start. 342_run_tree.t undoes a whole script, and 343_run_terminal.t uses a terminal.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Fcntl;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(names read_bytes write_bytes);
use Cairn::Past;
use Cairn::Postgres;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
cairn(qw(history keep), $_, qw(--for 1h)) for qw(w/p/ rows/);
my ($mount, $second) = map { Cairn::Mount->new(source => $cluster->endpoints . '/w', options => 'timeout=30s') } 1, 2;
mkdir $mount->path($_) or die $! for qw(p unkept);
my $temp = tempdir(CLEANUP => 1);
@ENV{qw(P P2 T CAIRN_ENDPOINTS)} = ($mount->path('p'), $second->path('p'), $temp, $cluster->endpoints);
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

sub shell { return run_command([ qw(bash -c), "cd \$P; $_[0]" ], timeout => 120) }
sub label_of { return json(qw(log --limit 1), "w/p/$_[0]")->[0]{label} // '-' }

# Runs the undo command at the end of a report, and returns its output.
sub undo {
    my ($command) = $_[0] =~ /^to undo this run: (.*)\n\z/m or die "no undo command in: $_[0]";
    my ($exit, $out, $err) = shell($command);
    die "$command: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

# Starts `cairn run -- sh -c SCRIPT`, and returns its pid once the script has created $T/ready.
sub start {
    my ($label, $script) = @_;
    unlink "$temp/ready", "$temp/err";
    my $pid = fork // die $!;
    if ($pid == 0) {
        $SIG{$_} = 'DEFAULT' for qw(INT QUIT HUP);
        chdir $ENV{P} and open STDERR, '>', "$temp/err" and open STDIN, '<', '/dev/null' and open STDOUT, '>', '/dev/null'
            and exec qw(cairn run --label), $label, qw(-- sh -c), $script;
        POSIX::_exit(126);
    }
    wait_until('the script to be ready', sub { -s "$temp/ready" });
    return $pid;
}

sub finish {
    my ($pid) = @_;
    wait_until('cairn run to exit', sub { waitpid($pid, POSIX::WNOHANG()) == $pid }, 60);
    return $? & 127 ? 'signal ' . ($? & 127) : $? >> 8;
}
my $AWAIT_GO = 'until [ -e $T/go ]; do sleep 0.05; done; rm $T/go';

subtest 'the report' => sub {
    shell('echo old > edited; echo old > deleted; echo old > mode; echo old > linked; ln linked link2');
    my ($exit, $out, $err) = shell(q{echo in | cairn run -- sh -c 'cat; sed -i s/old/new/ edited; rm deleted; chmod 600 mode; echo more >> linked; echo 1 > new; exit 3'});
    is("$exit $out", "3 in\n", 'input, output and exit code are those of the command');
    is(join('', sort $err =~ /^  (.*\n)/mg), <<'END', 'it lists the net changes');
changed   w/p/edited
changed   w/p/link2
changed   w/p/linked
created   w/p/new
deleted   w/p/deleted
touched   w/p/mode
END
    like($err, qr{^to undo this run: cairn undo --cluster \w{8} w/p/ --to \S+~ --by label:sh-[0-9a-f]{8}\n\z}m, 'and ends with the undo');
    undo($err);
    is((shell('cat edited deleted mode link2; ls'))[1] =~ s/\n/ /gr, 'old old old old deleted edited link2 linked mode ', 'which works');
    is((shell('cairn run --label idle -- true'))[2], "cairn: run idle changed no file or key that has history\n", 'a run without changes');
    unlike((shell(q{cairn run -- sh -c 'touch brief; rm brief'}))[2], qr/to undo/, 'or without lasting ones, has no undo');
    like((shell(q{cairn -o json run --label j -- sh -c 'printf partial >&2; touch json' 2>&1 | tail -1; rm json}))[1],
        qr{\A\{"label":"j","complete":true,"conflicts":0,.*"created":1,"undo_whole":"(cairn undo --cluster \w{8} w/p/ --to \S+ --by label:j)","undo":"\1 --skip-conflicts"\}\n\z}, 'the report in JSON');
    like((shell('cd ..; cairn run -- true'))[2], qr{changes under w/p/ can be undone}, 'the warning names the rules further down');
    $err = (shell(q{unset CAIRN_ENDPOINTS; cairn run -- sh -c 'mkdir many; cd many; touch $(seq 30)'}))[2];
    like($err, qr/\A.*the mount's cluster.*\n(?:  created .*\n){10}  \.\.\.\ncairn: run \S+: 31 created\nto undo this run: cairn undo --cluster \w{8} --endpoints \S+ /, "it is bounded, and names the mount's cluster if necessary");
    delete local $ENV{CAIRN_ENDPOINTS};
    undo($err);
    ok(!-e "$ENV{P}/many", 'so that the undo finds it');
};

subtest 'all interfaces' => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
    local $ENV{PGOPTIONS} = '-c work_mem=7MB';
    my ($exit, $out, $err) = shell(<<'END');
cairn run --label all -- sh -ec 'echo 1 > $P2/other-mount; cairn put w/p/key 1 > /dev/null; env -i /bin/sh -c "echo 1 > bare"
    psql -XAtq -c "INSERT INTO kv VALUES ('\''rows/1'\'', 1)" -c "SHOW work_mem"'
END
    is("$exit $out", "0 7MB\n", "psql keeps the user's options") or diag $err;
    is(join(' ', map { label_of($_) } qw(other-mount key bare)), 'all all all', 'another mount, the command line, and a process without the environment');
    like($err, qr{undo (--cluster \w{8}) rows/ .* && cairn undo \1 w/p/ }, 'one command line covers both rules');
    undo($err);
    is(contents('rows/') . names($ENV{P}), 'deleted edited link2 linked mode', 'and undoes everything');
    is((shell('cairn run -- psql -XAt -d template1 -c "SELECT 1"'))[1], "1\n", 'a database without the extension');
    $postgres->destroy;
};

subtest 'nested runs' => sub {
    my $err = (shell(q{cairn run --label outer -- sh -c 'echo 1 > o; cairn run --label inner -- touch i 2>/dev/null'}))[2];
    is(label_of('o') . ' ' . label_of('i'), 'outer outer/inner', 'the inner label extends the outer one');
    undo($err);
    ok(!-e "$ENV{P}/i" && !-e "$ENV{P}/o", 'so the outer undo takes both');
};

# The mount stores an edit only at a close, so the two edits always share a write. This process must
# not start another one in between, whose exec would close a copy of the descriptor.
subtest 'a write that has the changes of two writers' => sub {
    write_bytes("$ENV{P}/shared", '....');
    my $pid = start('mixed', "echo 1 > \$T/ready; $AWAIT_GO; perl -e 'open F, q(+<), q(shared); sysseek F, 2, 0; syswrite F, q(it); close F'");
    sysopen my $file, "$ENV{P}/shared", O_RDWR or die $!;
    syswrite $file, 'me';
    write_bytes("$temp/go", 1);
    finish($pid);
    close $file;
    my $err = read_bytes("$temp/err");
    is(label_of('shared'), 'mixed,-', 'is labelled as such');
    like($err, qr{^  conflict  w/p/shared }m, 'the report names the file');
    like(join(' ', shell($err =~ /^to undo this run: (.*)/m)), qr{\A4 .*^conflict +w/p/shared.*discards the listed changes}ms, 'so does the undo');
    is(read_bytes("$ENV{P}/shared"), 'meit', "which leaves the other writer's bytes");
};

subtest 'history that begins during the run' => sub {
    like((shell(q{cairn run -- sh -c 'cairn put late/a 1; cairn history keep late/ --for 1h; cairn put late/b 1'}))[2],
        qr{^to undo this run partially: cairn undo --cluster \w{8} late/ }m, 'gives a partial undo');
};

subtest 'signals' => sub {
    my $pid = start('s', 'trap "echo 1 > usr1" USR1; trap "echo 1 > term; exit 9" TERM; echo 1 > $T/ready; while :; do sleep 0.05; done');
    kill 'USR1', $pid;
    wait_until('SIGUSR1 to arrive', sub { -s "$ENV{P}/usr1" });
    kill 'TERM', $pid;
    is(finish($pid), 9, 'reach the command');
    like(read_bytes("$temp/err"), qr/: 2 created\nto undo/, 'and the report follows');
    is((shell(q{cairn run -- sh -c 'kill -KILL $$'}))[0], 137, 'a killed command');
    is((shell('cairn run -- ./absent'))[0], 127, 'a missing one');
};

subtest 'processes that outlive the command' => sub {
    my $daemon = sub { qq{setsid -f sh -c 'echo \$\$ > \$T/ready; $AWAIT_GO; echo 1 > $_[0]'} };
    my $pid = start('d', $daemon->('late') . '; exit 4');
    wait_until('the notice', sub { read_bytes("$temp/err") =~ /waiting for its background processes/ });
    write_bytes("$temp/go", 1);
    is(finish($pid) . ' ' . label_of('late'), '4 d', 'are waited for, and labelled');

    $pid = start('d', $daemon->('never'));
    kill 'TERM', $pid;
    finish($pid);
    ok(!kill(0, read_bytes("$temp/ready") + 0), 'a signal ends them');

    $pid = start('d', $daemon->('orphan'));
    kill 'KILL', $pid;
    finish($pid);
    write_bytes("$temp/go", 1);
    wait_until("the orphan's write", sub { (attempt(qw(get w/p/orphan)))[1] =~ /1/ });
    is(label_of('orphan'), '-', 'the registration ends with cairn run');

    my ($exit, $out) = shell(q{exec 3> >(cat; echo 1 > inherited); exec cairn run -- sh -c 'exit 5' 2>&3});
    wait_until("the inherited child's write", sub { (attempt(qw(get w/p/inherited)))[1] =~ /1/ });
    is("$exit " . label_of('inherited'), '5 -', 'a child that cairn run has inherited is not part of the run');
};

subtest 'warnings and refusals' => sub {
    my ($exit, $out, $err) = shell(q{cd ../unkept; cairn run -- sh -c 'echo started >&2'});
    like($err, qr{\A.*no rule keeps the history of w/unkept/.*\n.*: cairn history keep --cluster \w{8} w/unkept/ --for 7d\nstarted\n}, 'without a rule, it says so first');
    like((shell('cd $T; cairn run -- true'))[2], qr/not on a Cairn mount/, 'outside a mount too');
    my $refuses = sub {
        my ($exit, $out, $err) = shell("$_[0] echo started");
        like("$exit $out$err", qr/^125 cairn: [^\n]*$_[1]/, $_[2]);
    };
    $refuses->('cairn run', 'put the command after --', 'a command without --');
    $refuses->('cairn run --label "a b" --', '--label: a label has', 'a malformed label');
    $refuses->('CAIRN_LABEL=' . 'x' x 70 . ' cairn run --', 'pass a shorter --label', 'a nested label that is too long');
SKIP: {
        skip 'cannot create a PID namespace', 3 if (run_command([qw(unshare -pf --mount-proc true)]))[0] ne '0';
        is((shell(q{unshare -pf --mount-proc cairn run --label ns -- touch inner-ns}))[0] . label_of('inner-ns'), '0ns', 'a run in an inner PID namespace works');
        my $blind = Cairn::Mount->new(source => $cluster->endpoints . '/w', launcher => [qw(unshare -pf --kill-child)]);
        $refuses->('cd ' . $blind->path('p') . '; cairn run --', 'cannot see this process', 'a mount in an inner one is refused');
        like((shell('cairn run -- true'))[2], qr/writes to \Q${\ $blind->root }\E will not be labelled/, 'or named, if the directory is on another');
        $blind->unmount;
    }
};

done_testing;
