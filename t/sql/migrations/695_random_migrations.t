#!/usr/bin/perl
# Runs random migrations, with reads and writes from two PostgreSQL servers, on a Cairn table and on a
# native one. Rows and enforced constraints must be equal, unless Cairn gives an error and changes
# nothing. The checker is in t/lib/migrations, and the head of its __main__.py describes it.
#
#   SEED=n MIGRATIONS=n   the first seed, and the length of the run; a seed has ten migrations
#   FAILURES=n            go on until n seeds have differed
#   WITHOUT='a b'         leave out these kinds of step; an unknown name lists them
#   PAIRS=1               try every change of type with every value, instead of random migrations
#   REPLAY=FILE           run a script that the checker has printed
#   TRACE=1               print every step
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin);
use Cairn::Postgres;
use Cairn::Seed;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my %options = (endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
# A, B, and the server of the native table.
my @servers = map { Cairn::Postgres->new(%options) } 1 .. 3;
$_->select->value('ALTER DATABASE postgres SET session_preload_libraries = cairn_preload')
    for @servers[0, 1];

local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
my @command = ('/usr/bin/python3', '-Bu', 't/lib/migrations', '--cairn', bin('cairn'),
    '--seed', test_seed, '--migrations', $ENV{MIGRATIONS} // 600,
    map({ $ENV{ uc $_ } ? ("--$_", $ENV{ uc $_ }) : () } qw(failures without pairs replay trace)),
    map { "host=$_->{folder}" } @servers);
open my $output, '-|', @command or die "cannot run the checker: $!";
while (my $line = <$output>) {
    $line =~ /^seed \d+ differs|^    (?:[AB]:|=>)/ ? diag($line) : note($line);
}
ok(close($output), 'Cairn gives the native result or an error');

done_testing;
