#!/usr/bin/perl
# Shows that separate processes on two mounts read no stale file, whether it is small, over 1 MiB or
# stored in chunks. build/t/linear judges the history of their writes, reads and removals.
#
# Files that are renamed into place must be linearizable across both mounts. With O_TRUNC, the
# writer's host has two documented exceptions. A reader there can get a partial file, and such reads
# are left out. A new file also exists there before it is stored, so where files are created, each
# mount's readers are judged separately against all writes.
#
# Only one process rewrites a file. Several would truncate each other's bytes, as on a disk.
#
# Tier: slow
use strict;
use warnings;
use Fcntl;
use IO::Handle;
use POSIX qw(WNOHANG);
use Test::More;
use Time::HiRes qw(sleep clock_gettime CLOCK_MONOTONIC);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::History;
use Cairn::Mount qw(can_mount read_bytes write_bytes);
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless can_mount;

my $WORD_BYTES = 16;
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 4)]);
my %mounts = map { $_ => Cairn::Mount->new(source => $cluster->endpoints, options => 'ac') } qw(near far);

sub now_ns { return int(clock_gettime(CLOCK_MONOTONIC) * 1e9) }
sub contents { my ($word, $size) = @_; return pack("A$WORD_BYTES", $word) x ($size / $WORD_BYTES) }

sub store {
    my ($path, $word, $size) = @_;
    sysopen my $file, $path, O_WRONLY | O_CREAT | O_TRUNC or die "open $path: $!";
    (syswrite($file, contents($word, $size)) // 0) == $size && $file->sync && close $file or die "write $path: $!";
}

# Each takes a path, a new word and a size, and returns the kind, value and outcome for the history.
my %calls = (
    rewrite => sub { store(@_); return ('put', $_[1], 'ok') },
    replace => sub {
        my ($path, $word, $size) = @_;
        store("$path.$word", $word, $size);
        rename "$path.$word", $path or die "rename $path: $!";
        return ('put', $word, 'ok');
    },
    remove => sub { return ('delete', '-', unlink($_[0]) ? 'ok' : $!{ENOENT} ? 'absent' : die "unlink $_[0]: $!") },
    read   => sub {
        my ($path, undef, $size) = @_;
        my $bytes = read_bytes($path);
        return ('get', '-', 'absent') if $bytes =~ /^error: No such file/;
        die "read $path: $bytes" if $bytes =~ /^error/;
        my $word = unpack "A$WORD_BYTES", $bytes;
        return ('get', $bytes eq contents($word, $size) ? $word : 'partial:' . length $bytes, 'ok');
    },
);

# Makes one call, and returns its line of the history.
sub record {
    my ($mount, $call, $key, $word, $size) = @_;
    my $start = now_ns;
    my ($kind, $value, $outcome) = $calls{$call}->($mounts{$mount}->path($key), $word, $size);
    return "$mount $kind $key - $value - $start " . now_ns() . " $outcome\n";
}

# Runs one process for each client, which is a mount and the calls to choose from. Readers go on
# until the writers have made `rounds` calls each. Returns the lines of the history.
my $runs = 0;
sub run {
    my ($size, $rounds, @clients) = @_;
    my $key = 'run' . ++$runs . '/f';
    my $base = $cluster->folder . "/run$runs";
    mkdir $mounts{near}->path("run$runs") or die "mkdir: $!";
    my $first = record('near', 'rewrite', $key, 'first', $size);
    my (@readers, @writers);
    for my $index (0 .. $#clients) {
        my ($mount, @choices) = split ' ', $clients[$index];
        my ($is_reader, $seed, $parent) = ("@choices" eq 'read', int rand 1e9, $$);
        my $pid = fork // die "fork: $!";
        push @{ $is_reader ? \@readers : \@writers }, $pid;
        next if $pid;
        srand $seed;
        my $lines = '';
        my $is_done = eval {
            for (my $i = 0; $is_reader ? !-e "$base.stop" && getppid == $parent : $i < $rounds; $i++) {
                $lines .= record($mount, $choices[ rand @choices ], $key, "w$index.$i", $size);
                sleep rand($is_reader ? 0.3 : 2) / $rounds;
            }
            $lines .= record($mount, 'read', $key, '', $size) if $is_reader;
            1;
        } or warn $@;
        POSIX::_exit(write_bytes("$base.$index", $lines) eq '1' && $is_done ? 0 : 1);
    }
    my $failed = grep { !succeeds($_) } @writers;
    write_bytes("$base.stop", '');
    $failed += grep { !succeeds($_) } @readers;
    is($failed, 0, "$size bytes: no call fails");
    return $first, map { split /^/, read_bytes("$base.$_") } 0 .. $#clients;
}

sub succeeds {
    my ($pid) = @_;
    my $status;
    wait_until('a client to end', sub { waitpid($pid, WNOHANG) == $pid and defined($status = $?) }, 300);
    return $status == 0;
}

sub is_linear {
    my ($name, @lines) = @_;
    my $path = $cluster->folder . '/history';
    write_bytes($path, join '', @lines);
    my ($exit, $out, $err) = run_command([ Cairn::History::program('linear'), $path ], timeout => 120);
    is($exit, 0, "$name (" . @lines . ' calls)') or diag $out, $err;
}

sub without_local_parts { return grep { !/^near get \S+ - partial:/ } @_ }

sub is_linear_on_each {
    my ($name, @lines) = @_;
    is_linear("$name, read on the other mount",    grep { !/^near get/ } @lines);
    is_linear("$name, read on the writers' mount", grep { !/^far get/ } without_local_parts(@lines));
}

# With few rounds, the writes are so rare that the mounts keep their cache leases.
my @readers = ('near read', 'far read') x 2;
for ([ 64, 100 ], [ 64, 6 ], [ 2 << 20, 12 ], [ 9 << 20, 6 ]) {
    is_linear('renames and removals on both mounts', run(@$_, @readers, map {"$_ replace replace remove"} qw(near near far)));
    is_linear_on_each('rewrites in place and removals', run(@$_, @readers, 'near rewrite rewrite remove'));
}

done_testing;
