#!/usr/bin/perl
# Shows that a backup continues where it was when a node dies, and that the next run resumes an
# interrupted one. Each value is fetched only once.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin);
use Cairn::FileShim qw(start_held);

my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $keys    = 60_000;
my $value   = 'x' x 300;
$cluster->cairn('mput', { input => join '', map { "k/$_\t$value\n" } 1 .. $keys });

# Starts a backup, and runs the given code while it is held after its first values. Returns the exit
# code and the report, if there is one.
sub disturb {
    my ($name, $what) = @_;
    my $backup = start_held($cluster, '*.values', 1_000_000, qw(backup -o jsonl), "$folder/$name");
    $what->($backup);
    my $exit = $backup->stop('CONT');
    return ($exit, map { decode_json($_) } $backup->output =~ /^(\{.*)/m);
}

my ($exit, $said) = disturb('interrupted', sub { $_[0]->signal('INT') });
is($exit, 1, 'an interrupted run fails');
is((run_command([bin('cairn'), 'verify', "$folder/interrupted"]))[0], 0, 'and leaves nothing damaged');
is((run_command([bin('cairn'), 'restore', "$folder/interrupted"]))[0], 3, 'nor anything that passes for a backup');
my $next = decode_json(($cluster->cairn('backup', '-o', 'jsonl', "$folder/interrupted"))[1]);
ok($next->{keys} == $keys && $next->{changed} < $keys, "the next one fetches $next->{changed} of $keys values");

($exit, $said) = disturb('killed', sub { $cluster->kill9(1) });
is($exit, 0, 'a run outlives a node');
is("$said->{keys} $said->{changed}", "$keys $keys", 'and fetches every value once');
is((run_command([bin('cairn'), 'verify', "$folder/killed"]))[0], 0, 'all is whole');
my $other = Cairn::Cluster->new(standalone => 1);
is(($other->cairn('restore', "$folder/killed", { timeout => 120 }))[1], "$keys\n", 'and comes back');
done_testing;
