# A new control group, of version 1 or 2, that limits the memory of processes with their page cache,
# and optionally their disk reads. It is removed with the object, so end the processes first. Needs
# root.
package Cairn::Cgroup;
use strict;
use warnings;
use Cwd qw(abs_path);
use List::Util qw(uniq);

my $ROOT  = '/sys/fs/cgroup';
my $IS_V1 = -d "$ROOT/memory";
my $count = 0;

sub get {
    my ($path) = @_;
    open my $file, '<', $path or die "cannot read $path: $!\n";
    local $/;
    return scalar <$file>;
}

sub try_set {
    my ($path, $text) = @_;
    open my $file, '>', $path or return 0;
    return syswrite $file, "$text\n";
}

sub set { try_set(@_) or die "cannot write '$_[1]' to $_[0]: $!\n" }

# In version 1, the new group is below this process's, whose limits therefore still apply. Version 2
# allows no limits below a group that has processes.
sub parent_for {
    my ($controller) = @_;
    return $ROOT if !$IS_V1;
    my ($own) = get('/proc/self/cgroup') =~ /^\d+:$controller:(.*)/m;
    return -d "$ROOT/$controller$own" ? "$ROOT/$controller$own" : "$ROOT/$controller";
}

# Limits apply to whole disks, not to partitions.
sub disk_of {
    my ($directory) = @_;
    my $device = (stat $directory)[0] // die "$directory: $!\n";
    my $path   = sprintf '/sys/dev/block/%d:%d', $device >> 8 & 0xfff, $device & 0xff | $device >> 12 & 0xfff00;
    -e $path or die "cannot limit the reads of $directory: it is not on a block device\n";
    return get(abs_path($path) . (-e "$path/partition" ? '/../dev' : '/dev')) =~ s/\n//r;
}

# Options: `bytes` of memory, and `disk`, a directory on the disk that limit_reads applies to.
sub new {
    my ($class, %with) = @_;
    my $name = "cairn-$$-" . ++$count;
    my $self = bless { owner => $$, memory => parent_for('memory') . "/$name" }, $class;
    @$self{qw(disk io)} = (disk_of($with{disk}), parent_for('blkio') . "/$name") if $with{disk};
    mkdir $_ or die "cannot create the control group $_: $!\n" for $self->directories;
    try_set("$self->{memory}/memory." . ($IS_V1 ? 'swappiness' : 'swap.max'), 0);
    $self->limit_memory($with{bytes}) if $with{bytes};
    return $self;
}

sub is_available {
    local $@;
    return eval { system(Cairn::Cgroup->new(bytes => 1 << 30)->launcher, 'true') == 0 };
}

sub directories { return uniq grep {defined} @{ $_[0] }{qw(memory io)} }

# The words to put before a command so that it starts in the group.
sub launcher {
    my ($self) = @_;
    return ('sh', '-c', join(' && ', (map {"echo \$\$ >'$_/cgroup.procs'"} $self->directories), 'exec "$@"'), 'sh');
}

sub limit_memory {
    my ($self, $bytes) = @_;
    set("$self->{memory}/memory." . ($IS_V1 ? 'limit_in_bytes' : 'max'), $bytes);
}

# 0 removes the limit.
sub limit_reads {
    my ($self, $per_second) = @_;
    return set("$self->{io}/blkio.throttle.read_iops_device", "$self->{disk} $per_second") if $IS_V1;
    return set("$self->{io}/io.max", "$self->{disk} riops=" . ($per_second || 'max'));
}

# Returns the number of disk reads so far, and their bytes.
sub reads {
    my ($self) = @_;
    return map { get("$self->{io}/blkio.throttle.$_") =~ /^$self->{disk} Read (\d+)/m ? $1 : 0 }
        qw(io_serviced io_service_bytes) if $IS_V1;
    return map { get("$self->{io}/io.stat") =~ /^$self->{disk} .*\b$_=(\d+)/m ? $1 : 0 } qw(rios rbytes);
}

# Evicts the group's page cache, including mapped pages. Version 2 reports an error because it
# reclaims less than was asked for.
sub drop_cache {
    my ($self) = @_;
    return set("$self->{memory}/memory.force_empty", 0) if $IS_V1;
    try_set("$self->{memory}/memory.reclaim", '1T') || $!{EAGAIN} or die "cannot reclaim memory: $!\n";
}

sub DESTROY {
    my ($self) = @_;
    local $!;
    rmdir for $self->{owner} == $$ ? $self->directories : ();
}

1;
