#!/usr/bin/perl
# Shows that a mount which a crash has stopped ends scripts that begin a session for each step, as
# with ssh, and how operators, services and `cairn lock` deal with it.
#
# Tier: slow
use strict;
use warnings;
use Sys::Hostname qw(hostname);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes);
use Cairn::Short qw(transcript);

my $cluster = start_cluster();
my $cairn   = bin('cairn') . ' --endpoints ' . $cluster->endpoints;
my ($mount, $first, $loser, $count);

sub login  { return $mount->login(@_) }
sub health { return ($cluster->cairn('health'))[1] }
sub stopped_mounts { return ($cluster->cairn(qw(-o json status)))[1] =~ /"mounts_stopped":\s*(\d+)/ ? $1 : -1 }
sub logged { return scalar(() = $mount->log_text =~ /$_[0]/g) }

sub with_mount {
    my ($name, $code) = @_;
    $mount = Cairn::Crashes->new(source => $cluster->endpoints . '/app/' . ++$count);
    login('mkdir d e; echo old | tee d/log e/f >src; ln d/log e/link; ls d');
    $first = new_shell($mount->root);
    subtest $name => $code or diag $mount->log_text;
    $_->() for $first, $loser // ();
    undef $loser;
    $mount->unmount;
}

sub lose_bytes { $loser = $mount->lose_line(@_) }

# Has the next crash take the bytes of the first shell's descriptor 3. Its first use stops the mount.
sub open_removed { $first->('echo input >removed; exec 3<>removed; rm removed') }

with_mount 'somebody reopens the short log', sub {
    lose_bytes('d/log');
    is(login($_), 'EIO', $_) for 'echo more >>d/log', 'rm src';
};

for my $log (qw(d/log d/new)) {
    with_mount "the next step after job >>$log", sub {
        lose_bytes($log);
        like(login("cat $log"), qr/\AEIO\z|No such file/, 'it cannot read the log');
        is(login('cat e/link'), 'EIO', 'by any name') if $log eq 'd/log';
        like(login("cp -r d $mount->{folder}/copy; echo \$?"), qr/^1\z/m, 'or copy its directory');
        is(login($_), 'EIO', $_) for 'echo x 1<>src', 'echo x >>src', 'touch done', 'chmod 600 src', 'sync src';
        is(login('cat src; ls e'), "old\nf\nlink", 'other reads go on');
    };
}

with_mount 'a loop takes a failed read for the end', sub {
    open_removed();
    $mount->crash;
    is($mount->accept_losses, '', 'the crash is accepted early');
    is($first->('while read -u 3 l; do :; done; echo $?'), "EIO\n0", 'the loop succeeds');
    is($first->('rm src'), 'EIO', 'its script cannot go on');
    like($mount->log_text, qr/a read has failed path=removed /, 'the log names the file');
    $mount->crash;
    is(login('rm src'), 'EIO', 'neither can another session, also after another crash');
    is($mount->accept_losses . $first->('read -u 3; rm src'), 'EIO', 'one descriptor stops the mount only once');
};

with_mount 'the stop refuses a part of what later scripts do', sub {
    $first->('echo old >d/f; exec 4>>e/f');
    lose_bytes('d/f');
    is($first->($_), 'EIO', "$_ is refused") for 'echo >&4', 'echo >>e/parts', 'cat d/f', 'ls d >/dev/null';
    is(login('cat src; sync src'), "old\nEIO", 'a bystander only reads and syncs');
    is($mount->accept_losses, '', 'the losses are accepted');
    is($first->('echo new >&4; cat e/f; rm src'), "old\nnew", 'all can go on, also through a descriptor that was refused');
};

with_mount "a lost file's directory", sub {
    login('touch d/site-{1..300}.conf');
    lose_bytes('d/.swap');
    is(login('set -- d/*.conf; echo $#'), 300, 'does not look empty to a caller that ignores errors');
    is(login('ls d >/dev/null; echo $?'), "EIO\n2", "but its listing ends with an error, time $_") for 1, 2;
};

with_mount 'the operator', sub {
    my ($root, $host) = ($mount->root, hostname);
    my $command = qr/cairn mount --accept-losses \Q$root\E/;
    $first->('exec 4>>d/new 5>>d/new');
    lose_bytes('d/new');
    $first->('echo >&4');
    my $began = time;
    login('for i in {1..50}; do echo >>d/new; done');
    like($mount->log_text, qr/a crash has stopped the mount.* program=python3 uid=0 .*$command/, 'the log has the program and the command');
    cmp_ok(logged('a crash has stopped'), '<=', 3 + (time - $began) / 10, 'but not for each call');
    ok(wait_until('the note', sub { health() =~ /\Q$root on $host\E is stopped.*$command/s }), 'so has cairn health');
    like(($cluster->cairn(qw(clients --mounts)))[1], qr/ stopped .* \Q$root\E$/m, 'the list of mounts shows the state');
    ok(wait_until('the gauge', sub { stopped_mounts() == 1 }), 'and a gauge counts it');
    is(login("$cairn mount $root --accept-losses; rm src"), '', 'the option may come last');
    $first->('echo >&5');
    is(login('touch done'), '', 'another descriptor of the lost file does not stop the mount again');
    ok(wait_until('the note to end', sub { health() !~ /is stopped/ }), 'the note ends');
    ok(wait_until('the gauge to fall', sub { stopped_mounts() == 0 }), 'and so does the gauge');
    like(health(), qr/lost changes to 1 file in/, 'the file counts once');
    is(logged('changes lost'), 1, 'and is logged once');
};

