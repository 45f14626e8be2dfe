#!/usr/bin/perl
# Copies a prefix with `cairn export` and `cairn import --strip-prefix`.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(bin run_command);
use Cairn::Short qw(cairn try_cairn);

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 2)]);

sub lines { return join '', map { encode_json($_) . "\n" } @_ }

sub copy {
    my ($from, $to) = @_;
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    my $pipeline = '"$0" export - "$1" | "$0" import --timeout 60s --strip-prefix "$1" --prefix "$2" -';
    my ($exit, $out, $err) = run_command([ qw(bash -o pipefail -c), $pipeline, bin('cairn'), $from, $to ]);
    return "$exit $out$err";
}

# The rows by the rest of their keys, without what every write changes.
sub rows {
    my ($prefix) = @_;
    my @rows = map { decode_json($_) } split /\n/, cairn(qw(export -), $prefix);
    delete @$_{qw(version modified_at link)} for @rows;
    return { map { substr(delete $_->{key}, length $prefix) => $_ } @rows };
}

my $large = join '', map { sprintf "%0999d\n", $_ } 1 .. 9000;
my %file  = (mode => '0640', uid => 7, gid => 8, mtime => '2020-01-02T03:04:05Z');
cairn(qw(import -), { input => lines(
    { key => 'prod/',        value => '',      %file, directory => \1 },
    { key => 'prod/file',    value => 'plain', %file, xattrs => { 'user.colour' => 'red' } },
    { key => 'prod/large',   value => $large,  %file },
    { key => 'prod/session', value => 'ends',  %file, expires_at => '2090-01-01T00:00:00Z' },
    { key => 'prod/symlink', value => 'file',  %file, mode => '0777', type => 'symlink' },
    (map { { key => $_, value => 'pair', %file, link => '00000000000000aa' } } qw(prod/one prod/two)),
    (map { { key => $_, value => 'half', %file, link => '00000000000000bb' } } qw(prod/half elsewhere)),
    { key => 'production', value => 'no' },
) });
my $before = rows('prod/');

is(copy('prod/', 'staging/'), "0 8\n", 'the pipeline succeeds');
my $copied = rows('staging/');
ok(delete $copied->{large}{value} eq delete $before->{large}{value}, 'a large value is copied');
is_deeply($copied, $before, 'so are all other keys, with their attributes');

cairn('put', "staging/$_", 'changed') for qw(one half);
is(join(' ', map { cairn('get', $_) } qw(staging/two prod/one prod/half elsewhere)),
    'changed pair half half', 'copied hard links share a file with each other, but not with the originals');
cairn(qw(del prod/large));
ok(cairn(qw(get staging/large)) eq $large, 'the copy of a large value outlives its original');

is(copy('prod/', 'prod/old/'), "0 7\n", 'a copy into the prefix itself ends');
cairn(qw(import -), { input => lines({ key => 'prod/old/', value => '', mode => '0755', directory => \1 }) });
is(copy('prod/old/', ''), "0 6\n", 'without a new prefix, an open top directory is left out');
is(cairn(qw(get file)), 'plain', 'and the other keys are at the top');

my $definition = { options => { prefix => 'app/t/' } };
cairn(qw(put app/.sql-tables/t), encode_json($definition));
copy('app/', 'test/');
is(decode_json(cairn(qw(get test/.sql-tables/t)))->{options}{prefix}, 'test/t/',
    "a table's definition names the copied rows");

# --- Refusals

for my $case ([ 'other/b', qr/does not begin with/ ], [ 'in/', qr/would become empty/ ],
    [ 'in/.cairn-links/x', qr/would become one of Cairn's own/ ])
{
    my ($key, $reason) = @$case;
    my $input = { input => lines(map { { key => $_, value => $key } } 'in/first', $key, 'in/last') };
    my @import = qw(import --strip-prefix in/ -);
    is((try_cairn(@import, '--check', $input))[0], 2, "--check refuses $key");
    like(join(' ', try_cairn(@import, $input)), qr/\A2 .*line 2: the key \Q$key\E $reason.*--from-line 2\n/s,
        'the import stops at its line');
    is(cairn(qw(get first)), $key, 'after it has stored the row before');
    is((try_cairn(qw(get last)))[0], 3, 'but not the next');
}

done_testing;
