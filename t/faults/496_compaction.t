#!/usr/bin/perl
# Shows that `cairn compact` shrinks every store's file to at most 1.5 times its data after nine
# tenths are deleted, that no request fails meanwhile, and that killing a node at any step loses
# nothing and leaves no file behind. CAIRN_COMPACT_MIB sets the size before the deletes; 5120 needs
# 25 GiB of disk.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5;
use Cairn::Json qw(decode_json);
use POSIX ();
use Cairn::Cluster qw(run_command wait_until free_ports bin);

my $mib = $ENV{CAIRN_COMPACT_MIB} // 40;
my $patience = 120 + $mib / 4;
my %steps = (copying => 1, 'before the rename' => 2, 'between the renames' => 3, 'after the renames' => 4);
my $WAIT_IN_COPY = 5;    # t/lib/shim.c

my ($http) = free_ports(1);
my $cluster = Cairn::Cluster->new(shims => 1, start => 0, args => [
    qw(--partitions 16 --compact-after 0 --compact-bytes 8MiB --keep-replaced 100ms --flush-idle-ms 100 --scrub-interval-ms 2s),
    $mib <= 100 ? qw(--flush-bytes 4MiB) : () ]);
$cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$http") : ()) for $cluster->nodes;
$cluster->wait_ready;

my %children;
END { local $?; kill 'KILL', keys %children; waitpid $_, 0 for keys %children }

