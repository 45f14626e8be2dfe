package Soak::Site;

# The site of the soak: five nodes in three zones, three mounts, two PostgreSQL servers, a continuous
# backup and a standby. It starts with the latest release. A third cluster, the drill, takes
# restores. All use TLS, and each client has its own user.
#
# Everything is below the directory `run`. Each node and the backup have a disk of their own. The
# caller must be in a private mount namespace.
use strict;
use warnings;
use Carp;
use Cwd qw(abs_path);
use File::Path qw(make_path remove_tree);
use File::Temp qw(tempdir);
use JSON::PP qw(encode_json);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::Pki qw(files);
use Cairn::Postgres;
use Cairn::Seed;
use Soak::Disks qw(must_run);
use Soak::Memory;
use Soak::Processes;
use Soak::Protect;

our @HOSTS = qw(a b c);

my %MOUNT_OPTIONS = (a => '', b => ',soft,writeback,defer_unlink,notify=queue', c => ',noac');
my @ZONES = qw(x y z x y);

# Everything that grows has a limit that it reaches within about six minutes.
my @NODE_OPTIONS = qw(--partitions 16 --log-bytes 16MiB --flush-bytes 4MiB --watch-bytes 8MiB
    --keep-replaced 1m --reserve-bytes 16MiB --scrub-interval-ms 5m);

# A merge beyond the last tier copies the archive, so that tier's step is long.
my @BACKUP_OPTIONS = (qw(--timeout 60s --every 2s --retain), 'all:30s,10s:1m,2m:4m');

# By default glibc keeps up to about 25 MiB of freed buffers, which looks like growth or hides it.
my $EXACT_MEMORY = 'MALLOC_MMAP_THRESHOLD_=131072';

sub new {
    my ($class, $old_build, $is_long) = @_;
    my $memory = Soak::Memory->new($is_long);
    my $run = tempdir('cairn-soak-XXXXXX', DIR => '/tmp');
    make_path(map {"$run/$_"} qw(logs records progress copies sqlite disks));
    return bless { run => $run, old_build => $old_build, memory => $memory, mounts => {}, postgres => [],
        disks     => Soak::Disks->new((640 + 4 * $memory->archive_mib) << 20),
        processes => Soak::Processes->new("$run/logs") }, $class;
}

sub run       { return $_[0]{run} }
sub processes { return $_[0]{processes} }
sub live      { return $_[0]{clusters}{live} }
sub standby   { return $_[0]{clusters}{standby} }
sub mount     { return $_[0]{mounts}{ $_[1] } }
sub postgres  { return $_[0]{postgres}[ $_[1] ] }
sub backup    { return '/var/backups' }    # shows disks/backup, because `cairn protect` refuses /tmp
sub heap_file { return $_[0]->live->folder($_[1]) . '.heap' }
sub memory    { return $_[0]{memory} }

sub start {
    my ($self) = @_;
    $self->make_certificates;
    $self->start_clusters;
    $self->add_users_and_rules;
    $self->start_postgres for 1 .. 2;
    $self->start_mount($_, "$self->{old_build}/bin/cairn-fuse", "timeout=60s$MOUNT_OPTIONS{$_}") for @HOSTS;
    $self->start_old_backup;
    $self->describe;
}

# Runs a command of the administrator until it succeeds. `$done` matches the error with which a
# repetition shows that an earlier attempt has worked.
sub insist {
    my ($self, $cluster, $done, @words) = @_;
    my ($exit, $out, $err);
    my $works = sub {
        ($exit, $out, $err) = $cluster->cairn(@words, { timeout => 300 });
        return $exit eq '0' || $done && $err =~ $done || $exit !~ /^[56]$/ && die;
    };
    eval { wait_until("cairn @words", $works, 300) } or croak "cairn @words: exit $exit: $err";
    return $out;
}

sub make_certificates {
    my $pki = Cairn::Pki::directory();
    for my $words (['ca'], (map { [ 'node', $_, '127.0.0.1' ] } qw(node standby)),
        map { [ 'client', $_ ] } qw(admin saver sql web python), map {"host-$_"} @HOSTS) {
        my ($exit, undef, $err) = Cairn::Pki::cert(@$words, '--dir', $pki);
        $exit eq '0' or croak "cairn cert @$words: $err";
    }
    @ENV{qw(CAIRN_TLS_CA CAIRN_TLS_CERT CAIRN_TLS_KEY)} = (files('admin'))[ 1, 3, 5 ];
    chmod 0755, $pki;
    chown scalar(getpwnam 'postgres'), -1, "$pki/sql.key";
}

