package Cairn::System;

# Gives a test its own /sbin, /usr/bin and /run, in the namespace of Cairn::Mount::hide_others. The
# real umount(8) then finds this build's helper, and a script answers for systemctl.
use strict;
use warnings;
use Carp;
use Cwd qw(realpath);
use Exporter 'import';
use POSIX qw(WNOHANG);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(must_run slurp_or_empty);

our @EXPORT_OK = qw(begin_shutdown questions saved_files start_job is_waiting job_result);

my $own = '/run/test';
my %jobs;

# Call it first. It needs root.
sub enter {
    Cairn::Mount::hide_others();
    must_run([qw(mount -t tmpfs -o mode=755 none /run)]);
    for my $directory (map { realpath($_) } qw(/sbin /usr/bin)) {
        must_run([ qw(mkdir -p /run/systemd/system), "$own$directory/upper", "$own$directory/work" ]);
        must_run([ qw(mount -t overlay none -o), "lowerdir=$directory,upperdir=$own$directory/upper,workdir=$own$directory/work", $directory ]);
    }
    must_run([ 'install', bin('umount.fuse.cairn'), '/sbin' ]);
    write_bytes("$own/jobs",      '');
    write_bytes("$own/systemctl", "#!/bin/sh\ncat $own/jobs\necho >>$own/questions\n");
    must_run([ 'install', "$own/systemctl", '/usr/bin' ]);
    return;
}

sub begin_shutdown { return write_bytes("$own/jobs", "731 final.target start waiting\n") }

# How often systemctl has run.
sub questions { return length slurp_or_empty("$own/questions") }

# The sorted contents of the files in a mount's rescue directory.
sub saved_files {
    my ($mount) = @_;
    return [ sort map { read_bytes($_) } grep { !/\.(?:info|unfinished)$/ } glob $mount->rescue_directory . '/*' ];
}

# Starts a command in a process group of its own, and returns its pid.
sub start_job {
    my @command = @_;
    my $pid     = fork // croak "fork: $!";
    if ($pid == 0) {
        setpgrp;
        open STDOUT, '>', "$own/$$" and open STDERR, '>&', \*STDOUT and exec @command;
        POSIX::_exit(127);
    }
    $jobs{$pid} = undef;
    return $pid;
}

sub is_waiting {
    my ($pid) = @_;
    $jobs{$pid} = $? if !defined $jobs{$pid} && waitpid($pid, WNOHANG) == $pid;
    return !defined $jobs{$pid};
}

# Waits for a job. Returns its output, and then "exit N" or "signal N" if it has failed.
sub job_result {
    my ($pid) = @_;
    wait_until('a job to end', sub { !is_waiting($pid) }, 60);
    my $status = $jobs{$pid};
    return read_bytes("$own/$pid") . ($status & 127 ? 'signal ' . ($status & 127) : $status ? 'exit ' . ($status >> 8) : '');
}

END { kill 'KILL', map { -$_ } grep { !defined $jobs{$_} } keys %jobs }

1;
