package Released;

# Opens the data directories of a release, and runs the scripts and programs that were written for
# it. t/released/record does this with the released build, and the tests in t/upgrade with the
# current one. All use this module, so that they do exactly the same.
#
#   Released::take_ports();                                    # must come first
#   my $cluster = Released::open_folder($release, 'clean');    # a cluster on a copy of the data
#   is(Released::digest($cluster), …);
#   my %texts = Released::use_as_written($release, $cluster, $scratch, $checkout);
use strict;
use warnings;
use Carp;
use Cwd qw(abs_path);
use Digest::SHA qw(sha256_hex);
use Exporter 'import';
use File::Basename qw(dirname);
use File::Temp qw(tempdir);
use IO::Socket::INET;
use JSON::PP ();
use MIME::Base64 qw(decode_base64);
use POSIX ();
use Test::More ();
use Cairn::Cluster qw(run_command wait_until bin data_root known_level);
use Cairn::HistoryAdmin qw(fails);
use Cairn::Mount qw(read_bytes names xattr);
use Cairn::Network;
use Cairn::Postgres;
use Cairn::Upgrade qw(latest_release level_of release_of releases wait_level);

our @EXPORT_OK = qw(begin_stop check_majority check_same finish_stop recording releases_with slurp stop_all);

my $here = dirname(abs_path(__FILE__));

# The stored topology contains addresses, so each kind of data directory has fixed ports. They are
# below the range of ephemeral ports, and free_ports in Cairn::Cluster leaves them out.
our %folders = (
    clean   => { nodes => 3, port => 17811, what => 'three nodes that were stopped' },
    killed  => { nodes => 3, port => 17821, what => 'three nodes that were killed' },
    damaged => { nodes => 3, port => 17831, what => 'three nodes, one with damage in its log, one in its store' },
    one     => { nodes => 1, port => 17841, what => 'a single node that was killed' },
    five    => { nodes => 5, port => 17851, what => 'five nodes that were killed' },
);
# Each of these kinds has a test of its own. Situations.pm records them.
my %situations = (
    replay    => { nodes => 3, port => 17861 },
    prepared  => { nodes => 4, port => 17865 },
    moving    => { nodes => 4, port => 17871 },
    secure    => { nodes => 3, port => 17876 },
    standby   => { nodes => 1, port => 17881 },
    directory => { nodes => 1, port => 17883 },
);
my $http_port = 17819;
my $lock_port = 17810;
my $lock;

# Returns the directory of the release with this version.
sub recording { return "$here/" . release_of(@_)->{commit} }

# Returns the versions of the releases that have this kind of data directory.
sub releases_with {
    my ($kind) = @_;
    my @versions = grep { -e recording($_) . "/$kind.tar.xz" } releases();
    return @versions ? @versions : croak "no release has data of the kind $kind";
}

sub slurp {
    my ($path) = @_;
    open my $file, '<:raw', $path or croak "$path: $!";
    local $/;
    return scalar(<$file>) // '';
}

