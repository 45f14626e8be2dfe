#!/usr/bin/perl
# Shows which candidates `cairn __complete` gives to the shells; 796_shells.t runs the shells. Also
# checks the command table in JSON.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use JSON::PP;
use Cairn::Cluster qw(run_command bin);

my $cluster = Cairn::Cluster->new(standalone => 1);
my $program = bin('cairn');
$cluster->cairn('put', $_, 'x') for 'fruit/apple', 'fruit/apricot', 'fruit/berry', 'fruit tart', 'music/a/b';

$cluster->cairn('put', '--', $_, 'x') for "fruit/c\nd", "fruit/c\e[2J", '--yes', '.cairn-xattrs/00000001/';
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

# Returns the candidates for the last of these words, or FILES.
sub choices {
    my ($status, $out) = run_command([ $program, qw(__complete --timeout 30s), @_ ]);
    my %words = map { s/\t.*//r => 1 } split /\n/, $out;
    return $status eq '100' ? 'FILES' : join ' ', sort keys %words;
}

is(choices('he'), 'health help', 'commands');
is(choices('node', ''), 'drain list remove', 'what stands behind a family');
is(choices('--endpoints', 'h:1', 'par'), 'partition', 'commands behind global options');
like(choices('put', '--'), qr/^(?=.*--ack)(?=.*--if-absent)(?=.*--user)(?!.*--limit)/, 'options of the command and global ones, none else');
is(choices('get', '--consistency', ''), 'lease linearizable stale', 'values of an option');
is(choices('scan', '--output=js'), '--output=json --output=jsonl', 'behind a =, too');
is(choices('get', ''), 'fruit tart fruit/ music/', 'no internal key, and none that would be an option');
is(choices('get', '--', '-'), '--yes', 'which is harmless after --');
is(choices('get', 'fruit/c'), '', 'no key with control characters');
is(choices('get', 'fruit/ap'), 'fruit/apple fruit/apricot', 'keys');
is(choices(@$_, 'fruit/b'), 'fruit/berry', "also where a path would do: @$_") for ['log'], [qw(history purge)];
is(choices('mget', 'a', 'fruit/b'), 'fruit/berry', 'each of many');
is(choices('put', 'fruit/apple', 'fruit/'), '', 'a value is nobody\'s guess');
is(choices('health', ''), '', 'nothing, where there is nothing to say');
is(choices('dev', 'de'), 'destroy', 'words of a command that has its own');
is(choices('help', 'loc'), 'locate lock locks', 'help on a command');
is(choices('help', 'node', 'd'), 'drain', 'and on a subcommand');
is(choices('del', '--prefix', 'mu'), 'music/', 'a prefix as the value of an option');
is(choices(@$_), 'FILES', "files: @$_") for [qw(backup b)], [qw(put k --file x)], [qw(mount -f m)], [qw(ls ./x)];
is(choices('completion', ''), 'bash fish zsh', 'the shells');
is(choices(@$_), '', "nothing after a mistake: @$_") for [qw(nothing fr)], [qw(get --nothing fr)];
choices(qw(del fruit/apple fr));
is(($cluster->cairn('get', 'fruit/apple'))[1], 'x', 'completing runs no command');

run_command([ $program, 'mput' ], input => join '', map { sprintf "n/%04d\tx\n", $_ } 1 .. 300, 9999);
like(choices('get', 'n/'), qr{^n/0001 .* n/0200 n/9999$}, 'a list that is cut also has the last key');

my (undef, $json) = run_command([$program, 'help', '-o', 'json']);
my ($put) = grep { $_->{name} eq 'put' } @{ decode_json($json)->{commands} };
is("$put->{available} $put->{arguments} $put->{options}[0]{name}", '1 KEY [VALUE|-] if-absent', 'the table as JSON');
my ($exit) = run_command([$program, 'help', 'nothing', '-o', 'json']);
is($exit, 2, 'of an unknown command: refused');
($exit) = run_command([$program, 'completion', 'csh']);
is($exit, 2, 'another shell is refused');

done_testing;
