#!/usr/bin/perl
# Runs `cairn mount --boot` and `cairn umount --boot` with the real mount(8) and a stand-in for
# systemctl: on untidy fstabs, with settings that a boot lacks, and with a failure at each step.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::BootHost qw(become_boot_host);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Mount qw(read_bytes write_bytes);

become_boot_host();
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)], timeout => '60s');
my $address = $cluster->endpoints;
my ($line, $recipe) = (read_bytes('mk/man/cairn-fuse.1') =~ s/\\-/-/gr) =~ m{^(:/app /mnt/app cairn (\S+) 0 0\n)}m
    or die 'the manual page has no line for fstab';
my $mount  = 'cairn mount --boot :/app /mnt/app';
my $umount = 'cairn umount --boot /mnt/app';

# Returns the status and the output.
sub sh {
    my ($script) = @_;
    return join ' ', (run_command([ qw(env -i -C /mnt PATH=/run/bin:/usr/sbin:/usr/bin sh -ec), "exec 2>&1; $script" ]))[ 0, 1 ];
}

sub must { my $result = sh(@_); $result =~ s/\A0 // or die "$_[0]: $result"; return $result }
sub fstab { return read_bytes('/etc/fstab') }

sub machine_state {
    return sh('cat /etc/fstab; ls /etc/fstab*; grep " /mnt" /proc/mounts; find /mnt -xdev -exec lsattr -d {} +');
}

sub is_refused {
    my ($command, $status, $message) = @_;
    my $before = machine_state();
    like(sh($command), qr/\A$status .*$message/s, "refused: $command");
    is(machine_state(), $before, 'and nothing has changed');
}

# Runs $script in place of the next `systemctl $verb`, and then that too, unless the script exits.
sub before_systemctl {
    my ($verb, $script) = @_;
    write_bytes('/run/bin/systemctl', qq(#!/bin/sh\nif [ \$1 = $verb ]; then rm \$0; $script; fi\nexec /usr/bin/systemctl "\$@"\n));
    chmod 0755, '/run/bin/systemctl';
}

system(qw(install -D -m 755), bin('cairn'), '/run/bin/cairn') == 0 or die 'cannot install cairn';
must("umask 077; echo CAIRN_ENDPOINTS=$address >/etc/cairn/client.env; cairn put app/f hello");

subtest 'there and back' => sub {
    my $others = "# caf\xe9\r\n\n #:/old /mnt/app cairn hard 0 0\nbroken\nUUID=1\tnone  swap sw\nn:/a /mnt/app2 nfs rw 0 0";
    write_bytes('/etc/fstab', $others);
    must('cd /etc; mv fstab fstab.real; ln -s fstab.real fstab; chgrp 4 fstab; chmod 664 fstab');
    like(sh("umask 077; $mount"), qr/\A0 .*\n  \Q$line\E\z/, 'the line is printed');
    is(fstab(), "$others\n$line", 'and added after a last line without a line feed');
    is(must('readlink /etc/fstab; stat -Lc "%a %g" /etc/fstab'), "fstab.real\n664 4\n", 'link, mode and group stay');
    is(must('cat app/f; ln -s app link'), 'hello', 'the keys are mounted');
    my $before = machine_state();
    like(sh("cairn mount $_"), qr/\A0 .*already/, "repeated as $_")
        for '--boot :/app/ /mnt//app/', ':/app link --boot', '--boot -ohard,inplace -- :/app ../mnt/./app';
    is(decode_json(must('cairn -o json mount --boot :/app app'))->{unit}, 'mnt-app.mount', 'and with JSON');
    is(machine_state(), $before, 'which changes nothing');
    is_refused("$mount -o ro", 4, qr/different line.*\Q$line\E.*,ro 0 0.*$umount/s);
    is_refused('cairn mount --boot :/other app', 4, 'different line');
    is_refused("cd app; $umount", 1, qr/busy.*stays in/s);
    is_refused('cairn umount --boot app2', 1, 'not a Cairn mount');
    like(sh('umount app; touch app/stray'), qr/not permitted/, 'the bare directory is protected');
    must('mount -t tmpfs other app');
    is_refused($mount,  4, 'other is already mounted');
    is_refused($umount, 1, 'type tmpfs');
    like(sh("umount app; $mount; cat app/f"), qr/\A0 .*hello\z/s, 'an existing line is mounted');
    like(sh('cairn umount --boot link/; rm link; rmdir app'), qr/\A0 .*again: sudo $mount$/s, 'umount reverses it');
    is(fstab(), "$others\n", 'and leaves the other lines');
    is_refused($umount, 3, 'no line');
    is(must("rm /etc/fstab*; $mount >/dev/null; cat /etc/fstab"), $line, 'a missing fstab is created');
    must("$umount; rmdir app");
};

subtest 'refusals' => sub {
    my $as_user = 'setpriv --reuid 65534 --regid 65534 --clear-groups';
    is_refused("$as_user $mount",  1, qr/needs root.*\n\Q$line\E\z/);
    is_refused("$as_user $umount", 1, 'needs root');
    for ([ '/run/systemd', qr/needs systemd.*\n\Q$line\E\z/ ], [ '/sbin/mount.cairn', 'install the package' ]) {
        is_refused("mv $_->[0] $_->[0].away; $mount", 1, $_->[1]);
        must("mv $_->[0].away $_->[0]");
    }
    must('mkdir full; touch full/.hidden /etc/systemd/system/mnt-own.mount; ln -s loop loop');
    is_refused("cairn mount --boot :/app $_", 4, 'not an empty directory') for qw(full full/.hidden);
    is_refused('cairn mount --boot :/app own', 4, 'would override');
    is_refused("cairn mount --boot $_", 2, 'mount point') for '', ':/app', "$address/app", ':/app ""', 'loop', 'a b c', '"a "';
    is_refused("cairn mount --boot $_ app", 2, 'SOURCE') for qw(app /app "");
    is_refused('cairn mount --boot ' . 'a-' x 60, 2, 'too long');
    is_refused("$mount $_", 2, 'cannot be used') for '-f', '-o noauto', '-o hard,stale', '-o x-systemd.after=cairnd.service';
    is_refused("$mount -o token=secret", 2, 'unknown option');
    is_refused("$mount -o $_", 2, 'next boot') for qw(credentials=/dev/stdin rescue=/tmp rescue=app/saved);
    is_refused("$mount -o client_file=/etc/absent", 2, '/etc/absent');
    must('rm -r full loop');
};

subtest 'mounts that depend on it, and a dead one' => sub {
    must($mount);
    is_refused('cairn mount --boot :/inner app/inner', 4, 'inside the Cairn mount /mnt/app,');
    for my $other ('/mnt/app/sub /srv none bind 0 0', 'none /mnt/app/tmp tmpfs defaults 0 0') {
        write_bytes('/etc/fstab', "$line$other\n");
        is_refused($_, 4, $other) for $mount, $umount;
    }
    write_bytes('/etc/fstab', $line);
    kill 'KILL', split ' ', must('pgrep --ns $$ --nslist mnt -x cairn-fuse');
    like(sh($mount), qr/\A1 .*has died.*systemctl restart mnt-app.mount/, 'a dead mount is no success');
    must("$umount; rmdir app");
};

subtest 'the defaults' => sub {
    my $released = $line =~ s/nowait,/hard,inplace,nowait,recover,/r;
    write_bytes('/etc/fstab', $released);
    like(sh("$mount; cat app/f"), qr/\A0 .*hello\z/s, 'the line of 0.7.0 counts as the same, and mounts');
    is(fstab(), $released, 'it stays as it is');
    is_refused("$mount -o soft", 4, 'different line');
    like(must($umount), qr/again: sudo $mount$/, 'the printed command repeats no default');
    like(must("$mount -o $_; $umount"), qr/,$_ 0 0.*again: sudo cairn mount --boot -o $_ /s, "-o $_ is kept")
        for 'notify', 'stale', 'soft,norecover', 'soft,hard';
    must('rmdir app');
};

subtest 'a quoted comma' => sub {
    # Without SELinux, mount(8) drops the label.
    my $quoted = 'context="system_u:object_r:fusefs_t:s0:c1,c2",fsname="a,hard,b"';
    must(must("$mount -o '$quoted' >/dev/null; $umount") =~ /again: sudo (.*)/);
    is(fstab(), ":/app /mnt/app cairn $recipe,$quoted 0 0\n", 'the line and the printed command keep it');
    is(must('findmnt -no SOURCE /mnt/app'), "a,hard,b\n", 'the mount gets the whole value');
    must("$umount; rmdir app");

    # Without SELinux, the kernel refuses the label.
    my ($label) = $quoted =~ /(.*),fsname/;
    must('ln -s /sbin/mount.cairn /run/bin/cairn-fuse');
    for my $program ('cairn-fuse', '/sbin/mount.cairn', 'cairn mount') {
        my $trace = "strace -f -s 300 -e trace=mount -e inject=mount:error=EINVAL $program -o '$label' :/app /mnt";
        like(sh($trace) =~ tr/\\//dr, qr/mount\(.*,\Q$label\E,/, "$program passes it to the kernel");
    }
    must('rm /run/bin/cairn-fuse');
};

subtest 'a line that was written by hand' => sub {
    my $old = ":/app\t/mnt/\\141pp/ cairn hard,allow_other,_netdev,nofail,x-systemd.mount-timeout=infinity,"
        . "uid=7,x-systemd.after=cairnd.service 0 0\n";
    write_bytes('/etc/fstab', "$old# between\n$old");
    must('mkdir app; chattr +i app; mount /mnt/app; /sbin/mount.cairn :/app app');
    is_refused($mount, 4, $umount);
    must(must($umount) =~ /again: sudo (.*)/);
    is(fstab(), "# between\n:/app /mnt/app cairn $recipe,uid=7 0 0\n", 'the printed command keeps its own options');
    is(must('stat -c %u app; grep -c /mnt/app /proc/mounts'), "7\n1\n", 'and only the new mount is left');
    must("$umount; rmdir app; : >/etc/fstab");
};

my $odd    = "/mnt/.new/a b%n-\\040#\xc3\xa9*";
my $result = decode_json(must("cairn -o json mount --boot ':/a b%n' '$odd'"));
is(must("echo odd >'$odd/f'; cairn get 'a b%n/f'"), "odd\n", 'a path and a prefix can have odd characters');
SKIP: {
    my $generator = '/lib/systemd/system-generators/systemd-fstab-generator';
    skip 'systemd is not installed (mk/deps.sh lint)', 1 if !-x $generator;
    is(must("mkdir /run/units; $generator /run/units /run/units /run/units 2>/dev/null; grep ^Wh '/run/units/$result->{unit}' | sort"),
        "What=:/a b%n\nWhere=$odd\n" =~ s/%/%%/gr, 'systemd makes that unit of the line');
}
must(must("cairn umount --boot '$odd'") =~ /again: sudo (.*)/);
is(must("cat '$odd/f'; cairn umount --boot '$odd' >/dev/null; rm -r .new; cat /etc/fstab"), "odd\n", 'the printed command quotes them');

subtest 'several runs at once' => sub {
    my $all = 'for name in %s; do cairn %s --boot $name >/dev/null 2>&1 || echo failed & done; wait';
    is(must(sprintf $all, 'a b c a b c', 'mount'), '', 'all mount');
    is(must('sort /etc/fstab; grep -c " /mnt/. " /proc/mounts'), join('', map {":/ /mnt/$_ cairn $recipe 0 0\n"} qw(a b c)) . "3\n", 'each once');
    is(must(sprintf "$all; rmdir a b c; cat /etc/fstab", 'a b c', 'umount'), '', 'all unmount');
};

subtest 'failures' => sub {
    write_bytes('/etc/fstab', "# mine\n");
    is_refused('cairn mount --boot -o rescue=/etc/passwd/x :/app new/deep', 1, 'journalctl -n 20 -u mnt-new-deep.mount');
    for ([ 'daemon-reload', 'exit 1' ], [ start => 'exit 0' ], [ start => '/usr/bin/systemctl "$@"; kill -INT $PPID $$' ]) {
        before_systemctl(@$_);
        is_refused($mount, 1, 'has been removed');
    }
    before_systemctl(start => 'echo "# new" >>/etc/fstab; exit 1');
    sh($mount);
    is(fstab(), "# mine\n# new\n", "taking the line back keeps another program's edit");

    must('mkdir /run/small; mount -t tmpfs -o size=256k small /run/small; mv /etc/fstab /run/small; ln -s /run/small/fstab /etc');
    my $fill = 'cat /dev/zero >/run/small/filler 2>/dev/null || true';
    is_refused("$fill; $mount", 1, 'No space left');
    must("rm /run/small/filler; $mount; umount app");
    is_refused("$fill; $umount", 1, 'No space left');
    is(must("rm /run/small/filler; $umount >/dev/null; rmdir app; ls /run/small"), "fstab\n", 'no temporary file is left');

    like(sh("setpriv --bounding-set -linux_immutable $mount"), qr/\A0 .*warning: `chattr \+i` fails/, 'no protection is only a warning');
    write_bytes('/run/bin/umount', qq(#!/bin/sh\nrm \$0; /usr/bin/umount "\$@"; exit 32\n));
    like(sh("chmod +x /run/bin/umount; $umount"), qr/\A1 .*rescue directory/s, 'an umount that unmounts and fails is reported');
    is(must('rmdir app; cat /etc/fstab'), "# mine\n# new\n", 'and the line is removed');
};

subtest 'signals' => sub {
    my $before  = fstab();
    my $limited = 'prlimit --core=0 --fsize=5';    # SIGXFSZ kills it in the middle of writing fstab
    sh("$limited $mount | cat");
    is(must('cat /etc/fstab /run/small/fstab.*'), "$before# min", 'a killed mount leaves fstab whole');
    must("$mount; umount app");
    sh("$limited $umount | cat");
    is(fstab(), "$before$line", 'and so does a killed umount');
    must("$umount; rmdir app");
    for my $verb (qw(daemon-reload start)) {
        before_systemctl($verb, 'kill -KILL $PPID; exit');
        like(sh("$mount || exit"), qr/\A137 /, "mount is killed at $verb");
        is(must("$mount >/dev/null; cat /etc/fstab app/f"), "$before${line}hello", 'a second run completes it');
        must($umount);
    }
    for my $signal (qw(TERM HUP)) {
        before_systemctl('daemon-reload', "kill -$signal \$PPID");
        like(sh("$mount; cat app/f; $umount"), qr/\A0 .*hello/s, "SIG$signal lets it finish");
    }
};

subtest 'settings that a boot lacks' => sub {
    must(": >/etc/fstab; cd /etc/cairn; cairn user add root --admin --keep-open --save 'my token'");
    must(qq(cd /etc/cairn; cp client.env other.env; echo 'CAIRN_TOKEN_FILE="my token"' >>other.env));
    my $user = 'CAIRN_CLIENT_FILE=/etc/cairn/other.env cairn user';
    must("$user revoke anonymous --read ''");
    wait_until('the revocation', sub { sh('cairn get app/f') =~ /ERR_DENIED/ });
    like(sh("$mount; $umount; $user remove anonymous"), qr/\A0 .*warning: .*no read grant/, 'a missing grant is a warning');
    wait_until('the removal', sub { sh('cairn get app/f') =~ /ERR_UNAUTHENTICATED/ });
    is_refused($mount, 1, 'ERR_UNAUTHENTICATED');
    is_refused(qq(CAIRN_TOKEN=\$(cat '/etc/cairn/my token') $mount), 2, 'credentials=FILE');
    my $token = "credentials=/etc/cairn/my\\040token";
    my $other = "client_file=/etc/cairn/other.env";
    for (
        [ "CAIRN_TOKEN_FILE='my token' $mount",                         ':', $token ],
        [ "CAIRN_CLIENT_FILE=other.env $mount",                         ':', $other ],
        [ "CAIRN_TOKEN=unused $mount -o client_file=other.env",         ':', $other ],
        [ "CAIRN_RESCUE_DIR=saved $mount -o 'credentials=my token'",    ':', "$token,rescue=/etc/cairn/saved" ],
        [ "CAIRN_ENDPOINTS=$address $mount -o 'credentials=my token'", $address, $token ],
        [ "rm client.env; cairn --endpoints $address --token-file 'my token' mount --boot :/app /mnt/app", $address, $token ],
        )
    {
        my ($command, $nodes, $options) = @$_;
        is(sh("cd /etc/cairn; $command >/dev/null; cat /etc/fstab /mnt/app/f"), "0 $nodes/app /mnt/app cairn $recipe,$options 0 0\nhello", $command);
        must($umount);
    }
};

subtest 'an outage' => sub {
    must("mv /etc/cairn/other.env /etc/cairn/client.env; $mount");
    $cluster->stop(1);
    like(sh($mount),  qr/\A0 .*already/, 'an identical line that is mounted needs no cluster');
    like(sh($umount), qr/\A0 /,          'nor does unmounting');
    is_refused('cairn --timeout 300ms mount --boot :/app new', 5, '');
};

done_testing;