sub start_clusters {
    my ($self) = @_;
    $self->{http} = [ free_ports(5) ];
    for my $name (qw(live standby drill)) {
        make_path(my $folder = "$self->{run}/disks/$name");
        my $cluster = $self->{clusters}{$name} = Cairn::Cluster->new(folder => $folder, start => 0,
            timeout => '60s', args => [ @NODE_OPTIONS, files($name eq 'live' ? 'node' : 'standby') ],
            $name eq 'live' ? (nodes => 5, shims => 1, delay => 0) : (standalone => 1));
        for my $n ($cluster->nodes) {
            $name eq 'live' ? $self->memory->confine($cluster, $n, $self->{disks})
                : $self->{disks}->add_tmpfs($cluster->folder($n));
            $cluster->program($n, "$self->{old_build}/bin/cairnd") if $name ne 'drill';
            $name eq 'live' ? $self->start_node($n) : $cluster->start($n);
        }
    }
    $_->wait_ready(300) for values %{ $self->{clusters} };
}

# With TLS the relay cannot tell which node connects. So each node is also one of its hosts.
sub link_of { return $_[1] =~ /\d/ ? 3 + $_[1] : 1 + index 'abc', $_[1] }

sub start_node {
    my ($self, $n, @options) = @_;
    local $ENV{CAIRN_SHIM_HEAP} = $self->heap_file($n);
    my $pid = $self->live->start($n, '--zone', $ZONES[ $n - 1 ], '--host', "machine$n",
        '--http', "127.0.0.1:$self->{http}[$n - 1]", '--http-tls', @options);
    $self->live->host_pid($self->link_of($n), $pid);
}

sub add_users_and_rules {
    my ($self) = @_;
    for my $cluster ($self->live, $self->standby) {
        $self->insist($cluster, qr/exists/, qw(user add admin --admin --no-token));
        $self->insist($cluster, qr/no user|no such/, qw(user remove anonymous));
    }
    my @grants   = map { ('--read', $_, '--write', $_) } qw(site/ locks/ archive/);
    my @commands = (
        [qw(user add saver --backup --no-token)],
        (map { [ qw(user add), $_, @grants, '--no-token' ] } qw(sql web python), map {"host-$_"} @HOSTS),
        [qw(put site/README soak)],
        [qw(quota set site/ --bytes 1GiB --keys 10000)],
        [qw(history keep site/ --for 1h)],
    );
    $self->insist($self->live, qr/exists/, @$_) for @commands;
}

sub start_postgres {
    my ($self) = @_;
    local $ENV{BUILD} = $self->{old_build};
    my (undef, $ca, undef, $certificate, undef, $key) = files('sql');
    push @{ $self->{postgres} }, Cairn::Postgres->new(endpoints => $self->live->endpoints,
        options => "tls_ca '$ca', tls_cert '$certificate', tls_key '$key', timeout '60s'");
}

sub credentials_of { return sprintf 'tls_ca=%s,tls_cert=%s,tls_key=%s', (files("host-$_[0]"))[ 1, 3, 5 ] }

sub start_mount {
    my ($self, $host, $program, $options) = @_;
    $self->{mounts}{$host} = Cairn::Mount->new(source => $self->live->endpoints . '/site',
        program => $program, options => credentials_of($host) . ",$options",
        launcher => [ 'env', $EXACT_MEMORY, @{ $self->live->host_launcher($self->link_of($host)) } ]);
}

# Mounts again at the same place, with this build. Mounting may give up at first.
sub remount {
    my ($self, $host) = @_;
    my $mount = $self->mount($host);
    $mount->{program} = undef;
    $mount->{options} = credentials_of($host) . "$MOUNT_OPTIONS{$host},rescue=$self->{run}/rescue-$host";
    my $error;
    my $stands = sub {
        return Cairn::Mount::is_mounted($mount->root) if $mount->keeper && kill 0, $mount->keeper;
        return eval { $mount->mount; 1 } || ($error = $@, 0);
    };
    eval { wait_until('the mount', $stands, 300) } or croak "mount $host does not start: $error";
}

sub start_old_backup {
    my ($self) = @_;
    my ($cairn, $disk) = ("$self->{old_build}/bin/cairn", "$self->{run}/disks/backup");
    $self->{disks}->add_tmpfs($disk);
    must_run(qw(mount --bind), $disk, $self->backup);
    $self->processes->start(backup => $cairn, '--endpoints', $self->live->endpoints, files('saver'),
        qw(backup --follow), $self->backup, @BACKUP_OPTIONS);
    $self->start_follower($cairn);
}

