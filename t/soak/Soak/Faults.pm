package Soak::Faults;

# Kills, pauses, cuts, slows and fills parts of the site, two at a time.
#
# No fault destroys stored data, but two together may stop the service. One node and one mount are
# never killed, and the backup's commands only at first, so that a leak has time to show.
use strict;
use warnings;
use JSON::PP qw(encode_json);
use List::Util qw(any max);
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command);
use Cairn::Seed;
use Soak::Disks qw(must_run);

sub pick { return $_[ rand @_ ] }

sub shuffled {
    my @items = @_;
    return map { splice @items, rand @items, 1 } 1 .. @items;
}

sub new {
    my ($class, $site, $workloads) = @_;
    return bless { site => $site, workloads => $workloads, spared => { map { $_ => 1 }
        pick($site->live->nodes), pick(@Soak::Site::HOSTS) } }, $class;
}

# --- The faults. Each begins, and returns the code that ends it.

sub kill_nodes {
    my ($site, @nodes) = @_;
    $site->live->kill9($_) for @nodes;
    return sub { $site->start_node($_) for @nodes };
}

sub pause {
    my (@pids) = @_;
    kill 'STOP', @pids;
    return sub { kill 'CONT', @pids };
}

sub change_link {
    my ($site, $who, %link) = @_;
    $site->live->host_link($site->link_of($who), %link);
    return sub { $site->live->host_link($site->link_of($who)) };
}

# What others send to the node arrives when the fault ends, or up to that much later.
sub cut_node {
    my ($site, $n, $seconds) = @_;
    my $reconnect = change_link($site, $n, is_cut => 1);
    $site->live->delay(1000 * $seconds, $n);
    return sub { $site->live->delay(0, $n); $reconnect->() };
}

sub fill {
    my ($disk) = @_;
    my ($free) = (run_command([ qw(df --output=avail -B1), $disk ]))[1] =~ /(\d+)/;
    run_command([ 'fallocate', '-l', max($free - (2 << 20), 1), "$disk/ballast" ]);
    run_command([ 'sh', '-c', 'cat /dev/zero >>"$0"', "$disk/ballast" ]);
    return sub { unlink "$disk/ballast" };
}

# The tmpfs shrinks first, because filling it takes memory and time.
sub fill_backup {
    my $disk = $_[0]->backup;
    my ($size, $used) = (run_command([ 'df', '--output=size,used', '-B1', $disk ]))[1] =~ /(\d+) +(\d+)/;
    run_command([ qw(mount -o), 'remount,size=' . ($used + (16 << 20)), $disk ]);    # fails if more is used by now
    my $empty = fill($disk);
    return sub { $empty->(); must_run(qw(mount -o), "remount,size=$size", $disk) };
}

sub shrink_store {
    my ($site, $n) = @_;
    $site->live->kill9($n);
    $site->start_node($n, qw(--map-bytes 16MiB));
    return sub { kill_nodes($site, $n)->() };
}

sub kill_host {
    my ($site, $host, undef, $workloads) = @_;
    my ($mount, @names) = ($site->mount($host), $workloads->names_on($host));
    $mount->signal('KILL');
    $site->processes->signal(KILL => @names);
    $mount->reap;
    $site->processes->kill9(@names);
    Cairn::Mount::detach($mount->root, 1);
    return sub { $site->remount($host); $workloads->start(@names) };
}

sub kill_command {
    my ($site, $name) = @_;
    $site->processes->kill9($name);
    return sub { $site->processes->start($name) };
}

# Pauses the programs that renew a host's locks. The commands of `cairn lock` have process groups of
# their own, so they go on.
sub pause_locks {
    my ($site, $host) = @_;
    my @names = ("sqlite-$host", "tickets-lock-$host", $host eq 'a' ? 'leader-0' : 'leader-1');
    return pause(map { -$site->processes->pid($_) } @names);
}

sub lower_quota {
    my ($site, $directory) = @_;
    $site->insist($site->live, undef, qw(quota set), "site/$directory/", qw(--bytes 1 --keys 1));
    return sub { $site->insist($site->live, qr/no quota/, qw(quota remove), "site/$directory/") };
}

my @NODES    = 1 .. 5;
my @HOSTS    = qw(a b c);
my @COMMANDS = qw(backup follower);

