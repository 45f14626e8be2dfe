#!/usr/bin/perl
# Shows that a mount which has recovered still stops the programs that lost bytes or a lock in the
# crash. A service under `cairn lock --fence-mounts` fails over.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Shell;
use Cairn::Short qw(cairn transcript);

my $cluster = start_cluster();
my $other   = plain_mount();
my $local   = tempdir(CLEANUP => 1);
my $EIO     = qr{Input/output error};
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$ENV{PATH}            = "$local:$ENV{PATH}";

# The worker dies between this program's write and its exit, where no error can be reported.
write_bytes("$local/job", <<'PERL');
#!/usr/bin/perl
syswrite STDOUT, "new\n" or die "write: $!";
kill 'KILL', $ENV{WORKER};
select undef, undef, undef, 0.01 while kill 0, $ENV{WORKER};
PERL
chmod 0755, "$local/job";

# Each script makes a report, and then removes its source. Exiting parents leave orphans, and
# sessions without a leader.
my @scripts = split /\n/, <<'SH';
job >$PWD/out && mv $PWD/out $PWD/report && rm src
job >out && gzip out && zcat out.gz >report && rm src
job >report && rm src
job >report && : >src
job >report && setsid -w rm src
setsid -w job >out && mv out report && rm src
setsid -w sh -c 'job >out' && cp out report && rm src
{ job >/dev/null; sleep 1.5; cat | sed s/old/new/ >report; } <src && rm src
set -m; (job >out) && cp out report && rm src
( { sleep 0.2; job >report && rm src; } & ) | cat
setsid sh -c '{ sleep 0.2; job >report && rm src; } &' | cat
SH
my ($count, $stopped);
for my $script (@scripts) {
    my $mount = Cairn::Crashes->new;
    my $name  = ++$count;
    local $ENV{WORKER} = $mount->worker;
    $mount->script("mkdir $name; cd $name; echo old | tee out report >src");
    my $said  = $mount->script("cd $name; $script");
    my $files = join '', map { read_bytes($other->path($name, $_)) } qw(report src);
    $stopped++ if $said =~ $EIO;
    # On a slow machine, the bytes may have been stored before the crash.
    like($files, $said =~ $EIO ? qr/\A(?:old\n|new\n)?old\n\z/ : qr/\Anew\n/, $script) or diag $said, $mount->log_text;
    my $output = $script =~ /job >\S*out/ ? 'out' : 'report';
    is($mount->accept_losses . $mount->script("cd $name; echo again >$output && echo again >out && mv out report && cat report"), "again\n", 'the work can be repeated');
    $mount->unmount;
}
cmp_ok($stopped, '>=', @scripts / 2, "$stopped scripts were stopped");

subtest 'a former holder of flock' => sub {
    my $mount = Cairn::Crashes->new;
    my ($holder, $bystander) = map { Cairn::Shell->new } 1, 2;
    $_->run('cd ' . $mount->root) for $holder, $bystander;
    is(join('', $holder->run('exec 9>lock; flock 9; echo first >state')), '0', 'it writes under its lock');
    $mount->crash;
    is(transcript([ 'flock', $other->path('lock'), qw(sh -c), 'echo successor >$0', $other->path('state') ]), '', 'another host gets the lock');
    for my $crashes (1, 2) {
        like(($holder->run($_))[1], $EIO, "after crash $crashes: $_") for 'echo former >state', 'rm state', 'setsid -w mv state away';
        is(join('', $bystander->run('echo >free; cat state')), "0successor\n", 'a bystander goes on, because no bytes are lost');
        $mount->crash if $crashes == 1;
    }
    my $health = sub { ($cluster->cairn('health'))[1] };
    my $gauge  = sub { ($cluster->cairn(qw(-o json status)))[1] =~ /"mounts_with_fenced_holders":\s*(\d+)/ ? $1 : -1 };
    my $root   = $mount->root;
    ok(wait_until('the note', sub { $health->() =~ /\Q$root\E on .* refuses the former holders of 1 lock;/ }), 'cairn health names the mount');
    ok(wait_until('the gauge', sub { $gauge->() == 1 }), 'a gauge counts it');
    like($mount->log_text, qr/a program has lost a lock pid=\d+ program=\w*sh /, 'and the log names the holder');
    $holder->run('exec 9>&-');
    ok(wait_until('a read', sub { ($holder->run('flock lock cat state'))[0] == 0 }), 'it can close the lock file and lock again');
    like(($holder->run('rm state'))[1], $EIO, 'but its script cannot go on to change files');
    $_->run('cd /') for $holder, $bystander;
    undef $holder;
    ok(wait_until('the note to end', sub { $health->() !~ /former holders/ && $gauge->() == 0 }), 'the note ends when the holder exits');
    $mount->unmount;
};

subtest 'a former holder whose output another process takes for complete' => sub {
    my $mount = Cairn::Crashes->new;
    local $ENV{WORKER} = $mount->worker;
    $mount->script('mkdir piped; cd piped; echo old | tee lock a b >report');
    like($mount->script(q{cd piped; text=$(flock -s lock sh -c 'cat a a; job >/dev/null; cat b'); echo "$text" >report}), $EIO, 'its read fails');
    is(read_bytes($other->path('piped/report')), "old\n", 'and nobody publishes the rest');
    $mount->unmount;
};

subtest 'a service that ignores errors and SIGTERM' => sub {
    my $mount = Cairn::Crashes->new;
    my $start = sub {
        my ($name, $log) = @_;
        my $loop = "trap '' TERM; while [ -e $local/$name ]; do echo $name >>$log; sleep 0.1; done";
        # Each host sees only its own mount.
        return start_session("$local/$name", qw(unshare --mount sh -ec), 'umount -il $0; exec "$@"',
            ($name eq 'first' ? $other : $mount)->root,
            bin('cairn'), qw(lock --fence-mounts --ttl 15s service -- sh -c), 'setsid sh -c "$0" & exec sh -c "$0"', $loop);
    };
    my $log   = $other->path('log');
    my $first = $start->('first', $mount->path('log'));
    wait_until('the service', sub { read_bytes($log) =~ /first/ });
    my $standby = $start->('standby', $log);
    $mount->crash;
    is(await_exit($first) >> 8, 125, 'cairn lock ends it when only the worker dies');
    wait_until('the standby', sub { read_bytes($log) =~ /(?:standby\n){10}/ }, 60);
    unlink "$local/standby";
    is(await_exit($standby), 0, 'the standby takes over');
    like(read_bytes($log), qr/\A(?:first\n)+(?:standby\n)+\z/, 'and writes alone');
    is($mount->accept_losses . $mount->script(bin('cairn') . " lock --fence-mounts service -- sh -c 'echo back >>log'; tail -n 1 log"), "back\n",
        'the service can return to the recovered mount');
    $mount->unmount;
};

subtest 'cairn run' => sub {
    cairn(qw(history keep work/ --for 1h));
    my $mount = Cairn::Crashes->new;
    local $ENV{WORKER} = $mount->worker;
    $mount->script('mkdir work; cd work; echo old | tee a >b');
    my $report = $mount->script('cd work; ' . bin('cairn') . " run --label edit -- sh -c 'echo new >a; job; echo new >b'");
    is($mount->script('cat work/*'), "new\nnew\n", 'a run writes before and after a crash');
    my ($undo) = $report =~ /cairn( .*\bundo .*)/ or die $report;
    unlike($mount->script(bin('cairn') . $undo), qr/exit \d+\z/, 'the command that it prints succeeds');
    is($mount->script('cat work/*'), "old\nold\n", 'its undo takes back both writes');
    $mount->unmount;
};

done_testing;
