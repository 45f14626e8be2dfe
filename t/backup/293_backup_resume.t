#!/usr/bin/perl
# Shows that a backup continues where it was when a node dies, and that the next run resumes an
# interrupted one. Each value is fetched only once.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until);

my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $keys    = 60_000;
my $value   = 'x' x 300;
$cluster->cairn('mput', { input => join '', map { "k/$_\t$value\n" } 1 .. $keys });

# Starts a backup, and runs the given code once some values are stored. Returns the backup's final
# output, or undef if it finished too early.
sub disturb {
    my ($name, $what) = @_;
    my $pid = fork // die;
    if (!$pid) {
        open STDOUT, '>', "$folder/$name.out";
        open STDERR, '>', "$folder/$name.err";
        exec bin('cairn'), '--endpoints', $cluster->endpoints, 'backup', '-o', 'jsonl', "$folder/$name" or POSIX::_exit(127);
    }
    wait_until('some values', sub { my ($file) = glob "$folder/$name/*.values"; $file && -s $file > 1e6 });
    $what->($pid);
    waitpid $pid, 0;
    my ($exit, $said) = ($? >> 8, '');
    open my $in, '<', "$folder/$name.out" or die;
    $said = <$in> // '';
    return ($exit, $said ? decode_json($said) : undef);
}

my ($exit, $said) = disturb('interrupted', sub { kill 'INT', $_[0] });
SKIP: {
    skip 'it was too fast', 4 if $said;
    is($exit, 1, 'an interrupted run fails');
    is((run_command([bin('cairn'), 'verify', "$folder/interrupted"]))[0], 0, 'and leaves nothing damaged');
    is((run_command([bin('cairn'), 'restore', "$folder/interrupted"]))[0], 3, 'nor anything that passes for a backup');
    my (undef, $out) = $cluster->cairn('backup', '-o', 'jsonl', "$folder/interrupted");
    my $next = decode_json($out);
    ok($next->{keys} == $keys && $next->{changed} < $keys, "the next one fetches $next->{changed} of $keys values");
}

($exit, $said) = disturb('killed', sub { $cluster->kill9(1) });
is($exit, 0, 'a run outlives a node');
is("$said->{keys} $said->{changed}", "$keys $keys", 'and fetches every value once');
is((run_command([bin('cairn'), 'verify', "$folder/killed"]))[0], 0, 'all is whole');
my $other = Cairn::Cluster->new(standalone => 1);
is(($other->cairn('restore', "$folder/killed", { timeout => 120 }))[1], "$keys\n", 'and comes back');
done_testing;