# `kills` faults spare some targets. `waits` faults need the cluster, so they end last, and those
# with `is_first` also begin first. `excuses` faults may cause errors on mount a, which has no -o soft.
my %FAULTS = (
    'kill node'     => { targets => \@NODES, kills => 1, begin => sub { kill_nodes(@_[ 0, 1 ]) } },
    'kill zone'     => { targets => [ '1 4', '2 5' ], kills => 1, begin => sub { kill_nodes($_[0], split ' ', $_[1]) } },
    'pause node'    => { targets => \@NODES, begin => sub { pause($_[0]->live->pid($_[1])) } },
    'pause nodes'   => { targets => ["@NODES"], begin => sub { pause(map { $_[0]->live->pid($_) } @NODES) } },
    'cut node'      => { targets => \@NODES, begin => \&cut_node },
    'half cut node' => { targets => \@NODES, begin => sub { change_link(@_[ 0, 1 ], is_cut => 1) } },
    'slow node'     => { targets => \@NODES, begin => sub { change_link(@_[ 0, 1 ], ms => 150, bytes_per_second => 1e6) } },
    'slow disk'     => { targets => \@NODES, begin => sub {
        my ($site, $n) = @_;
        $site->live->disk_delay($n, 0.3);
        return sub { $site->live->disk_delay($n, 0) };
    } },
    'evict cache'   => { targets => \@NODES, begin => sub { $_[0]->memory->evict($_[1]); sub { } } },
    'fill disk'     => { targets => \@NODES, excuses => 1, begin => sub { fill($_[0]->live->folder($_[1])) } },
    'fill store'    => { targets => \@NODES, kills => 1, excuses => 1, begin => \&shrink_store },
    'fill quota'    => { targets => [qw(queue logs releases bank shop visits)], excuses => 1, waits => 1, is_first => 1, begin => \&lower_quota },
    'kill host'     => { targets => \@HOSTS, kills => 1, waits => 1, begin => \&kill_host },
    'pause mount'   => { targets => \@HOSTS, begin => sub { pause($_[0]->mount($_[1])->pid) } },
    'pause locks'   => { targets => [qw(a c)], begin => \&pause_locks },
    'cut host'      => { targets => \@HOSTS, begin => sub { change_link(@_[ 0, 1 ], is_cut => 1) } },
    'slow host'     => { targets => \@HOSTS, begin => sub { change_link(@_[ 0, 1 ], ms => 100, bytes_per_second => 5e5) } },
    'kill postgres' => { targets => [qw(pg0 pg1)], begin => sub {
        kill 'KILL', grep {defined} ($_[0]->backends(substr $_[1], 2))[0];    # the server then ends all sessions
        return sub { };
    } },
    'pause postgres' => { targets => [qw(pg0 pg1)], begin => sub { pause($_[0]->backends(substr $_[1], 2)) } },
    'kill command'   => { targets => \@COMMANDS, kills => 1, begin => \&kill_command },
    'pause command'  => { targets => \@COMMANDS, begin => sub { pause($_[0]->processes->pid($_[1])) } },
    'fill backup'    => { targets => ['backup'], begin => \&fill_backup },
    'kill standby'   => { targets => ['standby'], kills => 1, begin => sub {
        my $standby = $_[0]->standby;
        $standby->kill9(1);
        return sub { $standby->start(1) };
    } },
);

# --- Rounds

sub spare_backup { $_[0]{spared}{$_} = 1 for @COMMANDS, 'standby' }

# Returns the next kind of a shuffled list that has a target outside @taken, and that target.
sub choose {
    my ($self, @taken) = @_;
    while (1) {
        $self->{kinds} = [ shuffled(sort(keys %FAULTS), 'kill node', 'kill host') ] if !@{ $self->{kinds} // [] };
        my $kind  = shift @{ $self->{kinds} };
        my $fault = $FAULTS{$kind};
        my %barred = ((map { $_ => 1 } @taken), $fault->{kills} ? %{ $self->{spared} } : ());
        my @targets = grep { !any { $barred{$_} } split } @{ $fault->{targets} };
        return { %$fault, kind => $kind, target => pick(@targets) } if @targets;
    }
}

sub record {
    my ($self, $lane, %fields) = @_;
    open my $file, '>>', $self->{site}->run . "/records/faults-$lane" or die "faults-$lane: $!";
    syswrite $file, encode_json(\%fields) . "\n";
}

# Inflicts two faults that overlap, and ends both. Returns their description. A long overlap
# outlasts the 12 seconds after which a host loses its locks.
sub inflict {
    my ($self, $may_be_long) = @_;
    my $one    = $self->choose;
    my @faults = sort { !!$b->{is_first} <=> !!$a->{is_first} } $one, $self->choose(split ' ', $one->{target});
    my $overlap = rand() < 0.3 && $may_be_long ? 13 + rand 4 : 1 + rand 5;
    for my $lane (0, 1) {
        my $fault = $faults[$lane];
        $self->record($lane, begin => time, %$fault{qw(kind target)},
            is_excuse => $fault->{excuses} || "$fault->{kind} $fault->{target}" eq 'kill host a' ? 1 : 0);
        $fault->{end} = $fault->{begin}->($self->{site}, $fault->{target}, $overlap, $self->{workloads});
        $self->{workloads}->rest($lane ? $overlap : rand 2);
    }
    for my $lane (sort { !!$faults[$a]{waits} <=> !!$faults[$b]{waits} } shuffled(0, 1)) {
        $faults[$lane]{end}->();
        $self->record($lane, end => time);
        $self->{workloads}->rest(rand 1);
    }
    return sprintf '%s and %s for %.0f s', (map {"$_->{kind} $_->{target}"} @faults), $overlap;
}

1;
