#!/usr/bin/perl
# Shows that `cairn dev` reports a dead mount as failed, with the end of its log, and that the next
# `dev up` replaces it. One cairn-fuse is killed. Another is a stand-in that fails after mounting.
# A mount keeps the options of --mount-options until `dev down`.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Logs qw(keep_logs);
use Cairn::Mount qw(can_mount read_bytes write_bytes);
use Cairn::Short qw(must_run);

plan skip_all => 'needs /dev/fuse and root' if !can_mount() || $> != 0;
Cairn::Mount::hide_others();
my $temp = tempdir(CLEANUP => 1);
my $dir  = "$temp/dev";

# Returns the status and the output.
sub dev {
    my ($exit, $out, $err) = run_command([ "$temp/cairn", 'dev', @_, '--dir', $dir ], timeout => 120);
    return "$exit $out$err";
}

END {
    local $?;
    if ($dir) {
        keep_logs('dev', glob "$dir/log/*");
        dev('destroy');
    }
}

must_run([ 'cp', bin('cairn'), bin('cairnd'), $temp ]);
write_bytes("$temp/cairn-fuse", <<'END');
#!/bin/sh
exec 7<>/dev/fuse
mount -i -t fuse.cairn -o fd=7,rootmode=40000,user_id=0,group_id=0 stand-in "$3"
sleep 1
echo 'cairn-fuse: the cause' >&2
exit 1
END
chmod 0755, "$temp/cairn-fuse";

my ($port) = free_ports(1);
like(dev(qw(up --nodes 1 --mount --port-base), 30000 + $port % 2000), qr/\A1 .*^  mount [^\n]* failed\n.*the cause/ms,
    'dev up reports a failure after mounting');
unlike(read_bytes('/proc/self/mounts'), qr/\Q$dir\E/, 'and leaves no dead mount');
like(dev('status'), qr/\A0 .*^  mount [^\n]* failed\n.*the cause/ms, 'dev status reports it too');
like(dev('up'), qr/\A0 .* failed$/ms, 'without --mount, the failure is not that of dev up');

must_run([ qw(ln -sf), abs_path(bin('cairn-fuse')), "$temp/cairn-fuse" ]);
for my $options (['--mount'], []) {
    my ($pid) = dev('up', '--mount') =~ /\A0 .*^  mount [^\n]* running  pid (\d+)/ms or die 'no mount';
    write_bytes("$dir/mnt/file", $pid);
    open my $user, '<', "$dir/mnt/file" or die $!;
    kill 'KILL', $pid;
    ok(wait_until('the failure', sub { dev('status') =~ /^  mount .* failed$/m }), 'a killed mount has failed');
    like(dev('up', @$options), qr/^  mount [^\n]* failed.*it is in use/ms, 'it stays while a program uses it');
    close $user;
    like(dev('up', @$options), qr/\A0 .*^  mount [^\n]* running/ms, "dev up @$options replaces it");
    is(read_bytes("$dir/mnt/file"), $pid, 'by one that works');
}

must_run([ 'umount', "$dir/mnt" ]);
must_run([ bin('cairn-fuse'), read_bytes("$dir/env") =~ /CAIRN_ENDPOINTS='(.*)'/, "$dir/mnt" ]);
my $device = (stat "$dir/mnt")[0];
open my $held, '<', "$dir/mnt/file" or die $!;
unlike(dev('up'), qr/failed/, "the user's own mount in that place has not failed");
is((stat "$dir/mnt")[0], $device, 'and stays');
close $held;

dev('down');
unlike(dev('status') . dev('up'), qr/^  mount /m, 'dev down ends the mount for good');

# Returns the mount's process and its options.
sub up {
    my ($pid) = dev('up', @_) =~ /\A0 .*^  mount [^\n]* running  pid (\d+)/ms or die 'no mount';
    return ($pid, read_bytes("/proc/$pid/cmdline") =~ /\0-o\0([^\0]*)/ ? $1 : 'none');
}

my $given = 'nowait,ac';
my ($keeper, $options) = up('--mount-options', $given);
is($options, $given, '--mount-options mounts with those options');
like(dev(qw(up --mount-options noac)), qr/\A0 .*keeps its options/s, 'a running mount does not take others');
kill 'KILL', must_run([ qw(pgrep --parent), $keeper ]) =~ /(\d+)/;
wait_until('the recovery', sub { read_bytes("$dir/log/mount.log") =~ /the mount has recovered/ });
like(dev('status'), qr/^  mount .* running  pid $keeper$/m, 'a crash of its worker is no failure');
for my $words (['--mount'], []) {
    kill 'KILL', $keeper;
    wait_until('the failure', sub { dev('status') =~ /^  mount .* failed$/m });
    ($keeper, $options) = up(@$words);
    is($options, $given, "after its keeper is killed, dev up @$words keeps the options");
    is(write_bytes("$dir/mnt/file", 'again'), 1, 'and the mount works');
}
dev(qw(kill n1));
like(dev('status'), qr/^  mount .* running/m, 'dev status does not wait for the cluster');
like(dev('down'), qr/\A0 stopped/, 'nor does dev down');
unlike(read_bytes('/proc/self/mounts'), qr/\Q$dir\E/, 'which leaves no mount');
is((up('--mount'))[1], 'none', 'after that, --mount alone has no options');

dev('down');
like(dev(qw(up --mount-options timeout=soon)), qr/\A1 .* failed\n.*see \S+mount\.log/s, 'a wrong option fails the mount');
like(read_bytes("$dir/log/mount.log"), qr/soon/, 'its log names the option');
is((up(qw(--mount-options noac)))[1], 'noac', 'and can be corrected');

done_testing;
