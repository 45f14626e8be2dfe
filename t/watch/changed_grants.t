#!/usr/bin/perl
# Shows that only a change of the grants within the watched prefix ends a watch, and that a user with
# few rights gets the large values of a watch.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Python qw($PYTHON);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Tenants;

my $site = Cairn::Tenants->new(standalone => 1, args => [qw(--partitions 4)]);
my @as_alice = (bin('cairn'), '--endpoints', $site->cluster->endpoints, '--token-file', $site->token_file('alice'));
$site->must(qw(root user grant alice --read app/a/));

sub watch {
    open my $output, '-|', 'sh', '-c', 'exec "$@" 2>&1', '-', 'timeout', 120, @_ or die "watch: $!";
    1 until (<$output> // die 'the watch has ended') =~ /"ready"/;
    return $output;
}

sub next_change {
    my ($output) = @_;
    while (my $line = <$output>) {
        return $line if $line =~ /"put"|grants/;
    }
    return 'the end';
}

my %watches = (
    'the command' => watch(@as_alice, qw(watch app/ -o jsonl)),
    HTTP          => watch(qw(curl -sN -H), 'Authorization: Bearer ' . $site->token('alice'),
        "http://127.0.0.1:$site->{http}[0]/v1/watch?prefix=app/"),
);
$site->must(qw(root put), $_, 1) for qw(apq/x alice/x);
for my $change ([qw(grant --read apq/)], [qw(revoke --read alice/)], [qw(grant --write app/b/)]) {
    my ($verb, @grant) = @$change;
    $site->must(qw(root user), $verb, 'alice', @grant);
    wait_until('the node to know it', sub { ($site->as(qw(alice get), "$grant[1]x"))[0] eq ($verb eq 'grant' ? 0 : 1) })
        if $grant[0] eq '--read';
    for my $round (1, 2) {
        $site->must(qw(root put app/a/key), $round);
        like(next_change($watches{$_}), qr{"app/a/key"}, "$_ goes on after: @$change") for sort keys %watches;
    }
}
$site->must(qw(root user grant alice --read app/b/));
like(next_change($watches{$_}), qr/grants of the watched keys have changed/, "$_ ends when more of the prefix is readable")
    for sort keys %watches;

$site->must(qw(root put app/a/large), { input => 'x' x (9 << 20) });
local $ENV{CAIRN_ENDPOINTS}  = $site->cluster->endpoints;
local $ENV{CAIRN_TOKEN_FILE} = $site->token_file('alice');
my $program = 'import cairn; print(len(next(cairn.connect().watch("app/a/large", initial=True)).value))';
is(join('', (run_command([ $PYTHON, '-c', $program ]))[ 1, 2 ]), (9 << 20) . "\n", 'Python reads a large value as that user');
done_testing;
