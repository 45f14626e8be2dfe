#!/usr/bin/perl
# Shows that a crash that loses bytes stops the scripts that wait for a writer in another session,
# and how a mount returns to normal. The test plays sshd: none of its shells descends from another.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes);
use Cairn::Short qw(cairn);

my $cluster = start_cluster();
my $cairn   = bin('cairn') . ' --endpoints ' . $cluster->endpoints;
my ($mount, $writer, $waiter, $count);
cairn(qw(history keep app/ --for 1h));

sub login { return $mount->login(@_) }

sub with_mount {
    my ($name, $code, @with) = @_;
    $mount = Cairn::Crashes->new(source => $cluster->endpoints . '/app/' . ++$count, @with);
    login('mkdir d; echo old | tee d/old >src');
    ($writer, $waiter) = map { new_shell($mount->root) } 1, 2;
    subtest $name => $code or diag $mount->log_text;
    $_->() for $writer, $waiter;
    $mount->unmount;
}

# Starts a command in the writer's shell. The worker dies between its `echo` and its `read`.
sub run_through_crash {
    my ($command) = @_;
    $writer->("coproc { $command; } 2>$mount->{folder}/said; pid=\$!; read <&\$COPROC");
    $mount->crash;
    return $writer->('echo >&${COPROC[1]}; wait $pid; echo $?') . ' ' . read_bytes("$mount->{folder}/said");
}

my @destroying = ('rm src', ': >src', 'truncate -s 0 src', 'mv src done', 'mv d/old src', 'mv d e');
for my $out (qw(d/old d/new)) {
    with_mount "job >$out", sub {
        $mount->lose_line($out, 'O_TRUNC')->();
        is($waiter->($_), 'EIO', "an older session: $_") for 'rm src', 'touch done', 'sync .', 'sync d';
        like($waiter->('tar cf - d 2>&1 >/dev/zero'), qr/EIO/, 'it cannot archive the directory');
        is($waiter->('cat src'), 'old', 'it can read other files');
        like($mount->log_text, qr/stopped the mount, because it hit program=python3 uid=0/, 'the log names the writer');
        for my $crashes (1, 2) {
            is(login($_), 'EIO', "a session after crash $crashes: $_") for @destroying, "echo >>$out", 'sync .';
            like(login("gzip $out"), qr/EIO|No such file/, 'it cannot use the output');
            $mount->crash if $crashes == 1;
        }
        is(login("echo again >$out"), 'EIO', 'the job cannot be repeated yet');
        is($mount->accept_losses . login("echo again >$out; rm src"), '', 'but it can once the losses are accepted');
        is($waiter->("cat $out; touch done"), 'again', 'and the older session goes on');
    };
}

with_mount 'accepting', sub {
    $mount->lose_line('d/old', 'O_TRUNC')->();
    chmod 0755, $mount->{folder};
    like(login("setpriv --reuid 65534 /proc/self/fd/5 mount --accept-losses . 5<" . bin('cairn')), qr/only root/, 'another user may not');
    like(login("$cairn mount --accept-losses /"), qr/not a Cairn mount/, 'another file system is an error');
    like(login("$cairn mount --accept-losses; echo \$?"), qr/^2\z/m, 'so is a missing argument');
    is($waiter->("$cairn mount --accept-losses ."), '', 'an older session may');
    is(login("setpriv --reuid 65534 /proc/self/fd/5 mount --accept-losses . 5<" . bin('cairn')), '', 'anybody may if there is nothing to accept');
    $mount->crash;
    is($waiter->('cat d/old; mv d e; mv e/old src'), 'old', 'the stored files are usable, also after another crash');
}, options => 'allow_other';

