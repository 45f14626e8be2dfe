#!/usr/bin/perl
# Shows that partitions without a majority cost a mount only their own keys. The other files stay
# readable, and a lost partition never looks like a missing file or a complete listing.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use POSIX qw(EIO strerror);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of names read_bytes write_bytes);
use Cairn::Scale qw(counter in_parallel lose_two_nodes make_tree reachable_files);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 5, args => [qw(--partitions 16)]);
$cluster->wait_settled;
sub mount { return Cairn::Mount->new(source => $cluster->endpoints, options => $_[0]) }

# The cluster's hash seed is random, so it takes many trees to be sure that some survive.
my ($patient, $hasty) = (mount('timeout=60s'), mount('soft,timeout=3s'));
my @files = map { make_tree($patient, "t$_", 1, 3) } 1 .. 16;
read_bytes($patient->path($_)) for @files;

my (undef, @dead) = lose_two_nodes($cluster);
my @up    = wait_until('some files to be reachable', sub {
    my @reachable = reachable_files($cluster, @files);
    return @reachable && \@reachable;
})->@*;
my %is_up = map { $_ => 1 } @up;
my @down  = grep { !$is_up{$_} } @files;
note scalar(@up) . ' of ' . @files . ' files are reachable';

sub unreadable { my ($mount) = @_; return [grep { read_bytes($mount->path($_)) ne $_ } @up] }
is_deeply(unreadable($patient), [], 'a mount reads every reachable file');
ok(wait_until('the log line', sub {
    unreadable($patient);    # the first reads may have come before its leases ended
    return $patient->log_text =~ /some partitions do not answer/;
}), 'and logs the loss');
is_deeply(unreadable(mount($_)), [], "so does a new one with $_") for 'timeout=60s', 'noac,timeout=60s';

my $directory = $up[0] =~ s{/f\d+$}{}r;
ok(wait_until('directories to be cached', sub {
    my $before = counter($cluster, 'gets');
    return -d $patient->path($directory) && counter($cluster, 'gets') == $before;
}, 60), 'directories are cached under the leases of their partitions');
is(write_bytes($patient->path($up[0]), 'new'), 1, 'an existing file can be rewritten');
is(($cluster->cairn('get', $up[0]))[1] =~ s/\n//r, 'new', 'and is stored');
$cluster->cairn('put', $up[0], $up[0]);
is(read_bytes($patient->path($up[0])), $up[0], "another client's change is seen");

# On a busy machine, `cairn get` may have timed out for a file that is reachable. A file is certainly
# lost if the error names both dead nodes as replicas of its partition.
sub is_lost {
    my ($file) = @_;
    my (undef, undef, $err) = $cluster->cairn(qw(--timeout 3s get), $file);
    my ($silent) = $err =~ /majority of the partition's replicas is unreachable: (.*)/ or return 0;
    return !grep { $silent !~ /\bn$_\b/ } @dead;
}
my @lost = wait_until('files that are certainly lost', sub {
    my @found = in_parallel(\&is_lost, @down);
    return @found && [ @found[ 0, -1 ] ];
}, 60)->@*;

wait_until('the loss to be known', sub { read_bytes($hasty->path($up[0])) eq $up[0] }, 60);
my %fails = (
    'an absent name' => sub { error_of(sub { stat $hasty->path("$directory/absent") }) eq 'EIO' },
    'a listing'      => sub {
        opendir my $listing, $hasty->path($directory) or return $!{EIO};
        $! = 0;
        1 while defined readdir $listing;
        return $!{EIO};
    },
    map {
        my $file = $_;
        ("lost file $file" => sub { read_bytes($hasty->path($file)) eq 'error: ' . strerror(EIO) });
    } @lost,
);
my %has_failed = map { $_ => 1 } in_parallel(sub { $fails{ $_[0] }->() }, keys %fails);
ok($has_failed{$_}, "$_ fails with EIO") for sort keys %fails;

$cluster->start($_) for @dead;
$cluster->wait_ready;
is_deeply([grep { read_bytes($patient->path($_)) ne $_ } @files], [], 'all files return with the nodes');
is(names($patient->path($directory)), 'f1 f2 f3', 'so do listings');
is(error_of(sub { stat $patient->path("$directory/absent") }), 'ENOENT', 'and absent names');
ok(wait_until('the log line', sub { $patient->log_text =~ /all partitions answer again/ }),
    'the mount logs that');

done_testing();
