#!/usr/bin/perl
# Shows that a value condition compares the value itself if it is stored in chunks: in the library
# (t/lib/large/large_conditions.c), and with `cairn txn` and `cairn cas`. It needs the right to read.
# The program also shows that a staged transaction cannot write the keys of a moved value twice.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Short qw(try_cairn);

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
sub txn { my ($text, @options) = @_; return try_cairn(@options, 'txn', { input => $text }) }

my ($exit, $out, $err) = run_command([ ($ENV{BUILD} // 'build') . '/t/large_conditions', $cluster->endpoints ]);
is($exit, 0, 'the library compares large values') or diag $out, $err;

# The program leaves ten bytes in chunks in each several/N.
my $short = 't' x 10;
is((try_cairn('cas', 'several/0', 'u' x 10, 'new'))[0], 4, 'cas refuses a different value');
is((try_cairn('cas', 'several/0', $short, 'new'))[0], 0, 'and replaces an equal one');
is((try_cairn('get', 'several/0'))[1], 'new', 'with the new value');

my $long = 'x' x (1 << 20);
try_cairn('put', 'log', { input => $long });
is((try_cairn('append', 'log', 'y'))[0], 0, 'a value grows beyond 1 MiB');
($exit, $out, $err) = txn("if several/0 value new\nif log value ${long}z\nput done 1\nelse several/0\n");
is_deeply([ $exit, $out ], [ 4, "several/0\tnew\n" ], 'txn performs its reads if the value differs');
like($err, qr/different value: log /, 'and names the key');
is((txn("if log value ${long}y\ndelete log\nelse several/0\n"))[0], 0, 'it commits if the value is equal');
isnt((try_cairn('get', 'log'))[0], 0, 'and has deleted the key');

my %token = map { $_ => [ '--token-file', $cluster->folder . "/$_.token" ] } qw(root writer reader);
try_cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', $token{root}[1]);
try_cairn(@{ $token{root} }, qw(user add writer --write several/ --save), $token{writer}[1]);
try_cairn(@{ $token{root} }, qw(user add reader --read several/ --write own/ --save), $token{reader}[1]);
for my $guess ($short, 'u' x 10) {
    like((try_cairn(@{ $token{writer} }, 'cas', 'several/1', $guess, 'new'))[2], qr/denied/i,
        "a user who may only write is denied for $guess");
}
is((txn("if several/1 value $short\nput own/a 1\n", @{ $token{reader} }))[0], 0, 'the right to read is enough');

done_testing;
