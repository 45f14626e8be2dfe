#!/usr/bin/perl
# Shows that a hard link which is deleted during a listing does not count toward the limit.
# Otherwise a page would look like the last one. Deleting only the linked inode leaves the state
# that the listing then meets.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(free_ports run_command wait_until);

delete @ENV{ grep {/_proxy$/i} keys %ENV };
my $http    = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --http), $http]);
wait_until('HTTP', sub { (run_command([ 'curl', '-fsS', "$http/readyz" ]))[0] eq '0' });

my $links = join '', map {qq({"key":"$_","value":"x","link":"00000000000000aa"}\n)} qw(d/b d/c .a);
is(($cluster->cairn('import', '-', { input => $links }))[0], 0, 'hard links');
$cluster->cairn('mput', { input => join '', map {"$_\tv\n"} qw(d/a d/d d/e/x d/f e) });
my ($inode) = ($cluster->cairn(qw(ls .cairn-links/)))[1] =~ m{^(\S+/[0-9a-f]{16})$}m;
is(($cluster->cairn('del', $inode))[1], "1\n", 'lose their inode');

# Follows `next` to the end.
sub listed_by_http {
    my ($path, @names) = @_;
    while ($path) {
        my $page = decode_json((run_command([ 'curl', '-fsS', "$http$path" ]))[1]);
        push @names, map { $_->{key} // $_->{prefix} } @{ $page->{entries} };
        $path = $page->{next};
    }
    return "@names";
}

sub listed {
    my $entries = decode_json(($cluster->cairn(qw(ls -l -o json), @_))[1]);
    return join ' ', map { $_->{key} // $_->{prefix} } @$entries;
}

for my $limit (1, 2) {
    is(listed_by_http("/v1/kv?prefix=d/&limit=$limit"), 'd/a d/d d/e/x d/f', "pages of $limit");
    is(listed_by_http("/v1/kv?prefix=d/&limit=$limit&delimiter=/"), 'd/a d/d d/e/ d/f', 'folded');
}
is(listed_by_http('/v1/kv?limit=1&delimiter=/'), 'd/ e', 'across the internal keys');
is(listed(qw(--limit 2 d/)),             'd/a d/d',          'cairn ls');
is(listed(qw(--limit 2 --recursive d/)), 'd/a d/d',          'recursive');
is(listed(qw(--limit 4 --reverse d/)),   'd/f d/e/ d/d d/a', 'in reverse');

done_testing;
