#!/usr/bin/perl
# Shows that a cycle of `backup --follow` costs what has changed, whatever the number of keys and the
# size of a growing log. It compares counts, which load cannot change.
#
#   KEYS=N        the smaller of the two clusters (2,000); the other has ten times as many
#   LOG_MIB=N     the size of the log (16)
#   CALLGRIND=1   also compares the instructions of the node and the command; needs valgrind
#
# The full sizes are KEYS=300000 LOG_MIB=1016, which leaves the log room to grow below 1 GiB.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Digest::MD5;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Follow qw(one_cycle);
use Cairn::Standby qw(must);

my $folder = tempdir(CLEANUP => 1);
my ($keys, $log_mib) = ($ENV{KEYS} // 2000, $ENV{LOG_MIB} // 16);
# valgrind has no room for a store of the default size.
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --map-bytes 8GiB)]);

# `cairn status` gives the counters of this moment, whereas /metrics can be a second old.
sub metrics {
    my $counters = decode_json(must($cluster, qw(status -o json n1)))->{counters};
    return map { $_ => $counters->{$_} // die "no counter $_" } @_;
}

sub store {
    my ($value, @numbers) = @_;
    must($cluster, 'mput', { input => join('', map { sprintf "key/%08d\t$value\n", $_ } @numbers), timeout => 600 });
}

sub wait_swept {
    wait_until('the old versions to be swept', sub { +{ metrics('history_bytes') }->{history_bytes} == 0 }, 120);
}

# Returns a program that runs one of ours under callgrind.
sub under_callgrind {
    my ($name, $options) = @_;
    mkdir "$folder/bin";
    open my $script, '>', "$folder/bin/$name" or die;
    printf $script "#!/bin/sh\nexec valgrind -q --tool=callgrind %s --callgrind-out-file=%s %s \"\$@\"\n", $options,
        "$folder/$name.out", bin($name);
    close $script;
    chmod 0755, "$folder/bin/$name";
    return "$folder/bin/$name";
}

sub instructions_of { return (run_command([ 'cat', "$folder/$_[0].out" ]))[1] =~ /^totals: (\d+)/m ? $1 : die "no count of $_[0]" }

sub restart {
    $cluster->stop(1);
    $cluster->program(1, $_[0]);
    $cluster->start(1);
    $cluster->wait_ready;
}

sub count_instructions {
    my ($change) = @_;
    restart(under_callgrind('cairnd', '--instr-atstart=no'));
    $change->();
    under_callgrind('cairn', '');
    run_command([ qw(callgrind_control -i on), $cluster->pid(1) ]);
    { local $ENV{BUILD} = $folder; one_cycle($cluster, "$folder/keys"); }
    wait_swept();
    run_command([ qw(callgrind_control -i off), $cluster->pid(1) ]);
    restart(bin('cairnd'));
    return map { ("instructions of $_" => instructions_of($_)) } qw(cairnd cairn);
}

# Grows the cluster to that many keys, and returns the costs of a cycle with 1,000 changes.
my $stored = 0;
sub measure {
    my ($count) = @_;
    for (; $stored < $count; $stored += $keys) { store('a' x 100, $stored .. $stored + $keys - 1) }
    one_cycle($cluster, "$folder/keys");
    wait_swept();
    my $change = sub { store('b' x 100, map { $_ * int($count / 1000) } 0 .. 999) };
    $change->();
    my %before = metrics(qw(gets scans log_bytes));
    my $layer  = one_cycle($cluster, "$folder/keys");
    wait_swept();
    my %after = metrics(keys %before);
    is("$layer->{keys} $layer->{changed} $layer->{scanned}", "$count 1000 0", "1,000 of $count keys have changed");
    return { (map { $_ => $after{$_} - $before{$_} } keys %before), bytes_written => $layer->{bytes_written},
        $ENV{CALLGRIND} ? count_instructions($change) : () };
}

my ($small, $large) = map { measure($_) } $keys, 10 * $keys;
cmp_ok($large->{$_}, '<=', 1.5 * $small->{$_}, "$_: $small->{$_} and $large->{$_}") for sort keys %$small;
is($large->{scans}, 0, 'nothing is scanned');

# --- The log. Its lines are long, so that the tail becomes a chunk several times.
$cluster->destroy;
$cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $digest = Digest::MD5->new;
open my $file, '>:raw', "$folder/log" or die;
for my $part ((map { sprintf('%-31d', $_) . "\n" } 1 .. $log_mib)) {
    my $bytes = $part x ($part =~ /^$log_mib / ? 31_000 : 32_768);    # the last chunk is nearly full
    print $file $bytes;
    $digest->add($bytes);
}
close $file or die;
must($cluster, qw(put log --file), "$folder/log", { timeout => 600 });
unlink "$folder/log";
one_cycle($cluster, "$folder/logs");
my @written;
for my $cycle (1 .. 8) {
    my $lines = join '', map { "$cycle $_ " . 'x' x 3000 . "\n" } 1 .. 10;
    must($cluster, qw(append log), { input => $lines });
    $digest->add($lines);
    push @written, one_cycle($cluster, "$folder/logs")->{bytes_written};
}
is(scalar(grep { $_ >= 2 << 20 } @written), 0, "a log of $log_mib MiB adds under 2 MiB per cycle: @written");
ok(scalar(grep { $_ < 32_000 } @written), 'and only its new lines while they fit into the tail');

# The limit on memory is far below the full size of the log.
my ($exit, undef, $err) = run_command([ ($ENV{BUILD} // '') =~ /san-/ ? () : ('prlimit', '--data=' . (128 << 20)), bin('cairn'),
        '--endpoints', $cluster->endpoints, qw(--timeout 60s restore), "$folder/logs", qw(--into copy/) ], timeout => 600);
is($exit, 0, 'it is restored in 128 MiB of memory') or diag $err;
open my $copy, '-|', bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s get -o raw copy/log) or die;
is(Digest::MD5->new->addfile($copy)->hexdigest, $digest->hexdigest, 'with every byte');
done_testing;
