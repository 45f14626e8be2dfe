package Cairn::MixedLoad;

# Keeps the clients of several builds writing to a cluster while a test restarts its nodes.
#
#   my $load = Cairn::MixedLoad->start($cluster, released => { build => …, postgres => … }, …);
#   $load->wait_for_writes;    # until every client has had another write acknowledged
#   $load->stop_and_check;
#
# Each build has one mount and one SQL session, which are never restarted. The mounts append to one
# shared file, and create a file for each line. The sessions insert a row and increment one shared
# counter in a transaction. t/lib/writer.c puts keys with the current library.
#
# No write may fail, except that a session repeats a transaction after a serialization failure: a
# node that ends can take a row lock with it. At the end, each build must read every acknowledged
# write exactly once.
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Fcntl;
use File::Temp qw(tempdir);
use IO::Handle;
use POSIX ();
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Json qw(decode_json);
use Cairn::Mount qw(read_bytes write_bytes);

my $PAUSE_S = 0.1;    # between a client's rounds, which leaves the CPU to the test

my %is_running;
my $owner = $$;
END { kill 'TERM', map { -$_ } keys %is_running if $$ == $owner }

sub start {
    my ($class, $cluster, %sides) = @_;
    my $self   = bless { cluster => $cluster, sides => \%sides, directory => tempdir(CLEANUP => 1) }, $class;
    my $writer = abs_path($ENV{BUILD} // 'build') . '/t/writer';
    must($cluster, qw(put load/counter 0));
    $self->start_client(keys => sub { put_keys($writer, $cluster, @_) });
    for my $name (sort keys %sides) {
        my $side = $sides{$name};
        $side->{mount} = Cairn::Mount->new(source => $cluster->endpoints . '/load/files',
            options => 'timeout=60s', program => "$side->{build}/bin/cairn-fuse");
        $self->start_client("$name-mount" => sub { write_files($side->{mount}, "$name-$_[0]") });
        $self->start_client("$name-sql"   => sub { commit_row($side, "$name-$_[0]") });
    }
    $self->wait_for_writes;
    return $self;
}

# Calls $write with 1, 2, 3 and so on in a new process. It returns lines that say what was
# acknowledged.
sub start_client {
    my ($self, $name, $write) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        setpgrp;
        $SIG{INT} = $SIG{TERM} = 'DEFAULT';
        my $is_done = eval {
            for (my $round = 1; !-e "$self->{directory}/end"; $round++) {
                write_bytes("$self->{directory}/$name", $write->($round), O_WRONLY | O_CREAT | O_APPEND);
                sleep $PAUSE_S;
            }
            1;
        };
        write_bytes("$self->{directory}/$name.error", $@) if !$is_done;
        POSIX::_exit($is_done ? 0 : 1);
    }
    $is_running{$pid} = 1;
    $self->{pids}{$name} = $pid;
}

sub put_keys {
    my ($writer, $cluster, $round) = @_;
    my ($exit, $out, $err) = run_command([ $writer, $cluster->endpoints, "load/keys/$round/", 20, 4, 60_000 ], timeout => 120);
    $out =~ s/^gap .*\n//mg;
    die "exit $exit: $out$err" if $exit ne '0' || $out =~ /^(?!ok )./m;
    return $out;
}

sub write_files {
    my ($mount, $id) = @_;
    for my $path ($mount->path($id), $mount->path('log')) {
        sysopen my $file, $path, O_WRONLY | O_CREAT | O_APPEND or die "open $path: $!";
        syswrite $file, "$id\n" and $file->sync and close $file or die "write $path: $!";
    }
    return "$id\n";
}

sub commit_row {
    my ($side, $id) = @_;
    my $session = $side->{session} //= $side->{postgres}->select->session;
    while (1) {
        my $answer = $session->value('BEGIN', "INSERT INTO kv VALUES ('load/rows/$id', '$id')",
            "UPDATE kv SET value = value::int + 1 WHERE key = 'load/counter'", 'COMMIT');
        return "$id\n" if $answer eq '';
        die $answer    if $answer !~ /\AERROR:  40001/;
    }
}

sub wait_for_writes {
    my ($self) = @_;
    my %sizes = map { $_ => -s $_ || 0 } map {"$self->{directory}/$_"} keys %{ $self->{pids} };
    for my $path (sort keys %sizes) {
        wait_until("more writes in $path", sub {
            die "$path: ", read_bytes("$path.error") if -s "$path.error";
            return (-s $path || 0) > $sizes{$path};
        }, 90);
    }
}

# Returns the sorted lines that these clients have recorded.
sub acknowledged {
    my ($self, @names) = @_;
    return sort map { split /\n/, read_bytes("$self->{directory}/$_") } @names;
}

sub stop_and_check {
    my ($self) = @_;
    write_bytes("$self->{directory}/end", '');
    for my $name (sort keys %{ $self->{pids} }) {
        delete $is_running{ waitpid $self->{pids}{$name}, 0 };
        is($?, 0, "no write of the client '$name' has failed") or diag read_bytes("$self->{directory}/$name.error");
    }

    my @puts   = $self->acknowledged('keys');
    my %stored = map { ("ok $_->{key} $_->{version}" => $_->{value} eq "value of $_->{key}") }
        map { decode_json($_) } split /\n/, must($self->{cluster}, qw(-o jsonl scan load/keys/));
    is(join("\n", grep { !$stored{$_} } @puts), '', 'each of ' . @puts . ' keys has its value and version');

    my @names = sort keys %{ $self->{sides} };
    my @files = $self->acknowledged(map {"$_-mount"} @names);
    my @rows  = $self->acknowledged(map {"$_-sql"} @names);
    for my $name (@names) {
        my ($mount, $postgres) = @{ $self->{sides}{$name} }{qw(mount postgres)};
        is_deeply([ sort split /\n/, read_bytes($mount->path('log')) ], \@files,
            "the $name mount reads each of " . @files . ' appended lines once');
        is(join(' ', grep { read_bytes($mount->path($_)) ne "$_\n" } @files), '', 'and each file');
        is($mount->unmount, 0, 'umount');
        is_deeply([ sort split /\n/, $postgres->select->value("SELECT value FROM kv WHERE key LIKE 'load/rows/%'") ],
            \@rows, "the $name extension reads each of " . @rows . ' rows');
        is($postgres->value("SELECT value FROM kv WHERE key = 'load/counter'"), scalar @rows, 'and their count');
    }
}

1;
