#!/usr/bin/perl
# Shows that a cluster does not grow with its age. It is the cluster of the three-machine guide, with
# TLS, users, history, a continuous backup and a tenant's mount. Each cycle creates, locks, links,
# renames, expires and deletes the same amount of data under new names. After each round of cycles,
# the clocks of all processes jump by days, so that every delay ends. Then keys, the other rows of the
# stores, files, bytes on disk, the backup and descriptors must be back where they were at the start.
# Memory and the size of the store's file must be back where they were after the first round.
#
# The bytes of a node's heap vary by megabytes, because its buffers keep their largest size. So the
# test also counts the heap's blocks below 1 KiB, which shows a leak that the bytes would hide.
#
# Three things stay, and each has an allowance (docs/reference/limits.md#space-of-deleted-files):
#
#   - an empty record for each of the tenant's deleted files that had locks or extended attributes
#   - forwarding notes, until their table is full
#   - the mount's caches of names, contents and tickets, until they are full
#
# AGEING_ROUNDS=N and AGEING_CYCLES=N run more rounds, and more cycles in each. `prove -v` shows all
# figures.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Fcntl qw(:DEFAULT :flock);
use File::Find qw(find);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use List::Util qw(min sum0);
use POSIX ();
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(bin data_root free_ports run_command wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Logs qw(keep_logs);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(slurp);
use Cairn::Sweep qw(set_attribute);

use constant { O_TMPFILE => 0x410000, FILES => 10, PARTITIONS => 128, KIB => 1 << 10, MIB => 1 << 20 };

my $ROUNDS = $ENV{AGEING_ROUNDS} // 3;
my $CYCLES = $ENV{AGEING_CYCLES} // 5;
my @NODES  = qw(db1 db2 db3);

my $dir = tempdir(data_root() . '/cairn-ageing-XXXXXX', CLEANUP => !$ENV{CAIRN_KEEP});
my $shims = abs_path($ENV{BUILD} // 'build') . '/t';
my @shimmed = ('env', "LD_PRELOAD=$shims/shim.so", "CAIRN_SHIM=$dir/clock");
my @measured = (@shimmed, "CAIRN_SHIM_HEAP=$dir/heap/");
my ($owner, $hours, $reserved, %pids) = ($$, 0, 0);

END {
    local $?;
    if ($$ == ($owner // 0)) {
        stop('KILL', keys %pids);
        keep_logs('ageing', glob "$dir/*.log");
    }
}

sub start {
    my ($name, @command) = @_;
    my $pid = fork // die "fork: $!";
    return $pids{$name} = $pid if $pid;
    open STDOUT, '>',  "$dir/$name.log" or POSIX::_exit(126);
    open STDERR, '>&', \*STDOUT         or POSIX::_exit(126);
    exec @measured, @command or POSIX::_exit(127);
}

sub stop {
    my ($signal, @names) = @_;
    my @pids = delete @pids{@names};
    kill $signal, @pids;
    Cairn::Cluster::await_child($_, 60) for @pids;
    return;
}

# All processes map this file, so their clocks jump together.
sub skip_hours {
    $hours += shift;
    my $offsets = pack 'q8', map { $_ * $hours * 3600 * 1_000_000 } 1, 0, 0, 0, 0, 1, 0, 0;
    return store("$dir/clock", $offsets, O_WRONLY | O_CREAT);
}

# Runs `cairn` with the client file in a directory. A last argument that is a reference is its input.
sub as {
    my ($user, @words) = @_;
    my $input = ref $words[-1] ? ${ pop @words } : undef;
    local $ENV{CAIRN_CLIENT_FILE} = $user ? "$dir/$user/client.env" : '/dev/null';
    my @launcher = $hours ? @shimmed : ();    # see form_cluster
    my ($exit, $out, $err) = run_command([ @launcher, bin('cairn'), qw(--timeout 60s), @words ], input => $input, timeout => 200);
    return $exit eq '0' ? $out : die "cairn @words: $exit: $out$err";
}

sub admin  { return as('db1', @_) }
sub tenant { return as('app', @_) }

# --- The cluster

sub form_cluster {
    my @addresses = map {"127.0.0.1:$_"} free_ports(3);
    my @settings  = map { ('--set', $_) } qw(reserve-bytes=1MiB flush-idle-ms=200 watch-bytes=64KiB keep-replaced=2s);
    for my $name (@NODES) {
        my @address = ('--address', shift @addresses);
        my @common  = ('--dir', "$dir/$name", @settings);
        $name eq 'db1' ? as('', 'init', $name, @address, @common) : as('', 'join', @common, \admin('invite', $name, @address));
        ($pids{$name}) = slurp("$dir/$name/cairnd.pid") =~ /^(\d+)/;
    }
    stop('TERM', @NODES);    # `cairn init` and `cairn join` do not pass the shim's variables on
    for my $name (@NODES) {
        my @counted = ("LD_PRELOAD=$shims/shim.so $shims/block_shim.so", "CAIRN_SHIM_BLOCKS=$dir/heap/$name");
        start($name, @counted, bin('cairnd'), '--config', "$dir/$name/cairnd.conf");
    }
    wait_until('the cluster', sub { eval { admin('health') } }, 120);
    admin(qw(user add app --read app/ --write app/ --no-token));
    as('', 'join', '--dir', "$dir/app", \admin(qw(invite --client app)));
    admin(qw(history keep app/ --for 1d --bytes 1GiB));
    return;
}

sub start_backup {
    local $ENV{CAIRN_CLIENT_FILE} = "$dir/db1/client.env";
    return start('backup', bin('cairn'), 'backup', "$dir/backup", qw(--follow --every 1s --retain all:2s --expire 30d));
}

sub mount_tenant {
    return Cairn::Mount->new(source => ':/app', options => "client_file=$dir/app/client.env", launcher => \@measured);
}

# --- The work

sub store {
    my $result = write_bytes(@_);
    return $result eq '1' || die "cannot write $_[0]: $result";
}

sub locked {
    my ($path) = @_;
    sysopen my $file, $path, O_RDWR | O_CREAT or die "$path: $!";
    flock $file, LOCK_EX or die "flock $path: $!";
    return $file;
}

sub use_files {
    my ($top) = @_;
    mkdir $_ or die "$_: $!" for $top, "$top/new";
    for my $path (map {"$top/new/$_"} 1 .. FILES) {
        store($path, 'x' x 3000);
        store("$path.tmp", 'y' x 3000);
        rename "$path.tmp", $path or die "rename: $!";
        link $path, "$path.link" or die "link: $!";
        symlink $path, "$path.symlink" or die "symlink: $!";
        my $session = locked("$path.session");
        syswrite $session, 'session' and close $session or die "session: $!";
        $reserved++;
    }
    store("$top/large", $_ x (1200 * KIB)) for 'a', 'b';
    rename "$top/new", "$top/old" or die "rename: $!";

    my $removed = locked("$top/removed");
    unlink "$top/removed" or die "unlink: $!";
    sysopen my $unnamed, $top, O_TMPFILE | O_RDWR or die "O_TMPFILE: $!";
    store("$top/$_", $_) for qw(labelled expiring);
    set_attribute($_, 'label') for $unnamed, "$top/labelled", "$top/expiring";
    close $_ or die "close: $!" for $removed, $unnamed;
    $reserved += 4;
    return;
}

my $cycle = 0;

sub run_cycle {
    my ($mount) = @_;
    my $name = sprintf 'cycle%05d', ++$cycle;
    my $turn = locked($mount->path('lock'));
    use_files($mount->path($name));
    tenant(qw(ttl --set 1ms), "app/$name/expiring");
    tenant(qw(put --ttl 1s), "app/$name.cached", 'value');
    tenant(qw(mput --atomic), \join '', map {"app/$name/row$_\tvalue\n"} 1 .. 20);
    tenant('lock', "app/$name.lock", '--', 'true');
    tenant(qw(put --fence 1), "app/$name/fenced", 'value');
    wait_until('the expiry', sub { !-e $mount->path("$name/expiring") });
    remove_tree($mount->path($name), { safe => 1, error => \my $errors });
    die "cannot remove $name: ", explain $errors if @$errors;
    close $turn or die "close: $!";
    return;
}

# --- The figures

sub sizes_in {
    my ($top, $pattern) = @_;
    my @sizes;
    find({ no_chdir => 1, wanted => sub { push @sizes, -s _ || 0 if -f && /$pattern/ } }, $top);
    return @sizes;
}

sub count_unswept {
    return scalar grep { $_->{size} } @{ decode_json(admin(qw(-o json ls -l -R .cairn-xattrs/))) };
}

# Returns figures by names of the form 'WHAT: WHOSE'. Rows are summed over the nodes.
sub measure {
    my ($mount) = @_;
    my ($exit, $out, $err) = run_command([ 'python3', 't/lib/store_rows.py', map {"$dir/$_/data/store"} @NODES ]);
    my $stores  = $exit eq '0' ? decode_json($out) : die "store_rows.py: $err";
    my %figures = map { ("rows: $_" => $stores->{rows}{$_}) } keys %{ $stores->{rows} };
    $figures{ 'keys: ' . (m{^([^/]*/)} ? $1 : 'other') }++ for @{ $stores->{keys} };
    my @nodes = @{ wait_until('all nodes to answer', sub {
        my @answered = grep { $_->{counters} } @{ decode_json(admin(qw(status -o json)))->{nodes} };
        return @answered == @NODES && \@answered;
    }, 60) };
    for my $node (@nodes) {
        my ($name, $data) = ($node->{name}, "$dir/$node->{name}/data");
        $figures{"store bytes: $name"}      = $node->{counters}{store_used_bytes};
        $figures{"store file bytes: $name"} = -s "$data/store/data.mdb";
        $figures{"log bytes: $name"}        = sum0 sizes_in($data, qr/\.log$/);
        $figures{"heap blocks: $name"}      = unpack 'q', slurp("$dir/heap/$name");
        my @others = sizes_in($data, qr/(?<!\.log|\.mdb)$/);
        @figures{ "other files: $name", "other bytes: $name" } = (scalar @others, sum0 @others);
    }
    my @layers = sizes_in("$dir/backup", qr/./);
    @figures{ 'files: backup', 'bytes: backup' } = (scalar @layers, sum0 @layers);
    my %processes = (%pids, mount => $mount->pid, keeper => $mount->keeper);
    while (my ($name, $pid) = each %processes) {
        $figures{"descriptors: $name"} = () = glob "/proc/$pid/fd/*";
        $figures{"heap: $name"} = 0 + slurp("$dir/heap/$pid");
    }
    $figures{'lists with attributes'} = count_unswept();
    return \%figures;
}

# By how much a figure may exceed its earlier value. The constant parts are for the moment of the
# measurement, as when a merge runs, and do not grow with the cycles.
sub allowance {
    my ($name) = @_;
    my $notes = min($cycle * (PARTITIONS + 2 * FILES), PARTITIONS * 4096);    # a directory's note is in each partition
    my $in_store = MIB + 150 * $reserved + 250 * $notes;
    my %allowances = (
        'keys: .cairn-xattrs/' => $reserved,
        'rows: records'        => @NODES * $reserved,
        'rows: state N'        => @NODES * $notes,
        'store bytes'          => $in_store,
        'store file bytes'     => 8 * MIB + 2 * $in_store,
        'log bytes'            => 64 * MIB,
        'other files'          => 1,
        'other bytes'          => 64 * KIB,
        'files: backup'        => 10,
        'bytes: backup'        => 16 * KIB + 250 * $reserved,
        'descriptors'          => 2,
        'heap: mount'          => 256 * KIB + min(160 * KIB * $cycle, 160 * MIB),
        'heap: keeper'         => 64 * KIB,
        'heap: backup'         => 512 * KIB + 1000 * $reserved,
        'heap'                 => 6 * MIB,
        'heap blocks'          => 400,    # it varies by 300, and a round has 10,000 requests at each node
    );
    return $allowances{$name} // $allowances{ $name =~ s/:.*//r } // 0;
}

sub needs_warming { return $_[0] =~ /^(heap|heap blocks|store file bytes):/ }

sub excesses {
    my ($now, $cold, $warm) = @_;
    return map {
        my $limit = ((needs_warming($_) ? $warm // $now : $cold)->{$_} // 0) + allowance($_);
        $now->{$_} > $limit ? "$_ is $now->{$_}, and may be $limit" : ();
    } sort keys %$now;
}

# --- Idle days

sub is_sweeping {
    return grep { read_bytes($_) =~ /cairn-check/ } map { glob "/proc/$pids{$_}/task/*/comm" } @NODES;
}

# A jump during a sweep would make its requests time out.
sub pass_day {
    skip_hours(25);
    sleep 0.7;
    return wait_until('the end of a sweep', sub { !is_sweeping() }, 120);
}

# The snapshot adds an entry to each partition's log, without which old sessions stay.
sub measure_next_day {
    my ($mount) = @_;
    pass_day();
    admin('snapshot', $_, 'day') for qw(create remove);
    sleep 1.5;
    return measure($mount);
}

# A node that has stalled may not have flushed the first rows yet.
sub measure_start {
    my ($mount) = @_;
    my $before = '';
    return wait_until('the first rows', sub {
        my $now = measure_next_day($mount);
        my $rows = join ' ', map { $now->{"rows: $_"} // 0 } 'records', 'meta', 'state H';
        my $is_same = $rows eq $before;
        $before = $rows;
        return $is_same && $now->{'rows: state H'} == @NODES * PARTITIONS && $now;
    }, 180);
}

# Lets days pass until nothing exceeds its limit, or gives up. Returns the last figures. The sweep
# needs three days, but a jump often causes an election, and that day then has no sweep.
sub settle {
    my ($mount, @earlier) = @_;
    my $now;
    for (1 .. 100) { count_unswept() ? pass_day() : last }
    for (1 .. 20) {
        $now = measure_next_day($mount);
        last if !excesses($now, @earlier);
    }
    return $now;
}

mkdir "$dir/heap" or die "mkdir: $!";
skip_hours(0);
form_cluster();
start_backup();
my $mount = mount_tenant();
close locked($mount->path('lock'));
wait_until('the first backup', sub { admin(qw(backups list)) =~ m{\Q$dir\E/backup} }, 120);
my @all = measure_start($mount);

store($mount->path('large'), 'w' x (1200 * KIB)) for 1 .. 16;    # fills the mount's cache of slices
unlink $mount->path('large') or die "unlink: $!";
for my $round (1 .. $ROUNDS) {
    run_cycle($mount) for 1 .. $CYCLES;
    push @all, settle($mount, $all[0], $all[1]);
    is(join("\n", excesses(@all[ -1, 0, 1 ])), '', "nothing has grown after $cycle cycles") or last;
}
my %names = map {%$_} @all;
for my $name (sort keys %names) {
    note sprintf '%-24s' . '%11d' x @all, $name, map { $_->{$name} // 0 } @all;
}
is($mount->unmount, 0, 'the mount has stored everything');

done_testing;
