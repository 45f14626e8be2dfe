#!/usr/bin/perl
# Shows that `undo --last` and `log` do not take the end of a trimmed history for the start of `rm`.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Typed;

my $cluster = start_cluster(nodes => 1, standalone => 1, shims => 1, args => [qw(--partitions 4)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
my $root    = $mount->root;

# Gives 24 files a rule with room for about half of them, and removes them. A trim can take all of a
# quick burst, so the command that removes the two empty files runs afterwards.
sub overflow {
    my ($top, $removal) = @_;
    typed($root, "mkdir -p $top/up; touch $top/up/x $top/up/y; for n in \$(seq 24); do head -c 80k /dev/zero >$top/up/\$n; done");
    cairn(qw(history keep), "$top/", qw(--for 1d --bytes 1MiB));
    typed($root, "rm $top/up/[0-9]*");
    wait_until('the history is trimmed', sub {
        !grep { $_->{bytes} > 1 << 20 } @{ json(qw(history list)) };
    }, 120);
    typed($root, $removal);
}

overflow('a', 'rm -r a/up');
like(try_typed($root, "cairn undo --last $_"), qr/\A7 .*nothing was undone.*trimmed.*ERR_NO_HISTORY/s, "--last $_ fails")
    for './a/up', 'a/', '', '-n a/up/', '-o json a/up/';
is(cairn(qw(ls a/up/)), '', 'and changes nothing');
like(typed($root, "cairn log ./a $_"), qr/incomplete.*trimmed\n.*partially/, "log $_ calls the series incomplete") for '', '--limit 3';
cairn(qw(history keep a/ --for 2d --bytes 1GiB));
like(try_typed($root, 'cairn undo -n --last ./a/up'), qr/\A7 .*trimmed/, 'also after the limit was raised');
my $said = try_typed($root, 'cairn undo --last ./a/up');
my ($kept) = $said =~ /its last (\d+) deletions/;
pasted($root, $said, 'partially');
is(typed($root, 'find a/up | wc -l'), "$kept\n", 'the printed command returns what remains');

typed($root, 'mkdir a/new; touch a/new/1 a/new/2; rm -r a/new');
unlike(typed($root, 'cairn undo --last ./a/new'), qr/incomplete/, 'a series whose start is kept');
is(typed($root, 'ls a/new'), "1\n2\n", 'is undone under the same rule');

typed($root, 'mkdir -p b/old; touch b/old/1 b/old/2; cairn history keep b/ --for 1d --bytes 1MiB; rm -r b/old');
cairn(qw(history keep b/ --for 2d --bytes 2MiB));
unlike(typed($root, 'cairn log ./b; cairn undo --last ./b/old'), qr/incomplete/, 'the start of a new rule is no trimming');
is(typed($root, 'ls b/old'), "1\n2\n", 'so older files return');

overflow('c', 'rm c/up/*');
unlike(typed($root, 'cairn log ./c/up/y; cairn undo -n --last ./c/up/y'), qr/incomplete/, "one file's deletion is whole");
like(try_typed($root, 'cairn undo --last ./c/up/1'), qr/\A3 .*trimmed.*backup/, 'a trimmed deletion is left to a backup');
like(typed($root, 'cairn undo --last ./c/up'), qr/\A(?!.*all of them).*changed 1 key.*incomplete.*partially/s,
    'after rm *, --last does not promise all files');
is($mount->unmount, 0, 'unmounted');

my $skipped = 0;
sub skip_seconds { $skipped += 1_000_000 * shift; $cluster->shim(1, clock => $skipped, uptime => $skipped) }

# Removes a directory with a pause after its first file, and lets that deletion reach the rule's age.
sub outlive {
    my ($top, $pause) = @_;
    cairn('put', "$top/up/$_", '') for '', 1, 2;
    cairn(qw(history keep), "$top/", qw(--for 3h));
    cairn('del', "$top/up/1");
    skip_seconds($pause);
    cairn('del', "$top/up/$_") for 2, '';
    skip_seconds(3 * 3600 - $pause);
    wait_until('the history is trimmed', sub { try_typed('/', "cairn log $top/") =~ m{\A0 (?!.*up/1)}s });
    return try_typed('/', "cairn undo --last $top/up/");
}

like(outlive('d', 35), qr/\A7 .*nothing was undone.*trimmed/, 'trimming by age is refused too');
is(cairn(qw(ls d/up/)), '', 'and changes nothing');
like(outlive('e', 1800), qr/\A0 .*warning: .*trimmed/s, 'a start that only a long pause could hide gets a warning');
like(outlive('f', 7200), qr/\A0 (?!.*(?:warning|incomplete))/s, 'trimming before the longest pause does not matter');
done_testing;