with_mount 'a service with a log and a database', sub {
    my $sql = q{python3 -ISc 'import sqlite3, sys; sqlite3.connect("db").executescript(sys.argv[1])'};
    login("$sql 'pragma journal_mode = persist; create table t (a)'");
    $mount->lose_line('d/old')->();
    is($waiter->('cat d/old; rm d/old'), "EIO\nEIO", 'an older session cannot use the log');
    is(login("$sql 'select * from t'"), '', 'the database can be read');
    is($mount->accept_losses . login("$sql 'insert into t values (1)'; echo back >>d/old; tail -n 1 d/old"), 'back', 'a restarted service accepts the losses, and has both');
    is(login('mv d/old d/old.1'), '', 'the log can then be rotated');
};

with_mount 'a failed read in another session', sub {
    $writer->('echo input >in; exec 3<>in; rm in');
    $mount->crash;
    is($waiter->('touch free; exec 3>>d/old'), '', 'nobody is stopped while the crash has had no effect');
    like($writer->('cat <&3 | wc -c && rm src'), qr/^0\nEIO\z/m, "the reader's script cannot go on");
    is($waiter->('rm src'), 'EIO', 'and neither can another');
    is($waiter->('echo refused >&3') . login('cat d/old'), 'EIOEIO', 'a file that lacks a refused write counts as lost');
};

with_mount 'a replacement that the stop has torn', sub {
    $writer->('echo input >in; exec 3<>in; rm in');
    $mount->crash;
    my $rewriter = new_python($mount->root);
    $rewriter->('fd = open("d/old", O_WRONLY | O_TRUNC); write(fd, b"half")');
    $writer->('read -u 3');
    $rewriter->($_) for 'write(fd, b"refused")', 'close(fd)';
    wait_until('its copy', sub { $mount->log_text =~ /changes saved/ });
    $mount->crash;
    is($mount->accept_losses . login('cat d/old; mv d/old report'), "old\nEIO", 'it is not published, even after a crash and an acceptance');
    $rewriter->();
};

# The job waits at its `echo` with a change that the mount stores only after five seconds.
my $job = q{perl -e '$| = 1; open my $f, "+<", shift or die; syswrite $f, "x"; print "\n"; <STDIN>; syswrite $f, "y"'};

with_mount 'make', sub {
    login("cat >job <<'END'\n$job o\nEND\n" . q{printf '.DELETE_ON_ERROR:\no:\n\techo 0 >o; sh job; sync o\n' >Makefile});
    like(run_through_crash('MAKEFLAGS= make -s'), qr/\A2 /, 'it fails');
    is(login('cat o'), 'EIO', 'nobody can use its partial target');
    like($mount->log_text, qr/changes lost path=o /, 'which the log names');
};

with_mount 'cairn run', sub {
    login("cat >job <<'END'\n$job src; $cairn mount --accept-losses .\nEND");
    like(run_through_crash("$cairn run -- sh job"), qr/\A125 (?!.*not stored all changes yet).*may be lost/s,
        'it reports the loss, although that is accepted');
    like(run_through_crash("$cairn run -- sh -c 'exec 3>>out; echo; read x; echo kept >&3'"), qr/\A0 /, 'but not a crash that loses nothing');
};

with_mount 'cairn lock', sub {
    my $lock = sub { run_through_crash("$cairn lock $_[0] -- sh -c '$_[1]; true'") };
    is($lock->('a', 'echo; read x'), '0 ', 'a command that does not use the mount succeeds');
    like($lock->('b', 'touch f; echo; read x'), qr/\A125 /, 'one that has written fails');
    like($lock->('c', 'echo; read x; cat src'), qr/\A125 /, 'so does one that was refused');
};

with_mount 'tail -F', sub {
    my $said = "$mount->{folder}/tail";
    my $pid  = $writer->(": >$said; tail -s 0.1 --max-unchanged-stats=9999 -F src >$said 2>&1 & echo \$!");
    wait_until('tail to wait', sub { read_bytes("/proc/$pid/wchan") =~ /nanosleep/ });
    $mount->crash;
    login('echo more >>src');
    ok(wait_until('the next line', sub { read_bytes($said) =~ /more/ }), 'it follows the file');
    is($writer->('touch free; { kill $!; wait; } 2>/dev/null'), '', 'its shell can write');
};

done_testing;
