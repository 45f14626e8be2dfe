#!/usr/bin/perl
# Shows that mounts of this release and of the previous one lock a file under its number, also if
# it has no id and they cannot write. They lock under its key only while old data has a table there
# (fuse/file/lock_place.c, P3), and then exclude each other too.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(can_mount error_of);
use Cairn::Upgrade qw(released_build);

plan skip_all => 'no /dev/fuse here' unless can_mount();

# The table of the key "leftover", as internal_key_of_place computes it.
my $table = '.cairn-locks/63c80e9b4b001ca654f0f984cc47db28/';

my $cluster  = Cairn::Cluster->new(nodes => 1, timeout => '30s');
my %programs = (previous => released_build() . '/bin/cairn-fuse', current => undef);
my %mounts   = map {
    $_ => Cairn::Mount->new(source => $cluster->endpoints, program => $programs{$_}, options => 'timeout=30s,ro')
} keys %programs;
my %other = (previous => 'current', current => 'previous');

sub cairn {
    my ($exit, $out, $err) = $cluster->cairn(@_);
    die "cairn @_: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

sub opened { open my $file, '<', $mounts{ $_[0] }->path('leftover') or die "open: $!"; return $file }
sub attempt { my ($file) = @_; return error_of(sub { flock $file, LOCK_EX | LOCK_NB }) }
sub has_table { return ($cluster->cairn('get', $table))[0] eq '0' }

for my $side (sort keys %other) {
    for my $is_left (0, 1) {
        subtest "the $side mount locks first, " . ($is_left ? 'with' : 'without') . ' a leftover table' => sub {
            cairn(qw(put leftover x));
            cairn('put', $table, "flock write 0 18446744073709551615 1 00000000000000aa 1\n") if $is_left;
            my $held = opened($side);
            is(attempt($held), 'none', 'it gets the lock');
            is(has_table() ? 1 : 0, $is_left, $is_left ? 'under the key' : 'not under the key');
            is(attempt(opened($other{$side})), 'EAGAIN', 'the other mount is refused');
            flock $held, LOCK_UN or die "unlock: $!";
            wait_until('the table to go', sub { !has_table() });

            my $next = opened($other{$side});
            is(attempt($next), 'none', 'until the unlock');
            ok(!has_table(), 'the next lock is not under the key');
            is(attempt($held), 'EAGAIN', 'and excludes the first mount');
            close $_ for $held, $next;
            cairn(qw(del leftover));
        };
    }
}

is($_->unmount, 0, 'umount') for values %mounts;
done_testing;