# Like `is` for texts, but shows only the first lines that differ.
sub check_same {
    my ($came, $right) = map { [ split /\n/, $_, -1 ] } splice @_, 0, 2;
    my ($name) = @_;
    my @differences;
    for my $i (0 .. ($#$right > $#$came ? $#$right : $#$came)) {
        my ($wanted, $got) = map { $_ // '(nothing)' } $right->[$i], $came->[$i];
        push @differences, 'line ' . ($i + 1) . ":\n  right $wanted\n  came  $got" if $wanted ne $got;
    }
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    return Test::More::is(join("\n", splice @differences, 0, 5), '', $name);
}

# Returns all kinds of %folders, or those that $release has. Older releases may lack some.
sub kinds {
    my ($release) = @_;
    return grep { !defined $release || -e "$release/$_.keys" } sort keys %folders;
}

# Reserves the fixed ports. As root, this enters a new network namespace, where all ports are free.
# Otherwise a socket that listens on the first port serves as a lock, which the kernel releases if
# the test dies. The tests that use this module then run one after the other.
sub take_ports {
    return if Cairn::Network->unshare;
    wait_until("port $lock_port: another test of released data has it", sub {
        $lock //= IO::Socket::INET->new(Listen => 1, LocalAddr => '127.0.0.1', LocalPort => $lock_port, ReuseAddr => 1);
    }, 900);
}

# Returns a cluster of this kind in $folder, which is created if necessary. No node is started.
sub cluster {
    my ($kind, $folder, @args) = @_;
    my $known = $folders{$kind} // $situations{$kind} // croak "no folder $kind";
    my $cluster = Cairn::Cluster->new(nodes => $known->{nodes}, standalone => $known->{nodes} == 1, folder => $folder, start => 0, args => \@args);
    $cluster->{ports} = [map { $known->{port} + $_ } 0 .. $known->{nodes} - 1];
    return $kind eq 'secure' ? bless($cluster, 'Released::NamedCluster') : $cluster;
}

# A certificate's common name stands for a host name, never for an IP address.
package Released::NamedCluster {
    use parent -norequire, 'Cairn::Cluster';
    sub address { my ($self, $n) = @_; return $self->SUPER::address($n) =~ s/^127\.0\.0\.1/localhost/r }
}

# Returns the options, or the environment, with which a program uses the certificate $name.
sub tls_options {
    my ($folder, $name) = @_;
    return ('--tls-ca', "$folder/ca.crt", '--tls-cert', "$folder/$name.crt", '--tls-key', "$folder/$name.key");
}

sub tls_environment { return map { /^--tls-(\w+)$/ ? "CAIRN_TLS_\U$1" : $_ } tls_options(@_) }

# Returns a cluster on a temporary copy of the released data. No node is started.
sub unpack_folder {
    my ($release, $kind, @args) = @_;
    my $folder = tempdir('cairn-released-XXXXXX', DIR => data_root());
    system('tar', '-C', $folder, '-xJSf', "$release/$kind.tar.xz") == 0 or croak "$release/$kind.tar.xz can't be read";
    my $cluster = cluster($kind, $folder, @args);
    $cluster->{kept} = 0;
    return $cluster;
}

# The same, but starts all nodes. The caller then calls wait_open.
sub open_folder {
    my ($release, $kind, @args) = @_;
    my $cluster = unpack_folder($release, $kind, @args);
    my @http = $kind eq 'clean' && has_http() ? ('--http', "127.0.0.1:$http_port") : ();
    $cluster->start($_, $_ == 1 ? @http : ()) for $cluster->nodes;
    return $cluster;
}

# Waits until every partition answers and all nodes use the current feature level, without which a
# mount or a script may be refused. Otherwise croaks with the nodes' warnings and errors.
sub wait_open {
    my ($cluster) = @_;
    return if eval { $cluster->wait_ready; wait_level($cluster, known_level()); 1 };
    croak $@, map { "$_\n" } grep { /warn|error/ } map { split /\n/, $cluster->log_text($_) } $cluster->nodes;
}

# Tells all nodes at once to stop. They may then try for 3 seconds to hand their primaries to each
# other, so do other work before finish_stop.
sub begin_stop {
    my ($cluster) = @_;
    $cluster->wait_back;    # a node that is still starting has no signal handler
    $cluster->signal($_, 'TERM') for $cluster->nodes;
}

# Returns how many nodes did not exit cleanly.
sub finish_stop {
    my ($cluster) = @_;
    return 0 + grep { $cluster->reap($_, 60) ne '0' } $cluster->nodes;
}

sub stop_all {
    my ($cluster) = @_;
    begin_stop($cluster);
    return finish_stop($cluster);
}

# Returns a node's replicas by group, as it prints them on SIGUSR1, which needs no majority. Each has
# the members role, leader, durable, applied, flushed and is_flushed, and the digests `records` and
# `sessions`. The second also covers transactions, expiry, history and chunks.
sub replicas_of {
    my ($cluster, $n) = @_;
    wait_until("n$n to handle the signal", sub {
        my ($caught) = slurp('/proc/' . $cluster->pid($n) . '/status') =~ /^SigCgt:\s*\w*(\w{4})$/m;
        return hex($caught) & 1 << POSIX::SIGUSR1() - 1;
    });
    my $logged = length $cluster->log_text($n);
    $cluster->signal($n, 'USR1');
    my $dump = wait_until("the state of n$n", sub {
        substr($cluster->log_text($n), $logged) =~ /(  store overlay=.*\n)/s && $1;
    });
    my $is_flushed = $dump =~ /overlay=0 / ? 1 : 0;
    my %replicas;
    while ($dump =~ /^  group (\d+): (\S+) (.*)/mg) {
        my ($group, $role, $members) = ($1, $2, $3);
        $replicas{$group} = { role => $role, is_flushed => $is_flushed, $members =~ /(\w+)=(\S+)/g };
    }
    return \%replicas;
}

# Waits until each of these groups has a primary, and its replicas on these nodes have applied their
# whole logs up to the same index. Returns the result of replicas_of for each node.
sub applied_replicas {
    my ($cluster, $nodes, $groups, $is_flushed) = @_;
    return wait_until('the replicas to reach the same index', sub {
        my @states = map { replicas_of($cluster, $_) } @$nodes;
        for my $group (@$groups) {
            my @replicas = map { $_->{$group} } @states;
            return 0 if grep { !$_->{leader} || $is_flushed && !$_->{is_flushed} } @replicas;
            my %indexes = map { $_ => 1 } map { @$_{qw(durable applied)} } @replicas;
            return 0 if keys %indexes > 1;
        }
        return \@states;
    }, 60);
}

# The same, but they must also have flushed all changes, so that their digests can be compared.
sub flushed_replicas { return applied_replicas(@_, 1) }

# Checks that data of three nodes opens without n3, and that n3 can later take the place of n1.
sub check_majority {
    my ($name, $kind) = @_;
    my $release = recording($name);
    my $keys    = slurp("$release/$kind.keys");
    my $cluster = unpack_folder($release, $kind);
    my $put     = sub { fails($cluster, qw(--timeout 60s put), $_[0], 'value') };
    $cluster->start($_) for 1, 2;
    $cluster->wait_ready;
    check_same(digest($cluster), $keys, "$name, $folders{$kind}{what}: two of them have every key");
    Test::More::is($put->('written by two'), '', 'and take a write');
    Test::More::cmp_ok(level_of($cluster), '>=', release_of(latest_release())->{level},
        "and use at least the previous release's feature level");
    $keys = digest($cluster);
    $cluster->start(3);
    wait_open($cluster);
    $cluster->wait_back(3);
    $cluster->kill9(1);
    check_same(digest($cluster), $keys, 'after the third has returned and the first has died, no key differs');
    Test::More::is($put->('written by the others'), '', 'and a write works');
    $cluster->destroy;
}

# Returns whether the build has an HTTP gateway. Release 0.1.0-alpha has none.
sub has_http { return (run_command([bin('cairnd'), '--help']))[1] =~ /--http\b/ }

sub printable {
    my ($bytes) = @_;
    $bytes =~ s/([^\x21-\x7e]|\\)/sprintf '\\x%02x', ord $1/ge;
    return $bytes;
}

sub bytes_of {
    my ($record, $name) = @_;
    return decode_base64($record->{"${name}_b64"}) if defined $record->{"${name}_b64"};
    my $text = $record->{$name};
    utf8::encode($text);
    return $text;
}

# Returns one line per key: the key, a hash of its value, its version and its attributes.
sub digest {
    my ($cluster) = @_;
    my @lines;
    # The keys tree/large* are left out, because they are 136 MB as JSON. tree() has them.
    for my $range ([qw(--to tree/large)], [qw(--from tree/largf)]) {
        my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s -o jsonl scan), @$range);
        return "exit $exit: $err" if $exit ne '0';
        push @lines, split /\n/, $out;
    }
    my $json = JSON::PP->new->utf8;
    my $text = '';
    for my $line (@lines) {
        my $record = $json->decode($line);
        $text .= join(' ', printable(bytes_of($record, 'key')), substr(sha256_hex(bytes_of($record, 'value')), 0, 16),
            map { ref $_ ? 'yes' : $_ // '-' } @$record{qw(version mode uid gid modified_at directory)}) . "\n";
    }
    return $text;
}

# Returns one line for each name below tree/, as a mount shows it.
sub tree {
    my ($cluster) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/tree', options => 'timeout=60s');
    my $text = '';
    for my $name (split ' ', names($mount->root)) {
        my $path = $mount->path($name);
        my ($mode, $links, $uid, $gid, $size, $mtime) = (lstat $path)[2 .. 5, 7, 9];
        my @content = -l _ ? readlink $path : (substr(sha256_hex(read_bytes($path)), 0, 16), xattr($path, 'user.note') // '-');
        $text .= sprintf "%s %o %d %d %d %d %d %s\n", $name, $mode, $links, $uid, $gid, $size, $mtime, "@content";
    }
    $mount->unmount;
    return $text;
}

# Returns a member of a JSON object as text. A long one is replaced by its hash.
sub column {
    my ($member) = @_;
    my $text = ref $member eq 'ARRAY' ? "[@$member]" : $member // '-';
    return length $text > 1000 ? substr(sha256_hex($text), 0, 16) : $text =~ s/\n\z//r;
}

# Returns these members of each object that a command prints, one line per object.
sub columns {
    my ($cluster, $command, @names) = @_;
    my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s -o json), @$command);
    return "@$command: exit $exit: $err" if $exit ne '0';
    return join '', map { join(' ', $command->[0], map { column($_) } @$_{@names}) . "\n" } @{ JSON::PP->new->utf8->decode($out) };
}

# Returns the history rules, the named snapshots, the logs of changes, the keys below past/ in each
# snapshot, and the inode numbers that a mount derives from file ids. It leaves out the snapshots of
# schedules and backups, which come and go with the date.
sub past {
    my ($cluster) = @_;
    my $snapshots = columns($cluster, [qw(snapshot list)], qw(name prefix created_at));
    $snapshots =~ s/^snapshot (?:weekly|backup)-.*\n//mg;
    my $text = columns($cluster, [qw(history list)], qw(prefix keep_ms max_bytes)) . $snapshots;
    $text .= columns($cluster, [ 'log', $_ ], qw(key kind transaction time claim version size renamed_from renamed_to)) for qw(past/ users/01);
    for my $name ($snapshots =~ /^snapshot (\S+)/mg) {
        $text .= "at $name\n" . columns($cluster, [ qw(scan past/ --at), $name ], qw(key value version mode));
    }
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/past', options => 'timeout=60s');
    $text .= sprintf "inode %s %s\n", $_, (lstat $mount->path($_))[1] for split(' ', names($mount->root)), 'moved/file';
    $mount->unmount;
    return $text;
}

# Returns the indexes, quotas, schedules and filters of history rules, the result of a lookup in an
# index, and the duplicates in a unique one.
sub settings {
    my ($cluster) = @_;
    my $text = columns($cluster, [qw(index list)], qw(name prefix fields unique))
        . columns($cluster, [qw(quota list)],          qw(prefix max_bytes max_keys))
        . columns($cluster, [qw(snapshot schedules)],  qw(name prefix every_ms keep))
        . columns($cluster, [qw(history list)],        qw(prefix exclude max_versions))
        . columns($cluster, [ qw(scan rows/ --where), 'n = 7' ], qw(key value));
    my ($exit, $out) = $cluster->cairn(qw(--timeout 60s index check));
    return "$text${out}exit $exit\n";
}

# Returns the reports of failed backups and copies, without the host and the directory that they name.
sub failures {
    my ($cluster) = @_;
    my $text = columns($cluster, [qw(backups list)], qw(failed copy name state_at reported_at cause));
    return $text =~ s/^backups 0 .*\n//mgr =~ s{\S*/cairn-record-\w+/}{}gr;
}

# Returns the settings of the topology, which backups do not record.
sub topology {
    my ($cluster) = @_;
    my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s -o json status));
    return "status: exit $exit: $err" if $exit ne '0';
    return sprintf "primaries_gathered %d\n", JSON::PP->new->utf8->decode($out)->{primaries_gathered} // 0;
}

