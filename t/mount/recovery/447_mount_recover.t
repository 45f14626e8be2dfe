#!/usr/bin/perl
# Shows who may go on after the worker of `-o recover` has died, and who is stopped. Shells in
# sessions of their own stand still at the critical points while the test kills the worker.
#
# Tier: slow
use strict;
use warnings;
use JSON::PP qw(decode_json);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes);
use Cairn::MountReports qw(becomes);

my $cluster = start_cluster();
my $mount   = Cairn::Crashes->new(source => $cluster->endpoints . '/app');
my $cairn   = bin('cairn') . ' --endpoints ' . $cluster->endpoints;
my %sh      = map { $_ => new_shell($mount->root) } qw(idle logger reader holder sharer waiter mapper run service);

sub report { return decode_json(($cluster->cairn(qw(clients --mounts -o json)))[1])->{mounts} }

$cluster->cairn(qw(history keep app/ --for 1h));
is($sh{idle}->('mkdir d nested; for f in out src log in map lock shared d/f; do echo old >$f; done; ln d/f link; '
        . 'head -c 3000000 /dev/urandom >large; md5sum large >sum; ln -s d/f symlink; mv d e; ln -s e d; '
        . 'mount -t tmpfs none nested; echo local >nested/f; cd e'), '', 'the files are made');
my $numbers = $sh{idle}->('stat -c %i . f ../link');
wait_until('the first report', sub { @{ report() } });
my $id = report()->[0]{id};

$sh{logger}->('exec 3>>log');
$sh{reader}->('exec 3<>in');
$sh{holder}->('exec 9<lock; flock 9');
$sh{sharer}->('exec 9<shared; flock -s 9');
$sh{waiter}->('exec 9<lock');
$sh{mapper}->(q{coproc python3 -c 'import fcntl, mmap, os; f = os.open("map", os.O_RDWR); fcntl.lockf(f, fcntl.LOCK_SH, 1); m = mmap.mmap(f, 0); m[0] = 65; print(); input()'; read <&$COPROC});
$sh{run}->("coproc $cairn run -- sh -c 'echo; read x; echo late >labelled' 2>$mount->{folder}/run; read <&\$COPROC; pid=\$!");
$sh{service}->("coproc $cairn lock --fence-mounts service -- sh -c 'echo; read x' 2>/dev/null; read <&\$COPROC; pid=\$!");

my $job = $mount->lose_line('out', 'O_TRUNC');
like($mount->log_text, qr/changes lost path=out reason=crash/, 'the log names the file that lost changes');
is($sh{idle}->('cat f ../link ../symlink ../nested/f'), "old\nold\nold\nlocal", 'a working directory, links and a nested mount survive');
$mount->crash('ABRT');
is($sh{idle}->('stat -c %i . f ../link'), $numbers, 'the inode numbers stay after a second crash');
is($sh{idle}->('umount ../nested; cd ..; md5sum -c sum'), 'large: OK', 'a bystander can read');
is($mount->login('echo new >e/f'), 'EIO', 'nobody can write');

is($mount->login("cat out; rm src; mv out report; sync ."), "EIO\nEIO\nEIO\nEIO", 'nobody can read or publish that file');
is($sh{$_}->('cat src; rm src'), "EIO\nEIO", "the $_ of a lock is stopped") for qw(holder sharer);
is($mount->accept_losses . $mount->script('echo again >out; cat out'), "again\n", 'after an acceptance, it can be written again');
is($job->($_), 'EIO', "the descriptor that lost bytes fails $_") for 'write(fd, b"x")', 'fsync(fd)', 'close(fd)';
is($sh{logger}->('echo line >&3; cat log'), "old\nline", 'a writer without changes goes on');
is($sh{reader}->('cat <&3'), 'old', 'and so does a reader');
$sh{mapper}->('echo >&${COPROC[1]}; wait');
like($mount->log_text, qr/changes lost path=map /, 'a changed mapping counts as lost bytes');
is($sh{idle}->('echo new >e/f; cat link'), 'new', 'the bystander writes, without another acceptance');
is($sh{holder}->('flock 9; rm src'), "EIO\nEIO", 'a lost lock cannot be taken again');
is($sh{$_}->('cat src; rm src'), "EIO\nEIO", "the $_ stays stopped") for qw(holder sharer);
is($sh{waiter}->('flock 9 && cat src'), 'old', 'another descriptor of the file gets the lock');
$sh{$_}->('exec 9<&-') for qw(holder sharer waiter);
becomes(sub { $sh{holder}->('flock lock cat src') }, 'old', 'after the close, it can lock again');
is($sh{service}->('wait $pid; echo $?'), 125, 'cairn lock --fence-mounts ends its command');
$sh{run}->('echo >&${COPROC[1]}; wait $pid');
like(read_bytes("$mount->{folder}/run"), qr/labelled/, 'cairn run still knows its changes');

becomes(sub { join ' ', map { @$_{qw(id state recoveries lost_files)} } @{ report() } }, "$id mounted 2 3", 'the same mount reports its recoveries');
like(($cluster->cairn(qw(clients --mounts)))[1], qr/CRASHES  LOST .*\n.* 2 +3  \//, 'the table has them');
like(($cluster->cairn('health'))[1], qr/has lost changes to 3 files in a crash/, 'cairn health notes the losses');

$_->() for $job, values %sh;
is($mount->unmount, 0, 'the keeper exits after an unmount');
is_deeply(report(), [], 'and the mount leaves the list');
done_testing;