sub spawn {
    my ($name, @command) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>', $cluster->folder . "/$name" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
        exec @command or POSIX::_exit(127);
    }
    $children{$pid} = 1;
    return $pid;
}
sub reap   { my ($pid) = @_; waitpid $pid, 0; delete $children{$pid}; return $? >> 8; }
sub output { open my $file, '<', $cluster->folder . "/$_[0]" or return ''; local $/; return <$file> // ''; }
sub cairn_command { return (bin('cairn'), '--endpoints', $cluster->endpoints, '--timeout', '60s', @_); }
sub cairn  { return run_command([ cairn_command(@_) ], timeout => $patience); }
sub metric { my ($n, $name) = @_; return eval { decode_json($cluster->node_status($n))->{counters}{$name} } // -1; }
sub files  { my ($n) = @_; return join ' ', map { s{.*/}{}r } grep {-f} glob $cluster->folder($n) . '/store/*'; }
sub file_bytes { return -s $cluster->folder($_[0]) . '/store/data.mdb'; }
sub post   { return eval { decode_json((run_command([ 'curl', '-s', "127.0.0.1:$http/v1/$_[0]", '-d', $_[1] ]))[1]) } // {}; }

# Of every 6 keys, 5 have values that share pages, and one has 30,000 bytes. Every tenth of each
# kind stays, so the deletes leave no page of small values free.
my $count = int($mib * 2**20 / (5 * 700 + 30000)) * 6;
sub key_of   { return sprintf 'data/%08d', $_[0]; }
sub value_of { return substr "$_[0]." x 15000, 0, $_[0] % 6 ? 700 : 30000; }
sub stays    { return $_[0] % 6 ? $_[0] % 10 == 1 : $_[0] % 60 == 0; }
my @kept = grep { stays($_) } 0 .. $count - 1;
my ($data_bytes, $expected) = (0, Digest::MD5->new);
for (@kept) {
    $data_bytes += length(key_of($_) . value_of($_));
    $expected->add(key_of($_), "\t", value_of($_), "\n");
}
$expected = $expected->hexdigest;

sub data_digest {
    open my $in, '-|', cairn_command('scan', 'data/') or die "scan: $!";
    return Digest::MD5->new->addfile($in)->hexdigest;
}

subtest 'nine tenths are deleted' => sub {
    open my $out, '|-', 'sh', '-c', 'exec "$@" >/dev/null', 'sh', cairn_command('mput') or die "mput: $!";
    print $out key_of($_), "\t", value_of($_), "\n" for 0 .. $count - 1;
    ok(close $out, "$count keys are stored");
    is((run_command([ cairn_command('put', 'large') ], input => 'x' x (9 << 20)))[0], 0, 'and a large value');
    wait_until("n$_ to flush", sub { metric($_, 'store_overlay_bytes') == 0 }, $patience) for $cluster->nodes;
    my @doomed = ('large', map { key_of($_) } grep { !stays($_) } 0 .. $count - 1);
    my $failures = 0;
    $failures += (cairn('del', splice @doomed, 0, 20000))[0] ne '0' while @doomed;
    is($failures, 0, 'the deletes succeed');
    for my $n ($cluster->nodes) {
        wait_until("advice for n$n", sub { metric($n, 'store_compaction_advised') == 1 && metric($n, 'store_replaced_bytes') == 0 }, $patience);
    }
    my $health = wait_until('health', sub { my ($exit, $text) = cairn('health'); $exit eq '0' && $text });
    like($health, qr/^note: n2: .* file is free; `cairn compact`/m, 'health advises to compact, and stays ok');
};

subtest 'compaction under load' => sub {
    my $writer = spawn('writer', ($ENV{BUILD} // 'build') . '/t/writer', $cluster->endpoints, 'load/', 10_000_000, 1, 60000);
    my $watcher = spawn('watcher', cairn_command(qw(watch --key flag --limit 1 -o jsonl)));
    wait_until('the writer and the watcher', sub { output('writer') =~ /^ok/ && output('watcher') =~ /ready/ });

    $cluster->shim(1, compaction => $WAIT_IN_COPY);
    my $first = spawn('first', cairn_command('compact', 'n1', '-o', 'json'));
    wait_until('n1 to copy', sub { files(1) =~ /compact/ }, $patience);
    my $second = spawn('second', cairn_command('compact', 'n2', 'n3'));
    wait_until('n2 to wait', sub { output('second') =~ /^n2: waiting for another node's compaction/m }, $patience);
    is(files(2), 'data.mdb lock.mdb', 'only one node compacts at a time');
    my $snapshot = post('snapshot/open', '{}')->{snapshot};
    is((cairn('put', key_of($kept[0]), 'changed'))[0], 0, 'a key changes after a read snapshot was taken');
    $cluster->shim(1, compaction => 0);
    is(reap($first), 0, 'n1 is compacted') or diag output('first');
    my $read = post('read', sprintf '{"keys": ["%s"], "snapshot": "%s"}', key_of($kept[0]), $snapshot);
    ok(($read->{records}[0]{value} // '') eq value_of($kept[0]), 'the read snapshot is intact') or diag explain $read;
    is(reap($second), 0, 'so are n2 and n3') or diag output('second');
    like(output('second'), qr/^n2: .*B -> .*B\n(?:n3: [^\d].*\n)*n3: .*B -> .*B$/m, 'the sizes are printed');
    my ($result) = @{ decode_json(output('first') =~ s/^n1: .*\n//mgr) };
    cmp_ok($result->{before_bytes}, '>', 4 * $result->{file_bytes}, 'and given as JSON');

    kill 'KILL', $writer;
    reap($writer);
    my @acknowledged = output('writer') =~ /^ok (\S+) \d+\n/mg;
    unlike(output('writer'), qr/^(failed|unknown)/m, 'none of ' . @acknowledged . ' writes failed');
    my %listed = map { $_ => 1 } split /\n/, (cairn('ls', 'load/'))[1];
    is(scalar(grep { !$listed{$_} } @acknowledged), 0, 'and none is lost');
    is((cairn('put', 'flag', 'up'))[0], 0, 'a watched key changes');
    is(reap($watcher), 0, 'and the watch still reports it');
    is((cairn('put', key_of($kept[0]), value_of($kept[0])))[0], 0, 'the changed key is put back');

    my $load_bytes = 100 * keys %listed;    # with their overhead, so that their number does not matter
    for my $n ($cluster->nodes) {
        my $ratio = sprintf '%.2f', (file_bytes($n) - $load_bytes) / $data_bytes;
        cmp_ok($ratio, '<=', 1.5, "the file of n$n is $ratio times its data");
        is(metric($n, 'store_compaction_advised'), 0, 'and needs no compaction');
    }
    is(data_digest(), $expected, 'the data is unchanged');
};

subtest 'a cancel while the node gives way' => sub {
    my %commands;
    for my $n (2, 1) {    # n1 starts too, because n2 is stopped
        $cluster->shim($n, compaction => $WAIT_IN_COPY);
        $commands{$n} = spawn("both$n", cairn_command('compact', "n$n"));
        wait_until("n$n to copy", sub { files($n) =~ /compact/ }, $patience);
        kill $n == 2 ? 'STOP' : 'CONT', $cluster->pid(2);
    }
    my $loser = wait_until('one to give way', sub { (grep { output("both$_") =~ /^n$_: giving way/m } 1, 2)[0] }, 60);
    my $cancel = spawn('cancel', cairn_command(qw(compact --cancel), "n$loser"));
    wait_until('the request to cancel', sub { $cluster->log_text($loser) =~ /action=compact_cancel/ });
    $cluster->shim($_, compaction => 0) for 1, 2;
    isnt(reap($commands{$loser}), 0, 'it does not try again');
    is(reap($_), 0, 'the other commands succeed') for $commands{ 3 - $loser }, $cancel;
};

for my $step (sort { $steps{$a} <=> $steps{$b} } keys %steps) {
    subtest "n3 is killed $step" => sub {
        my $writer = spawn('writer', ($ENV{BUILD} // 'build') . '/t/writer', $cluster->endpoints, "kill$steps{$step}/", 10_000_000, 1, 60000);
        wait_until('the writer', sub { output('writer') =~ /^ok kill$steps{$step}/ });
        $cluster->shim(3, compaction => $steps{$step});
        my $command = spawn('killed', cairn_command('compact', 'n3'));
        is($cluster->reap(3, $patience), 'signal 9', 'it dies');
        kill 'KILL', $writer;
        reap($writer);
        $cluster->shim(3, compaction => 0);
        $cluster->start(3);
        is(reap($command), 1, 'the command fails');
        like(output('killed'), qr/n3 was restarted while it compacted/, 'and says why');
        $cluster->wait_back(3);
        is(files(3), 'data.mdb lock.mdb', 'no other file is left');
        my %listed = map { $_ => 1 } split /\n/, (cairn('ls', "kill$steps{$step}/"))[1];
        is(scalar(grep { !$listed{$_} } output('writer') =~ /^ok (\S+) \d+\n/mg), 0, 'no write is lost');
    };
}

subtest 'the replicas agree' => sub {
    wait_until('n3 to scrub all its replicas', sub { metric(3, 'scrubs') >= 17 }, $patience) if $mib <= 100;
    for my $n ($cluster->nodes) {
        unlike($cluster->log_text($n), qr/^\S+ error |replica_snapshots/m, "n$n met no error, and needed no repair");
    }
    $cluster->stop($_) for 1, 2;
    open my $in, '-|', bin('cairn'), '--endpoints', $cluster->address(3), qw(scan data/ --consistency stale) or die "scan: $!";
    is(Digest::MD5->new->addfile($in)->hexdigest, $expected, 'n3 alone has all data');
};

done_testing;
