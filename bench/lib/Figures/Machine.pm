# Describes the machine for bench/figures, and finds out whether it is idle.
package Figures::Machine;
use strict;
use warnings;
use utf8;
use IO::Handle;
use List::Util qw(sum);
use Time::HiRes qw(sleep time);
use Figures::Common qw(first_match median);

sub load_average { return first_match('cat /proc/loadavg', qr/(\S+)/) }
sub file_system  { return first_match("findmnt -n -o FSTYPE -T $_[0] | tail -1", qr/(\S+)/) }

# Returns the ticks of all cores since boot: those spent running code, and all.
sub cpu_ticks {
    open my $stat, '<', '/proc/stat' or die "cannot read /proc/stat: $!\n";
    my (undef, $user, $nice, $system, $idle, $iowait, $irq, $softirq) = split ' ', <$stat>;
    my $busy = sum($user, $nice, $system, $irq, $softirq);
    return ($busy, $busy + $idle + $iowait);
}

# Waits up to ten seconds for one second in which the share of CPU time in use is at most $limit.
# Returns the share in the last second. The load average cannot tell this, because it includes the
# previous part for minutes.
sub wait_until_idle {
    my ($limit) = @_;
    my $share;
    for (1 .. 10) {
        my @before = cpu_ticks();
        sleep 1;
        my @after = cpu_ticks();
        $share = ($after[0] - $before[0]) / ($after[1] - $before[1] || 1);
        last if $share <= $limit;
    }
    return $share;
}

# Returns the median time in microseconds to overwrite 4 KiB in a file and sync it.
sub fsync_us {
    my ($directory) = @_;
    my $path = "$directory/fsync";
    open my $file, '>:raw', $path or die "cannot create $path: $!\n";
    my @times;
    for (1 .. 101) {
        my $began = time;
        sysseek($file, 0, 0) && syswrite($file, 'x' x 4096) && $file->sync
            or die "cannot write $path: $!\n";
        push @times, 1e6 * (time - $began);
    }
    unlink $path;
    return median(@times);
}

# Returns one line about the machine and the file system that holds $directory.
sub describe {
    my ($directory) = @_;
    my $is_virtual = system('grep -qw hypervisor /proc/cpuinfo') == 0;
    return sprintf '%s, %d %s, %.0f GiB of memory, Linux %s, %s',
        first_match('cat /proc/cpuinfo', qr/^model name\s*: (.*)/m) // 'unknown CPU',
        first_match('nproc', qr/(\d+)/), $is_virtual ? 'virtual cores' : 'cores',
        first_match('cat /proc/meminfo', qr/MemTotal:\s*(\d+)/) / 2**20,
        first_match('uname -r', qr/([\d.]+)/), file_system($directory);
}

1;
