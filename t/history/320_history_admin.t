#!/usr/bin/perl
# Shows the administration of history on a healthy cluster: rules, named snapshots, the forms of a
# point in the past, purges, limits and rights.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must fails json_of total drive iso_date);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);

sub at { my ($point, $key, @more) = @_; return must($cluster, @more, 'get', '--at', $point, $key) }
sub names { return join ' ', map { $_->{name} } @{ json_of($cluster, @_, 'snapshot', 'list') } }

subtest 'rules and points' => sub {
    must($cluster, 'put', 'a/k', 'one');
    like(fails($cluster, 'get', '--at', 'now', 'a/k'), qr/ERR_NO_HISTORY/, 'history is off by default');
    must($cluster, 'history', 'keep', 'a/', '--for', '1h');
    my $date = iso_date(time);
    must($cluster, 'put', 'a/k', 'two');
    is(at($date, 'a/k'), 'one', 'a date');
    is(at($date =~ s/T/ /r =~ s/Z/+00/r, 'a/k'), 'one', 'a date as PostgreSQL prints it');
    is(at('now', 'a/k'), 'two', 'now');
    like(fails($cluster, 'get', '--at', '10 minutes ago', 'a/k'), qr/ERR_NO_HISTORY/, 'before the rule');
    like(fails($cluster, 'get', '--at', '2099-01-01', 'a/k'), qr/in the future/, 'the future');
    like(fails($cluster, 'get', '--at', '10 parsecs', 'a/k'), qr/not a point in the past: use/, 'nonsense');
    like(fails($cluster, 'get', '--at', 'unknown', 'a/k'), qr/no snapshot/, 'an unknown name');

    must($cluster, 'history', 'keep', 'a/', '--for', '2h');
    my $rules = json_of($cluster, 'history', 'list');
    is_deeply([ map { [ @$_{qw(prefix keep_ms)} ] } @$rules ], [ [ 'a/', 7_200_000 ] ], 'a rule is changed in place');
    cmp_ok($rules->[0]{bytes}, '>', 0, 'it shows its size');
    is(at($date, 'a/k'), 'one', 'and keeps its history');
    must($cluster, 'history', 'stop', 'a/');
    like(fails($cluster, 'get', '--at', $date, 'a/k'), qr/ERR_NO_HISTORY/, 'its removal ends the history');
    like(fails($cluster, 'history', 'stop', 'a/'), qr/no rule/, 'it is removed once');
    ok(wait_until('the space', sub { total($cluster, 'history_bytes') == 0 }), 'its space comes back');
};

subtest 'named snapshots and purges' => sub {
    must($cluster, 'history', 'keep', 's/', '--for', '1h');
    must($cluster, 'put', 's/k', 'secret 1');
    my $date = iso_date(time);
    must($cluster, 'put', 's/k', 'secret 2');
    for my $n ($cluster->nodes) {
        must($cluster, '--endpoints', $cluster->address($n), 'snapshot', 'create', "via$n", $n == 1 ? 's/' : 'a/');
    }
    like(fails($cluster, 'snapshot', 'create', 'via1'), qr/exists/, 'a name is taken once');
    like(fails($cluster, 'snapshot', 'create', $_), qr/a name is a letter/, "'$_' is no name") for 'now', '1st', 'a b';
    must($cluster, 'put', $_, 'harmless') for 's/k', 'a/k';
    is(at('via2', 'a/k'), 'two', 'a snapshot needs no rule');
    my $purge = json_of($cluster, 'history', 'purge', 's/k');
    is_deeply([ @$purge{qw(purged snapshots)} ], [ 1, ['via1'] ], 'a purge names the snapshot that holds a value');
    like(fails($cluster, 'get', '--at', $date, 's/k'), qr/ERR_PURGED/, 'the other value is gone');
    is(at('via1', 's/k'), 'secret 2', 'the snapshot is whole');
    must($cluster, 'snapshot', 'remove', "via$_") for $cluster->nodes;
    is_deeply(json_of($cluster, 'history', 'purge', 's/k')->{snapshots}, [], 'after its removal none does');
    is(names(), '', 'all are removed');

    must($cluster, 'put', 's/file', 'harmless');
    drive($cluster, 'link', 's/file', 's/link');
    must($cluster, 'put', 's/link', 'secret 3');
    $date = iso_date(time);
    must($cluster, 'put', 's/link', 'harmless');
    must($cluster, 'del', 's/link');
    is(at($date, 's/file'), 'secret 3', 'a value was written through a hard link');
    must($cluster, 'history', 'purge', 's/link');
    like(fails($cluster, 'get', '--at', $date, 's/file'), qr/ERR_PURGED/, 'a purge follows the link, although it is deleted');
};

subtest 'concurrent creations' => sub {
    is_deeply(drive($cluster, 'many', 'same', 40, 4), { created => 4, exists => 36, limit => 0 }, 'each name is created once');
    my $strict = drive($cluster, 'strict', 'chain', 20);
    is($strict->{wrong}, 0, 'snapshots are strictly ordered with writes');
};

subtest 'rights' => sub {
    my $folder = $cluster->folder;
    my ($root, $ann, $bob) = map { [ '--token-file', "$folder/$_" ] } qw(root ann bob);
    must($cluster, 'user', 'add', 'root', '--admin', '--keep-open', '--save', "$folder/root");
    must($cluster, @$root, 'user', 'add', 'ann', '--read', 'ann/', '--write', 'ann/', '--save', "$folder/ann");
    must($cluster, @$root, 'user', 'add', 'bob', '--read', 'ann/shared/', '--save', "$folder/bob");
    wait_until('bob to be known everywhere', sub {
        !grep { fails($cluster, '--endpoints', $cluster->address($_), @$bob, 'history', 'list') } $cluster->nodes;
    });
    like(fails($cluster, @$ann, 'history', @$_), qr/only an administrator/, "history $_->[0] needs an administrator")
        for [ 'keep', 'ann/', '--for', '1h' ], [ 'stop', 's/' ], [ 'purge', 'ann/k' ];
    like(fails($cluster, @$ann, 'snapshot', 'create', 'all'), qr/may not write all keys/, 'a snapshot needs the right to write');
    must($cluster, @$ann, 'snapshot', 'create', $_, "ann/$_/") for 'shared', 'private';
    is(join(' ', grep { !/-/ } split / /, names(@$bob)), 'shared', 'a user sees the snapshots that overlap the grants');
    is_deeply(json_of($cluster, @$bob, 'history', 'list'), [], 'and the rules');
    like(fails($cluster, @$bob, 'get', '--at', 'private', 'ann/shared/k'), qr/no snapshot/, 'others cannot be resolved');
    like(fails($cluster, @$bob, 'snapshot', 'remove', 'shared'), qr/only its creator/, 'nor removed');
    is(fails($cluster, @$ann, 'snapshot', 'remove', 'shared'), '', 'the creator removes one');
    is(fails($cluster, @$root, 'snapshot', 'remove', 'private'), '', 'and an administrator');
};

is($cluster->stop($_), 0, "n$_ stops") for $cluster->nodes;
done_testing;
