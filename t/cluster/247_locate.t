#!/usr/bin/perl
# Shows that `cairn locate` names the real primary, also through a node that has no replica of the
# key and so can only guess.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
$cluster->join_node(4, qw(--weight 0));
$cluster->wait_log(4, qr/ ready nodes=/);
$cluster->wait_settled;
my $preferred = $cluster->primary_of('key');
$cluster->stop($preferred);

# On a busy machine, one answer may be late. Without a read, the guess would stay wrong for ever.
my @locate = (bin('cairn'), '--endpoints', $cluster->address(4), qw(locate key));
my $successor = qr/^n(?!$preferred)[123]$/;
my $answer;
eval { wait_until('a successor', sub { ($answer = (run_command(\@locate))[1]) =~ $successor }, 20) };
like($answer, $successor, 'the stopped node is not named');
done_testing;