# --- Scripts and programs written for the release

# Returns the paths of all members of a JSON document.
sub members {
    my ($value, $path) = @_;
    return map { members($_, "$path\[]") } @$value if ref $value eq 'ARRAY';
    return map { ("$path.$_", members($value->{$_}, "$path.$_")) } keys %$value if ref $value eq 'HASH';
    return;
}

sub members_of_outputs {
    my ($cluster) = @_;
    my %seen;
    for my $command ('status', 'status n1', 'node list', 'partition list', 'topology show') {
        my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s -o json), split / /, $command);
        my $document = $exit eq '0' ? eval { JSON::PP->new->utf8->decode($out) } : undef;
        $seen{"$command: $_"} = 1 for $document ? members($document, '') : "exit $exit $err";
    }
    return join '', map { "$_\n" } sort keys %seen;
}

# Builds program.c with the libraries that the installed cairn.pc names, and runs it. The flags for
# sanitizers and coverage are derived from the name of the build directory.
sub run_program {
    my ($release, $cluster, $scratch, $include) = @_;
    my $build = abs_path($ENV{BUILD} // 'build');
    my (undef, $libraries) = run_command([qw(env -u BUILD -u MAKEFLAGS make --no-print-directory),
        '--eval=client-libs: ; @echo $(CLIENT_LIBS)', 'client-libs']);
    croak 'the Makefile names no CLIENT_LIBS' if $libraries !~ /\S/;
    my @instrument = $build =~ m{/san-([\w-]+)$} ? '-fsanitize=' . $1 =~ tr/-/,/r : ();
    push @instrument, '--coverage' if $build =~ m{/coverage$};
    my ($exit, $out, $err) = run_command(['cc', '-std=gnu11', '-Wall', '-Werror', @instrument, "-I$include", "$release/program.c",
        "$build/lib/libcairn.a", split(' ', $libraries), '-lpthread', '-o', "$scratch/program"]);
    return "does not compile: $err" if $exit ne '0';
    ($exit, $out, $err) = run_command(["$scratch/program", $cluster->endpoints]);
    return "$out${err}exit $exit\n";
}

# Python cannot load a library with sanitizers.
sub has_python { return -e "$_[0]/python.py" && ($ENV{BUILD} // '') !~ /san-/ }

# Runs python.py with the package of $checkout, and the library of the build under test.
sub run_python {
    my ($release, $cluster, $checkout) = @_;
    require Cairn::Python;
    no warnings 'once';
    local @ENV{qw(PYTHONPATH CAIRN_ENDPOINTS)} = ("$checkout/python", $cluster->endpoints);
    my ($exit, $out, $err) = run_command([ $Cairn::Python::PYTHON, "$release/python.py" ], timeout => 180);
    return "$out${err}exit $exit\n";
}

# The script uses the programs of $build, by default those of the build under test.
sub run_script {
    my ($path, $cluster, $scratch, $build) = @_;
    local $ENV{PATH} = abs_path($build // $ENV{BUILD} // 'build') . "/bin:$ENV{PATH}";
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    local $ENV{CAIRN_URL} = "http://127.0.0.1:$http_port";
    local $ENV{SCRATCH} = $scratch;
    # A stall and the election after it can take longer than the command's default of 5 seconds.
    my $patient = 'cairn() { command cairn --timeout 60s "$@"; }; . "$0"';
    my ($exit, $out, $err) = run_command([ 'bash', '-c', $patient, $path ], timeout => 180);
    return "$out${err}exit $exit\n";
}

sub run_sql {
    my ($path, $cluster) = @_;
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
    open my $file, '<', $path or croak "$path: $!";
    my ($exit, $out, $err) = run_command(['psql', '-XqAt', '-v', 'endpoints=' . $cluster->endpoints], input => do { local $/; <$file> });
    $postgres->destroy;
    return "$out${err}exit $exit\n";
}

# Runs a release's scripts, program and SQL. Returns a hash from the name of each file with expected
# output to the actual output. cairn.h and the Python package come from $checkout.
sub use_as_written {
    my ($release, $cluster, $scratch, $checkout) = @_;
    return (
        'commands.out' => run_script("$release/commands.sh", $cluster, $scratch),
        -e '/dev/fuse' ? ('files.out' => run_script("$release/files.sh", $cluster, $scratch)) : (),
        'program.out' => run_program($release, $cluster, $scratch, "$checkout/src/client"),
        has_python($release) ? ('python.out' => run_python($release, $cluster, $checkout)) : (),
        'tables.out' => run_sql("$release/tables.sql", $cluster),
    );
}

1;