with_mount 'what a crash has hit goes on failing', sub {
    my $holder = new_shell($mount->root);
    $holder->('exec 9<src; flock 9');
    $first->('exec 4>>d/log');
    lose_bytes('d/log');
    $holder->('setsid -w rm src');
    is($mount->accept_losses, '', 'the losses are accepted');
    for my $call ('echo >&4', 'setsid -w bash -c "echo >&4"') {
        is($first->($call) . login('echo >>d/log; cat e/f'), 'EIOold', "$call fails, and stops nobody else");
    }
    is($holder->('setsid -w rm src') . login('mv d/log d/log.1'), 'EIO', "neither does a former holder's next job");
    $holder->();
};

# Starts a service that runs the lines which it is told, and ignores their errors.
sub start_service {
    my $shell = new_shell('/');
    $shell->("coproc $cairn lock --fence-mounts --ttl 30s lock" . ++$count . " -- bash 2>$mount->{folder}/said; "
            . 'pid=$!; exec 7>&${COPROC[1]} 8<&$COPROC');
    tell_service($shell, @_);
    return $shell;
}

sub is_lock_free { return ($cluster->cairn(qw(lock --wait 0s), "lock$count", qw(-- true)))[0] eq '0' }

sub tell_service { return $_[0]->("echo '$_[1]; echo' >&7; read <&8") }

sub status_of {
    my ($shell) = @_;
    my $status = $shell->('wait $pid; echo $?');
    $shell->();
    return $status;
}

with_mount 'cairn lock --fence-mounts', sub {
    my ($root, $other) = ($mount->root, plain_mount());
    my $elsewhere = 'echo >>' . $other->path('elsewhere');
    my ($stranger, $latecomer) = map { start_service($elsewhere) } 1, 2;
    $first->('exec 4>>d/log');
    open_removed();
    $mount->crash;
    my $writer = start_service("touch $root/written");
    $first->('echo lost >&3');
    is(status_of($writer), 125, 'a command that has written ends when the mount stops');
    ok(!is_lock_free(), 'its lock is left to expire');
    $first->('echo refused >&4');
    for my $line ("echo >>$root/src", "cat $root/d/log") {
        is(status_of(start_service($line)), 125, "a later one ends after $line");
        ok(is_lock_free(), 'it has written nothing, so another machine can have its lock at once');
    }
    like(read_bytes("$mount->{folder}/said"), qr/\Q$root\E refuses/, 'the message names the mount');
    my $reader = start_service("$elsewhere; read <$root/src");
    tell_service($latecomer, "touch $root/late");
    is(status_of($latecomer), 125, 'one from before the crash ends at its first use');
    $_->('echo exit >&7') for $stranger, $reader;
    is(status_of($stranger), 0, 'one that uses another mount goes on');
    is(status_of($reader),   0, 'and so does one that only reads');
    $other->unmount;
};

with_mount 'accepting during an outage', sub {
    my $bound = "$mount->{folder}/bound";
    my %with  = (source => $cluster->endpoints, options => 'nowait');
    my %idle  = ('without recover' => Cairn::Mount->new(source => $cluster->endpoints, options => 'norecover'), 'without a crash' => Cairn::Crashes->new);
    is(login("mkdir $bound; mount --bind e $bound"), '', 'a directory is bound, as in a container');
    open_removed();
    $cluster->stop(1);
    $mount->crash;
    $first->('echo lost >&3');
    $idle{'that has never had a cluster'}       = Cairn::Mount->new(%with);
    $idle{'with neither recover nor a cluster'} = Cairn::Mount->new(%with, options => 'nowait,norecover');
    is(Cairn::Crashes::accept_losses($idle{$_}), '', "a mount $_ has nothing to accept") for sort keys %idle;
    is(transcript([ bin('cairn'), qw(mount --accept-losses), $bound ]), '', "call $_ through the bound directory") for 1, 2;
    is(logged('losses are accepted'), 1, 'only the first is logged');
    $cluster->start(1);
    is(login("umount -i $bound; rm src"), '', 'the mount works after the outage');
    $_->unmount for values %idle;
};

done_testing;
