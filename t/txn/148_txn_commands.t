#!/usr/bin/perl
# Shows transactions on the command line: both input syntaxes, conditions, the reads of the `else`
# branch, outcomes, and the largest sizes.
#
# Tier: check, sanitized
use strict;
use warnings;
use lib 't/lib';
use JSON::PP qw(decode_json encode_json);
use Test::More;
use Cairn::Cluster;
use Cairn::Short qw(try_cairn);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
sub txn { my ($text, @options) = @_; return try_cairn('txn', @options, { input => $text }) }
sub value { my ($exit, $value) = try_cairn('get', $_[0]); return $exit eq '0' ? $value : undef }

is((txn("if a absent\nput a 1\nput b two words\nput c\t\n"))[0], 2, 'tabs and spaces are not mixed');
is((txn("if a absent\nput a 1\nput b two words\nput\tc d\t\n"))[0], 0, 'a transaction of three keys');
is_deeply([ map { value($_) } 'a', 'b', 'c d' ], [ 1, 'two words', '' ], 'all are written');
my ($exit, $out, $err) = txn("if a absent\nput a 2\nput e 5\nelse a\nelse b\nelse none\n");
is_deeply([ $exit, $out ], [ 4, "a\t1\nb\ttwo words\n" ], 'a condition fails, and others are read');
like($err, qr/already exists: a /, 'it says which');
is_deeply([ value('a'), value('e') ], [ 1, undef ], 'nothing is written');
like((txn("if a value 2\nput e 5\n"))[2], qr/different value: a /, 'the error names what differs');
is((txn("if a value 1\nif e absent\ndelete a\nput e 5\n"))[0], 0, 'values are compared');
is_deeply([ value('a'), value('e') ], [ undef, 5 ], 'one is deleted, one made');
($exit, undef, $err) = txn("put f 1\nput g 1\ndelete f\n");
is($exit, 1, 'a key is written once');
like($err, qr/^cairn: f: .*only once/, 'else it is named');
is((txn(''))[0], 2, 'an empty transaction is a mistake');
is((txn("move a b\n"))[0], 2, 'so is an unknown word');
like((txn("put a C:\\data\n"))[2], qr/line 1: invalid escape; a backslash must be followed by/, 'and a backslash that is no escape, by name');

my (undef, $version) = try_cairn('get', '--version', 'e');
my $document = encode_json({ if => [ { key => 'e', version => 0 + $version } ], then => [ { key => 'e', value => "6\n" }, { key => 'b', delete => JSON::PP::true } ], else => ['e'] });
($exit, $out) = txn($document, '-o', 'json');
ok($exit eq '0' && decode_json($out)->{committed}, 'the same as JSON') or diag $out;
($exit, $out) = txn($document, '-o', 'json');
is($exit, 4, 'the version is another now');
is_deeply([ @{ decode_json($out) }{qw(committed)}, $out =~ /"value": "6\\n"/ ? 1 : 0 ], [ JSON::PP::false, 1 ], 'and what is there is told');

is((try_cairn('cas', 'e', "6\n", '7'))[0], 0, 'cas');
is((try_cairn('cas', 'e', '6', '8'))[0], 4, 'cas with another value');
is((try_cairn('cas', 'none', '6', '8'))[0], 3, 'cas of nothing');
is((try_cairn('incr', 'e'))[1],       "8\n",  'incr');
is((try_cairn('incr', 'e', '12'))[1], "20\n", 'incr by more');
is((try_cairn('incr', '--', 'e', '-30'))[1], "-10\n", 'and by less');
is((try_cairn('incr', 'new'))[1], "1\n", 'incr of nothing');
is((try_cairn('incr', 'c d'))[0], 2, 'incr of no number');
is((try_cairn('txn', '--outcome', 'nonsense'))[0], 2, 'no id');

is((try_cairn('mput', '--atomic', { input => join '', map { "many/$_\t$_\n" } 1 .. 5000 }))[1], "5000\n", 'mput --atomic');
is(scalar(() = (try_cairn('ls', '-R', 'many/'))[1] =~ /\n/g), 5000, 'all are there');

# A transaction that is larger than a log entry or a frame.
my $large = join '', map { "large/$_\t" . ($_ x (6000 / length)) . "\n" } 1 .. 2000;
is((try_cairn('mput', '--atomic', { input => $large }))[1], "2000\n", 'a transaction of 12 MB');
my $wrong_ones = grep { value("large/$_") ne $_ x (6000 / length) } 1, 77, 1024, 2000;
is($wrong_ones, 0, 'its values are right');
is(scalar(() = (try_cairn('ls', '-R', 'large/'))[1] =~ /\n/g), 2000, 'and all are there');
is((txn("if large/1 absent\n" . join '', map { "put larger/$_ " . ('x' x 6000) . "\n" } 1 .. 1000))[0], 4, 'a condition stops it');
is((try_cairn('ls', '-R', 'larger/'))[1], '', 'and nothing is written');

# Anything that a put accepts also fits in a transaction: the largest values with the longest keys.
my ($most, $first, $second) = (8 << 20, map { $_ x 511 } 'y', 'z');
is((txn("if $first absent\nput $first " . ('1' x $most) . "\nput $second " . ('2' x $most) . "\n"))[0], 0, 'the largest values');
ok(value($first) eq '1' x $most, 'as they were');
is((txn("put $second " . ('2' x ($most + 1)) . "\n"))[0], 0, 'a larger one is uploaded first');
ok(value($second) eq '2' x ($most + 1), 'and arrives whole');

done_testing;
