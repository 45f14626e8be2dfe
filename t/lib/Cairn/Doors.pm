package Cairn::Doors;

# Clients that read and write a few keys through the mount, SQL and the command line. They record
# their operations in the format of t/sim/checkers/linear_main.c, so these can be checked as one history
# together with those of t/lib/history.c, which uses the client library.
#
#   my $doors = Cairn::Doors->start(folder => $cluster->folder, prefix => 'all/', keys => 2,
#       seed => 7, files => [$mount->root, …], sql => 4);
#   $doors->wait_each(50);               # until each client has done 50 operations
#   my $said = $doors->stop;             # { files => { ok => 812, unknown => 3, … }, sql => … }
#   is($doors->failures('files'), '');   # the errors that occurred, with their counts
#   is($history->verdict($doors->histories), '');
#
# `files` has one directory per file client, in which that client finds the keys. `sql` is the
# number of sessions, which use the table kv. `commands` has a cluster per client of the command
# line. `keys` is a number, or a list of names below the prefix.
#
# With `write_gap_s`, a client only reads for so long after each write. Every value then has a
# length of its own, so that stat counts as a read too. With `write_gap_reads`, a file client also
# reads at least that often between its writes, however slow the machine is.
#
# A file is read by open, read and close. It is written in three ways that programs use: by `>`, by
# renaming a new file over it, and by `>` in a process that starts a child between open and write.
# That child briefly has the empty file open too. What `>` writes can show on its own mount before it
# is stored. With `only_renames`, files are written only by renaming, and removed more often. The
# history must then be linearizable even if the clients share a mount.
use strict;
use warnings;
use Carp;
use Errno qw(ENOENT ESTALE);
use Fcntl;
use IO::Handle;
use POSIX ();
use Time::HiRes qw(sleep clock_gettime CLOCK_MONOTONIC);
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Cairn::Seed;

my @running;
my $owner = $$;
use constant { READ_PERCENT => 45, CLIENTS_MAX => 16 };

sub now_ns { return int(clock_gettime(CLOCK_MONOTONIC) * 1e9) }

sub value_of_length { return sprintf '%0*d', $_[0], $_[0] }

