# Starts the file systems that the benchmarks compare with a Cairn mount.
#
# MooseFS and GlusterFS keep three copies, as Cairn does. They listen on fixed ports, refuse
# loopback addresses, and leave daemons behind. The benchmark therefore moves into network, mount
# and PID namespaces of its own, where all of that ends with it.
package Bench::FilePeers;
use strict;
use warnings;
use File::Copy qw(copy);
use File::Path qw(make_path);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);

my $ADDRESS = '10.77.0.1';
my @mounted;

# Runs this program again in new namespaces, and returns in that process.
sub enter_namespaces {
    my (@arguments) = @_;
    if (!$ENV{CAIRN_BENCH_NAMESPACES}) {
        die "the other file systems need root, to create namespaces\n" if $> != 0;
        $ENV{CAIRN_BENCH_NAMESPACES} = 1;
        exec qw(unshare --net --mount --pid --fork --kill-child --mount-proc), $^X, $0, @arguments
            or die "cannot run unshare: $!\n";
    }
    system("ip link set lo up && ip address add $ADDRESS/32 dev lo") == 0
        or die "cannot set up the network namespace\n";
}

sub run {
    my ($directory, $command) = @_;
    system("($command) >>$directory/log 2>&1") == 0
        or die "this command failed: $command\n", Cairn::Mount::read_bytes("$directory/log");
}

sub mounted {
    my ($name, $root) = @_;
    wait_until("$name to be mounted", sub { Cairn::Mount::is_mounted($root) });
    push @mounted, $root;
    return { name => $name, root => $root };
}

# sshfs reaches its server through a pipe. Returns an empty list if it is not installed.
sub start_sshfs {
    my ($directory) = @_;
    my $server = '/usr/lib/openssh/sftp-server';
    return () if !-x $server || system('command -v sshfs >/dev/null') != 0;
    make_path("$directory/data");
    write_bytes("$directory/sftp", "#!/bin/sh\nexec $server\n");
    chmod 0700, "$directory/sftp";
    return mount_sshfs($directory, "$directory/mnt");
}

sub mount_sshfs {
    my ($directory, $root, @options) = @_;
    my $options = join ',', "ssh_command=$directory/sftp", @options;
    make_path($root);
    run($directory, "sshfs -o $options localhost:$directory/data $root");
    return mounted('sshfs', $root);
}

sub mount_moosefs {
    my ($directory, $root) = @_;
    make_path($root);
    run($directory, "mfsmount $root -H $ADDRESS");
    return mounted('MooseFS', $root);
}

sub start_moosefs_server {
    my ($directory, $program, $name, %settings) = @_;
    %settings = (WORKING_USER => 'root', WORKING_GROUP => 'root', DATA_PATH => "$directory/$name",
        %settings);
    write_bytes("$directory/$name.cfg", join '', map {"$_ = $settings{$_}\n"} sort keys %settings);
    run($directory, "$program -c $directory/$name.cfg start");
}

sub start_moosefs {
    my ($directory) = @_;
    make_path(map {"$directory/$_"} 'master', map { ("server$_", "disk$_") } 1 .. 3);
    copy('/var/lib/mfs/metadata.mfs.empty', "$directory/master/metadata.mfs")
        or die "MooseFS is not installed; run make deps-bench\n";
    write_bytes("$directory/exports", "* / rw,alldirs,maproot=0\n");
    start_moosefs_server($directory, 'mfsmaster', 'master',
        EXPORTS_FILENAME => "$directory/exports");
    for my $n (1 .. 3) {
        write_bytes("$directory/disks$n", "$directory/disk$n\n");
        start_moosefs_server($directory, 'mfschunkserver', "server$n",
            HDD_CONF_FILENAME  => "$directory/disks$n",
            MASTER_HOST        => $ADDRESS,
            CSSERV_LISTEN_PORT => 9430 + $n);
    }
    my $system = mount_moosefs($directory, "$directory/mnt");
    run($directory, "mfssetgoal -r 3 $directory/mnt");
    wait_until('MooseFS to store three copies', sub {
        unlink "$directory/mnt/probe";
        write_bytes("$directory/mnt/probe", 'x');
        return `mfsfileinfo $directory/mnt/probe` =~ /copy 3:/;
    });
    return $system;
}

sub start_glusterfs {
    my ($directory) = @_;
    -d '/var/lib/glusterd' or die "GlusterFS is not installed; run make deps-bench\n";
    make_path(map {"$directory/$_"} qw(mnt brick1 brick2 brick3));
    my $bricks = join ' ', map {"$ADDRESS:$directory/brick$_"} 1 .. 3;
    run($directory, "mount -t tmpfs none $_") for qw(/var/lib/glusterd /var/log/glusterfs /run);
    run($directory, "glusterd -p $directory/pid");
    wait_until('glusterd to answer', sub { system('gluster volume list >/dev/null 2>&1') == 0 });
    run($directory, "gluster --mode=script volume create bench replica 3 $bricks force");
    run($directory, "gluster volume start bench");
    run($directory, "mount -t glusterfs $ADDRESS:/bench $directory/mnt");
    return mounted('GlusterFS', "$directory/mnt");
}

sub unmount_all { system('umount', '-l', $_) for splice @mounted }

1;
