#!/usr/bin/perl
# Shows that every layer of `backup --follow` restores to the source's state at its instant. Random
# changes go through a mount and the command line while the backup runs and is killed. A rule with an
# exclusion covers some keys. ROUNDS=N sets the number of layers that are compared.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin);
use Cairn::Follow qw(one_cycle state_under);
use Cairn::Mount qw(write_bytes);
use Cairn::Seed;
use Cairn::Standby qw(must);
use Cairn::Short qw(pick);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my $source    = Cairn::Cluster->new(args => [qw(--partitions 16)]);
my $target    = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $root      = Cairn::Mount->new(source => $source->endpoints, options => 'timeout=60s')->root . '/d';
my @names     = map { ("f$_", "f$_.o") } 1 .. 6;

sub bytes { return substr pack('N*', map { rand 2**32 } 0 .. 1008) x (1 + $_[0] / 4036), 0, $_[0] }
sub write_at {
    my ($path, $offset, $bytes) = @_;
    sysopen my $file, $path, O_WRONLY | (defined $offset ? 0 : O_APPEND) or return;
    sysseek $file, $offset, 0 if defined $offset;
    syswrite $file, $bytes;
    close $file or die "$path: $!";
}

# A call may fail, for example because its file is missing.
sub change_small {
    my ($name, $other) = (pick(@names), pick(@names));
    my ($path, $second) = ("$root/$name", "$root/$other");
    pick(
        (sub { write_bytes($path, bytes(int rand 3000)) }) x 3,
        (sub { link $path, $second }) x 3,
        sub { write_at($path, undef, bytes(20)) },
        sub { unlink $path },
        sub { rename $path, $second },
        sub { chmod pick(0600, 0640, 0755), $path },
        sub { utime 1e9, 1e9 + int rand 1e6, $path },
        sub { run_command([ qw(python3 -c), 'import os, sys; os.setxattr(sys.argv[1], "user.a", sys.argv[2].encode())', $path, rand ]) },
        sub { unlink "$root/link"; symlink $name, "$root/link" },
        sub { $source->cairn(qw(ttl --set), 1 + int(rand 9) . 'd', "d/$name") },
        sub { must($source, qw(put --ttl 1ms), "d/brief", 'x') },
    )->();
}

my @large_changes = (
    sub { write_at("$root/large", undef, bytes(100)) },
    sub { write_at("$root/large", undef, bytes(70_000)); write_at("$root/large", 1_500_000, bytes(10)) },
    sub { truncate "$root/large", 2_500_000 + int rand 1e5; write_at("$root/large", undef, bytes(5000)) },
    sub { link "$root/large", "$root/large2"; write_at("$root/large", undef, bytes(100)) },
    sub { truncate "$root/large", 4e6; write_at("$root/large", 3.5e6, bytes(100)) },
    sub { chmod 0600, "$root/large"; unlink "$root/large2" },
);

mkdir $root or die "$root: $!";
write_bytes("$root/large", bytes(3e6));
must($source, qw(append d/large x));    # from now on it is stored in chunks
must($source, qw(history keep d/ --for 1h --exclude *.o));
my $backup = Cairn::Follow->start($source, $directory, qw(--every 1s));
ok($backup->wait_layers(1)->{scanned}, 'the first layer scans all keys');

my (%state, @layers);
for my $round (0 .. ($ENV{ROUNDS} // 6) - 1) {
    change_small() for 1 .. 10;
    $large_changes[ $round % @large_changes ]->();
    if ($round % 3 == 1) {
        $backup->stop('KILL');
        push @layers, $backup->layers;
        $backup = Cairn::Follow->start($source, $directory, qw(--every 1s));
    }
    change_small() for 1 .. 10;
    $source->cairn(qw(del d/brief));
    # The mount stores a directory's time a little later, so wait until the source is at rest.
    my ($number, $before, $after) = (0, undef, state_under($source, 'd/'));
    until (eq_hash($before // {}, $after)) {
        ($before, $number) = ($after, $backup->settle->{number});
        $after = state_under($source, 'd/');
    }
    $state{$number} = $after;
}
is($backup->stop('TERM'), 0, 'SIGTERM ends the command');
push @layers, $backup->layers;
is(scalar(grep { $_->{scanned} } @layers), 1, 'no later layer scans, not even after a kill');
cmp_ok(scalar(grep { $_->{bytes_added} > 2.4e6 } @layers), '<=', 1 + keys(%state) / 6 + (keys(%state) % 6 > 0),
    'the large file is copied again only when it gets its first hard link');
is(scalar @{ decode_json(must($source, qw(-o json snapshot list))) }, 1, 'one snapshot remains');

my $full = decode_json(must($source, qw(-o json backup), "$folder/full"));
is("@{ $layers[-1] }{qw(keys bytes)}", "@$full{qw(keys bytes)}", 'the totals equal those of a full backup');

for my $number (sort { $a <=> $b } keys %state) {
    must($target, 'restore', $directory, 'd/', '--at', $number, '--into', "at$number/");
    is_deeply(state_under($target, "at$number/"), $state{$number}, "layer $number has the state of its instant");
}

# --- Without its snapshot, the backup scans. A rule for all keys must not stand in for the snapshot.
must($source, qw(history keep), '', qw(--for 1h --exclude *.o));
one_cycle($source, $directory);
must($source, qw(snapshot remove), $_->{name}) for @{ decode_json(must($source, qw(-o json snapshot list))) };
must($source, qw(put d/new.o excluded));
my $layer = one_cycle($source, $directory);
is("$layer->{scanned} $layer->{changed} $layer->{gone}", '1 1 0', 'the scan finds only the one change, also among link counts');
must($source, qw(put d/new.o again));
$layer = one_cycle($source, $directory);
is("$layer->{scanned} $layer->{changed}", '0 1', 'the next layer uses the journal again');
must($target, 'restore', $directory, 'd/', qw(--into last/));
is_deeply(state_under($target, 'last/'), state_under($source, 'd/'), 'and equals the source');
done_testing;
