#!/usr/bin/perl
# Runs ordinary shell idioms twice, under bash and dash, on a local disk and on a mount. The second
# run meets the files of the first. Outputs, exit codes and files must be equal. Another host reads
# the files, so an idiom that leaves a file open ends with `sync`.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Idioms;
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'needs /dev/fuse' unless can_mount();

# These read a file that a sibling is still rewriting.
my @unfinished = split /\n/, <<'SH';
sh -c 'exec >log; echo $TEXT; signal 1; await 2' & await 1; cat log; signal 2; wait
{ echo $TEXT; await 1; } | tee log /dev/fd/3 3>&1 >/dev/null | { read _; cat log; signal 1; }
SH

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)], timeout => '60s');
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my @texts   = ('the first run', 'second');
my $top     = install_programs('/bin/sh');

sub run_twice {
    my ($shell, $script, $directory, $view) = @_;
    mkdir $directory or die "mkdir: $!";
    return [ map { local $ENV{TEXT} = $_; run_script($shell, $script, $directory, sub { files_in($view) }) } @texts ];
}

my $count = 0;
for my $shell (qw(bash dash)) {
    for my $script (@IDIOMS, @unfinished) {
        my $local    = "$top/" . ++$count;
        my $expected = run_twice($shell, $script, $local, $local);
        die "$script: $_->{err}" for grep { length $_->{err} } @$expected;
        my @paths = map { $_->path($count) } $mount, $other;
        is_deeply(run_twice($shell, $script, @paths), $expected, "$shell: $script");
    }

    # A disk has no other host to compare these with.
    local $ENV{TEXT} = 'new';
    my ($here, $there) = ($mount->root, $other->path('f'));
    my $rewrite = sub {
        write_bytes($there, "old\n");
        return run_script($shell, $_[0], $here, $_[1] // sub { })->{out};
    };
    is($rewrite->("job >f; cat $there"), "new\n", "$shell: a job's exit stores its output");
    is($rewrite->("{ job; { await 1; echo b; } & } >f; cat $there; signal 1; wait; cat $there"),
        "new\nnew\nb\n", "$shell: a child in the background does not delay the store");
    $rewrite->('launch f', sub {
        ok(wait_until('the commit', sub { read_bytes($there) eq "new\n" }), "$shell: an exit without a close is noticed");
    });
}

unlike($_->log_text, qr/changes saved|not stored/, 'all changes were stored') for $mount, $other;
done_testing;
