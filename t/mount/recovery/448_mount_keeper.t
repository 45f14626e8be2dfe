#!/usr/bin/perl
# Shows how a mount with a keeper ends, and that a later worker has the mount's other features:
# it copes with an outage, stays with its cluster, and remembers deferred losses.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes);
use Cairn::MountReports qw(becomes);

my $cluster = start_cluster();
$cluster->cairn(qw(history keep app/ --for 1h));
$cluster->cairn(qw(put app/f stored));
my ($mount, $sh);

sub with_mount {
    my ($name, $with, $code) = @_;
    $mount = Cairn::Crashes->new(source => $cluster->endpoints . '/app', @$with);
    $sh    = new_shell($mount->root);
    subtest $name => $code;
    $sh->();
    Cairn::Mount::detach($mount->root, 1) if Cairn::Mount::is_mounted($mount->root);
    $mount->reap if $mount->keeper;
    return;
}

# Starts a command in the background, as $!, and waits until it waits for the mount.
sub start_blocked {
    my $pid = $sh->("$_[0] & echo \$!");
    return wait_until('a blocked call', sub { read_bytes("/proc/$pid/wchan") =~ /request|fuse/ });
}

my ($code, undef, $said) = run_command([ bin('cairn-fuse'), '-o', 'recover,at=1m', $cluster->endpoints, '/nonexistent' ]);
like("$code $said", qr/\A2 .*-o recover cannot be used with/, 'the option excludes at=');

with_mount 'SIGTERM', [ options => 'timeout=60s' ], sub {
    $mount->crash;
    my $writer = new_python($mount->root);
    $writer->('write(open("open", O_WRONLY | O_CREAT), b"kept")');
    kill 'TERM', $mount->keeper;
    is($mount->reap, 0, 'the keeper passes it on, and exits');
    ok(!Cairn::Mount::is_mounted($mount->root), 'it has unmounted');
    like(($cluster->cairn(qw(get app/open)))[1], qr/\Akept/, 'the worker has stored the open file');
    $writer->();
};

with_mount 'a killed keeper', [], sub {
    kill 'STOP', $mount->worker;
    kill 'KILL', $mount->keeper;
    $mount->reap;
    becomes(sub { $sh->('cat f') }, 'cat: f: Transport endpoint is not connected', 'it takes even a stopped worker along');
};

with_mount 'repeated crashes', [], sub {
    $mount->crash($_) for qw(KILL SEGV BUS KILL);
    $mount->lose_line('last')->();
    is($mount->reap, 1, 'the fifth ends the keeper');
    like($mount->log_text, qr/five crashes.*\n.*changes lost path=last/, 'it logs why, and the lost file');
    like($sh->('cat f'), qr/not connected/, 'the dead mount stays');
};

with_mount 'an outage', [], sub {
    my $root = $sh->('chmod 751 .; exec 3<>f; flock -s 3; stat -c %a .');
    $cluster->stop(1);
    start_blocked('cat unknown');
    $mount->crash;
    $sh->('victim=$!; disown; kill -KILL $victim');
    is($sh->('stat --cached=never -c %a .'), $root, 'the root keeps its attributes');
    is($sh->('df . >/dev/null; echo $?'), 0, 'df answers');
    is($sh->('flock -u 3 2>&1 | head -1'), 'EIO', 'a descriptor that has lost its lock fails without waiting');
    $sh->('exec 3<&-');
    becomes(sub { $sh->('test -e /proc/$victim; echo $?') }, 1, 'a killed caller is released');
    $cluster->start(1);
    is($sh->('cat f'), 'stored', 'the mount works once the cluster is back');
};

with_mount 'the past', [], sub {
    is($sh->('mkdir .cairn-snap/s; exec 3<.cairn-snap/s/f; cat .cairn-snap/s/f'), 'stored', 'a snapshot is open');
    $mount->crash;
    is($sh->('cat .cairn-snap/s/f; touch free'), 'stored', 'its paths work in the next worker');
    like($sh->('cat <&3 | wc -c; rm f'), qr/^0\nEIO\z/m, 'its descriptor fails, and that stops the mount');
};

with_mount 'deferred closes', [ options => 'writeback,timeout=60s' ], sub {
    my $root = $mount->root;
    $sh->('mkdir tree');
    $mount->lose_line('tree/file', 'O_TRUNC')->();
    $mount->crash;
    my $other = new_shell('/');
    is($mount->login('mv tree done'), 'EIO', 'nobody can publish the tree');
    is($other->("sync $root"), 'EIO', "another session learns of the user's loss");
    is($mount->accept_losses . $other->("echo again >$root/tree/file; mv $root/tree $root/done"), '', 'and can accept and repair it');
    $other->();
};

subtest 'a hidden writer' => sub {
    my $hidden = Cairn::Crashes->new(source => $cluster->endpoints . '/app', launcher => [qw(unshare --pid --fork --kill-child)]);
    {
        local $hidden->{pid} = $hidden->worker;    # the child of unshare is the keeper
        $hidden->lose_line('hidden')->();
    }
    is($hidden->login('rm f'), 'EIO', 'its loss stops the mount');
    is($hidden->accept_losses . $hidden->login('echo again >hidden'), '', 'until it is accepted');
    is($hidden->unmount, 0, 'the mount ends well');
};

subtest 'before the cluster has answered' => sub {
    $cluster->stop(1);
    my $early = Cairn::Crashes->new(source => $cluster->endpoints . '/app', options => 'nowait');
    $sh = new_shell('/');
    start_blocked('cat ' . $early->path('f'));
    $early->crash;
    $cluster->start(1);
    is($sh->('wait $!'), 'stored', 'a waiting call outlasts the crash');
    $sh->();
    is($early->unmount, 0, 'the mount ends well');
};

with_mount 'another cluster at the same address', [ options => 'soft,timeout=2s' ], sub {
    $cluster->stop(1);
    rename $cluster->folder(1), $cluster->folder(1) . '.old' or die "rename: $!";
    $cluster->start(1);
    $cluster->wait_ready(1);
    is(($cluster->cairn(qw(put app/f foreign)))[0], 0, 'it works');
    $mount->crash;
    like($sh->('cat f'), qr/EIO|Protocol error/, 'but the next worker does not use it');
};

done_testing;