sub start {
    my ($class, %options) = @_;
    my $self = bless { clients => [] }, $class;
    push @running, $self;
    my $number = 0;
    for my $kind ((map { [files => \&use_file, $_] } @{ $options{files} // [] }), (map { [sql => \&use_row] } 1 .. $options{sql} // 0),
        (map { [command => \&use_command, $_] } @{ $options{commands} // [] })) {
        my ($name, $use, $root) = @$kind;
        my $client = { name => $name . $number, kind => $name, number => $number, root => $root, %options{qw(prefix keys write_gap_s write_gap_reads only_renames)}, file => "$options{folder}/$name$number.history" };
        my $pid = fork // die "fork: $!";
        if ($pid == 0) {
            srand $options{seed} + $number;
            eval { run_client($client, $use); 1 } or print STDERR "$client->{name}: $@";
            POSIX::_exit($@ ? 1 : 0);
        }
        $client->{pid} = $pid;
        push @{ $self->{clients} }, $client;
        $number++;
    }
    return $self;
}

# Runs operations until SIGTERM. Pauses between them keep the checker's work bounded.
sub run_client {
    my ($client, $use) = @_;
    my $is_stopping = 0;
    local $SIG{TERM} = sub { $is_stopping = 1 };
    open my $out, '>', $client->{file} or die "$client->{file}: $!";
    $out->autoflush(1);
    $client->{session} = Cairn::Postgres->session if $client->{kind} eq 'sql';
    my @keys = ref $client->{keys} ? @{ $client->{keys} } : 0 .. $client->{keys} - 1;
    my ($writes, $next_write_ns, $reads_due) = (0, 0, 0);
    until ($is_stopping) {
        my $key = $client->{prefix} . $keys[rand @keys];
        my $call = now_ns();
        my $dice = rand($reads_due-- > 0 || $call < $next_write_ns ? READ_PERCENT : 100);
        my $value = $client->{write_gap_s} ? value_of_length(1 + $client->{number} + $writes * CLIENTS_MAX) : "$client->{name}.$writes";
        my %op = (condition => '-', value => '-', version => '-', $use->($client, $key, $value, $dice));
        if ($dice >= READ_PERCENT) {
            $writes++;
            $next_write_ns = now_ns() + 1e9 * ($client->{write_gap_s} // 0);
            $reads_due = $client->{write_gap_reads} // 0 if $client->{kind} eq 'files';
        }
        print $out "# $op{why}\n" if $op{why};
        print $out join(' ', $client->{name}, $op{kind}, $key, @op{qw(condition value version)}, $call, now_ns(), $op{outcome}), "\n";
        sleep rand 0.004;
    }
    $client->{session}->close if $client->{session};
}

# --- Files

sub read_file {
    my ($path) = @_;
    my $text = '';
    sysopen(my $file, $path, O_RDONLY) or return $! == ENOENT ? (outcome => 'absent') : (outcome => 'nothing', why => "open to read: $!");
    defined sysread($file, $text, 1 << 16) or return (outcome => 'nothing', why => "read: $!");
    return (value => length $text ? $text =~ s/[^!-~]/?/gr : '(empty)', outcome => 'ok');
}

sub stat_file {
    my ($path) = @_;
    my $size = (stat $path)[7] // return $! == ENOENT ? (outcome => 'absent') : (outcome => 'nothing', why => "stat: $!");
    return (value => value_of_length($size), outcome => 'ok');
}

# If open fails, nothing was stored. After a later failure the outcome is unknown.
sub write_file {
    my ($path, $value, $starts_process) = @_;
    sysopen(my $file, $path, O_WRONLY | O_CREAT | O_TRUNC) or return (outcome => 'nothing', why => "open to write: $!");
    my $pid = $starts_process ? fork // die "fork: $!" : 0;
    if ($starts_process && $pid == 0) {
        { no warnings; exec '/bin/true'; }
        POSIX::_exit(127);
    }
    my $is_written = syswrite $file, $value;
    my %came = close($file) && $is_written ? (outcome => 'ok') : (outcome => 'unknown', why => "write, close: $!");
    waitpid $pid, 0 if $pid;
    return %came;
}

# ESTALE is no failure here, because another client may have removed or replaced the open file.
sub rewrite_file {
    my %came = write_file(@_);
    local $! = ESTALE;
    delete $came{why} if ($came{why} // '') eq "write, close: $!";
    return %came;
}

sub replace_file {
    my ($path, $value) = @_;
    my $temporary = "$path.$$";
    my %came = write_file($temporary, $value);
    return (%came, outcome => 'nothing') if $came{outcome} ne 'ok';
    return rename($temporary, $path) ? (outcome => 'ok') : (outcome => 'unknown', why => "rename: $!");
}

sub use_file {
    my ($client, $key, $value, $dice) = @_;
    my $path = "$client->{root}/" . substr $key, length $client->{prefix};
    return (kind => 'get', stat_file($path)) if $client->{write_gap_s} && $dice < READ_PERCENT / 2;
    return (kind => 'get', read_file($path)) if $dice < READ_PERCENT;
    if ($client->{only_renames}) {
        return (kind => 'get', read_file($path)) if $dice < 70;
        return (kind => 'put', value => $value, replace_file($path, $value)) if $dice < 78;
    } else {
        return (kind => 'put', value => $value, rewrite_file($path, $value, 1)) if $dice < 60;
        return (kind => 'put', value => $value, rewrite_file($path, $value)) if $dice < 75;
        return (kind => 'put', value => $value, replace_file($path, $value)) if $dice < 92;
    }
    return (kind => 'delete', unlink($path) ? (outcome => 'ok') : $! == ENOENT ? (outcome => 'absent') : (outcome => 'unknown', why => "unlink: $!"));
}

# --- SQL

# Returns the outcome of a failed statement, from its SQLSTATE. The classes that mean "nothing was
# applied" are trusted.
sub outcome_of_error {
    my ($answer) = @_;
    my ($state) = $answer =~ /(?:ERROR|FATAL):\s+(\w{5})/ or return;
    return $state =~ /^(40001|23505|08001|08006|53...|55P03)$/ ? 'nothing' : 'unknown';
}

sub use_row {
    my ($client, $key, $value, $dice) = @_;
    my ($kind, $sql) = $dice < READ_PERCENT ? (get => "SELECT value, version FROM kv WHERE key = '$key'")
        : $dice < 60 ? (insert => "INSERT INTO kv (key, value) VALUES ('$key', '$value') RETURNING key")
        : $dice < 90 ? (update => "UPDATE kv SET value = '$value' WHERE key = '$key' RETURNING key")
        : (delete => "DELETE FROM kv WHERE key = '$key' RETURNING key");
    my $answer = $client->{session}->ask($sql);
    my $error = outcome_of_error($answer);
    my @why = $error && $answer !~ /23505|40001/ ? (why => $answer =~ s/\n/ | /gr) : ();
    if ($kind eq 'get') {
        return (kind => 'get', outcome => 'nothing', @why) if $error;
        my ($came, $version) = $answer =~ /^(.*)\|(\d+)$/m or return (kind => 'get', outcome => 'absent');
        return (kind => 'get', value => length $came ? $came =~ s/[^!-~]/?/gr : '(empty)', version => $version, outcome => 'ok');
    }
    return (kind => 'delete', @why, outcome => $error // ($answer =~ /^\Q$key\E$/m ? 'ok' : 'absent')) if $kind eq 'delete';
    my $outcome = $error // ($answer =~ /^\Q$key\E$/m ? 'ok' : 'refused');
    $outcome = 'refused' if $kind eq 'insert' && $answer =~ /23505/;
    return (kind => 'put', condition => $kind eq 'insert' ? 'absent' : 'present', value => $value, outcome => $outcome, @why);
}

# --- The command line

sub use_command {
    my ($client, $key, $value, $dice) = @_;
    my ($kind, @words) = $dice < READ_PERCENT ? (get => 'get', $key) : $dice < 90 ? (put => 'put', $key, $value) : (delete => 'del', $key);
    my ($exit, $out, $err) = $client->{root}->cairn(@words);
    my @put = $kind eq 'put' ? (value => $value) : ();
    return (kind => $kind, outcome => 'absent') if $err =~ /NOT_FOUND/ || ($kind eq 'delete' && $out eq "0\n");
    return (kind => $kind, @put, outcome => $kind eq 'get' ? 'nothing' : 'unknown', why => $err =~ s/\n/ | /gr) if $exit ne '0';
    return (kind => $kind, @put, outcome => 'ok', $kind eq 'get' ? (value => length $out ? $out : '(empty)') : ());
}

# Waits until each client has done $count operations in total, or so many of one kind.
sub wait_each {
    my ($self, $count, $kind) = @_;
    for my $client (@{ $self->{clients} }) {
        wait_until("$count operations of $client->{name}", sub {
            open my $in, '<', $client->{file} or return 0;
            my $done = grep { !/^#/ && (!$kind || /^\S+ $kind /) } <$in>;
            return $done >= $count;
        }, 60);
    }
}

# --- Results

sub histories { my ($self) = @_; return map { $_->{file} } @{ $self->{clients} } }

sub stop {
    my ($self) = @_;
    kill 'TERM', map { $_->{pid} } @{ $self->{clients} };
    my %said;
    for my $client (@{ $self->{clients} }) {
        wait_until("$client->{name} to end", sub { waitpid($client->{pid}, POSIX::WNOHANG()) == $client->{pid} }, 60);
        croak "$client->{name} failed" if $?;
        $client->{pid} = undef;
        open my $in, '<', $client->{file} or die "$client->{file}: $!";
        while (<$in>) {
            my @fields = split;
            $said{ $client->{kind} }{ $fields[8] }++ if $fields[0] ne '#';
        }
    }
    return \%said;
}

sub failures {
    my ($self, $kind) = @_;
    my %seen;
    for my $client (grep { $_->{kind} eq $kind } @{ $self->{clients} }) {
        open my $in, '<', $client->{file} or die "$client->{file}: $!";
        /^# (.*)/ && $seen{$1}++ while <$in>;
    }
    return join "\n", map { "$seen{$_} times: $_" } sort keys %seen;
}

END {
    if ($$ == $owner) {
        my $status = $?;
        for my $client (grep { $_->{pid} } map { @{ $_->{clients} } } @running) {
            kill 'KILL', $client->{pid};
            waitpid $client->{pid}, 0;
        }
        $? = $status;
    }
}

1;