sub protect { Soak::Protect::start($_[0], "OPTIONS=@BACKUP_OPTIONS", $EXACT_MEMORY) }

sub start_follower {
    my ($self, $cairn) = @_;
    $self->processes->start(follower => 'env', $EXACT_MEMORY, $cairn, '--endpoints', $self->standby->endpoints,
        qw(--timeout 60s restore --follow), $self->backup);
}

# The words of `cairn lock` on a host, up to the lock's name.
sub lock_command {
    my ($self, $host, $is_old) = @_;
    return (qw(unshare --mount), abs_path('t/soak/on-host'), $self->mount($host)->root,
        $is_old ? "$self->{old_build}/bin/cairn" : bin('cairn'), '--endpoints', $self->live->endpoints,
        files("host-$host"), qw(lock --fence-mounts));
}

# Writes site.json, for the programs.
sub describe {
    my ($self) = @_;
    write_bytes("$self->{run}/site.json", encode_json({
        seed => test_seed, cairn => bin('cairn'), linear => bin('../t/linear'), lib => abs_path('t/lib'),
        pki => Cairn::Pki::directory(), http => $self->{http}, backup => $self->backup,
        archive_mib => $self->memory->archive_mib,
        lock      => { map { $_ => [ $self->lock_command($_) ] } @HOSTS },
        mounts    => { map { $_ => $self->mount($_)->root } @HOSTS },
        postgres  => [ map { $_->{folder} } @{ $self->{postgres} } ],
        endpoints => { map { $_ => $self->{clusters}{$_}->endpoints } keys %{ $self->{clusters} } },
    }));
}

# Returns a sentence for each server that has ended or crashed without being asked to.
sub find_deaths {
    my ($self) = @_;
    my @deaths;
    for my $name (sort keys %{ $self->{clusters} }) {
        my $cluster = $self->{clusters}{$name};
        push @deaths, map {"node n$_ of the $name cluster has ended with status $?"}
            grep { $cluster->pid($_) && !$cluster->is_running($_) } $cluster->nodes;
    }
    for my $host (grep { $self->mount($_)->keeper } @HOSTS) {
        my $mount = $self->mount($host);
        push @deaths, "mount $host has ended with status $?" if waitpid $mount->keeper, POSIX::WNOHANG();
        push @deaths, map {"mount $host says: $_"} $mount->log_text =~ /(the worker has died.*)/g;
    }
    return @deaths;
}

# Returns the new lines in which a node reports damage. It would repair that without a client noticing.
sub find_damage {
    my ($self) = @_;
    my @lines;
    for my $path (glob "$self->{run}/disks/*/n?.log") {
        open $self->{logs}{$path}, '<', $path or die "$path: $!" if !$self->{logs}{$path};
        seek $self->{logs}{$path}, 0, 1;
        push @lines, grep {/^\S+ (?:warn|error) .*(?:ERR_CORRUPT|damaged|differ)/} readline $self->{logs}{$path};
    }
    return @lines;
}

sub postgres_log { return Cairn::Mount::read_bytes($_[0]->postgres($_[1])->{folder} . '/data/server.log') }

# Ends everything. With `is_kept`, the logs, the records and the data stay in the directory.
sub destroy {
    my ($self, $is_kept) = @_;
    $self->processes->signal(KILL => $self->processes->names);
    for my $host (keys %{ $self->{mounts} }) {
        write_bytes("$self->{run}/logs/mount-$host", $self->mount($host)->log_text);
        $self->mount($host)->destroy;
    }
    $_->destroy for values %{ $self->{clusters} };
    for my $server (keys @{ $self->{postgres} }) {
        write_bytes("$self->{run}/logs/postgres-$server", $self->postgres_log($server));
        kill 'CONT', $self->backends($server);
        $self->postgres($server)->destroy;
    }
    $self->{disks}->destroy($is_kept);
    $self->memory->destroy;
    system 'cp', '-a', Cairn::Pki::directory(), "$self->{run}/pki" if $is_kept && -d Cairn::Pki::directory();
    remove_tree($self->{run}) if !$is_kept;
}

# The pids of a server's sessions.
sub backends {
    my ($self, $server) = @_;
    my ($master) = Cairn::Mount::read_bytes($self->postgres($server)->{folder} . '/data/postmaster.pid') =~ /^(\d+)/
        or return;
    my (undef, $out) = run_command([ qw(ps -o pid= -o args= --ppid), $master ]);
    return $out =~ /^ *(\d+) .*\[local\]/mg;
}

1;
