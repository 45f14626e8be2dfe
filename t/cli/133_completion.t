#!/usr/bin/perl
# Shows which completions bash offers for cairn, using the script that `cairn completion bash`
# prints. Also checks the command table in JSON.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use JSON::PP;
use Cairn::Cluster qw(run_command bin);

my $cluster = Cairn::Cluster->new(standalone => 1);
my $program = bin('cairn');
$cluster->cairn('put', $_, 'x') for 'fruit/apple', 'fruit/apricot', 'fruit/berry', 'fruit tart', 'music/a/b';

my ($exit, $script) = run_command([$program, 'completion', 'bash']);
is($exit, 0, 'the script is printed');

# Returns the completions for the last of these words, which are split as bash splits a line.
sub choices {
    my $line = join ' ', map { "'$_'" } $program, @_;
    my $at   = @_;
    my ($status, $out, $err) = run_command(['env', "CAIRN_ENDPOINTS=@{[$cluster->endpoints]}", 'bash', '--norc', '-c',
        "$script\nset -u; COMP_WORDS=($line); COMP_CWORD=$at; _cairn; printf '%s\\n' \"\${COMPREPLY[\@]}\""]);
    is($err, '', "no complaint at: @_");
    return join ' ', split /\n/, $out;
}

is(choices('he'), 'health help', 'commands');
is(choices('node', ''), 'drain list remove', 'what stands behind a family');
is(choices('--endpoints', 'h:1', 'par'), 'partition', 'commands behind global options');
like(choices('put', '--'), qr/^(?=.*--ack)(?=.*--if-absent)(?=.*--user)(?!.*--limit)/, 'options of the command and global ones, none else');
is(choices('get', '--consistency', ''), 'lease linearizable stale', 'values of an option');
is(choices('scan', '--output', '=', 'js'), 'json jsonl', 'behind a =, too');
is(choices('get', ''), 'fruit/ music/', 'folders of keys, none that the shell would have to quote');
is(choices('get', 'fruit/ap'), 'fruit/apple fruit/apricot', 'keys');
is(choices(@$_, 'fruit/b'), 'fruit/berry', "also where a path would do: @$_") for ['log'], [qw(history purge)];
is(choices('mget', 'a', 'fruit/b'), 'fruit/berry', 'each of many');
is(choices('put', 'fruit/apple', 'fruit/'), '', 'a value is nobody\'s guess');
is(choices('health', ''), '', 'nothing, where there is nothing to say');
is(choices('dev', 'de'), 'destroy', 'words of a command that has its own');
is(choices('help', 'loc'), 'locate lock locks', 'help on a command');

my (undef, $json) = run_command([$program, 'help', '-o', 'json']);
my ($put) = grep { $_->{name} eq 'put' } @{ decode_json($json)->{commands} };
is("$put->{available} $put->{arguments} $put->{options}[0]{name}", '1 KEY [VALUE|-] if-absent', 'the table as JSON');
($exit) = run_command([$program, 'help', 'nothing', '-o', 'json']);
is($exit, 2, 'of an unknown command: refused');
($exit) = run_command([$program, 'completion', 'fish']);
is($exit, 2, 'another shell is refused');

done_testing;
