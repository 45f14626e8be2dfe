#!/usr/bin/perl
# Shows that a grant stops at its directory unless --raw-prefix is given, that a stored raw prefix
# keeps its meaning, and that `cairn health` notes one that covers a sibling.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(must fails);

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $folder  = $cluster->folder;
my @keys    = qw(app/db app/db2 solo/a team1.old team1/a team10/pay user:1);

sub said     { return join ' ', $cluster->cairn(@_) }
sub grants   { return join ', ', must($cluster, qw(user show ann)) =~ /^  (.*)/mg }
sub readable { return join ' ', grep { !fails($cluster, qw(--user ann get), $_) } @keys }
sub notes    { return join "\n", said('health') =~ /^note: (the \w+ grant [^;]*)/mg }

must($cluster, 'put', $_, 1) for @keys;
must($cluster, qw(user add root --admin --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";

must($cluster, qw(user add ann --read team1 --write team1));
is(readable(), 'team1/a', 'the name of a directory grants that directory');
like(fails($cluster, qw(--user ann put team10/pay 2)), qr/ERR_DENIED/, 'also for writing');
is(grants(), 'read team1/, write team1/', 'and is stored as such');
must($cluster, qw(user revoke ann --read team1 --write team1));
is(grants(), '', 'the same words revoke it');

like(said(qw(user grant ann --read solo/ --read team2)), qr{\A2 .*--read team2/.*--raw-prefix}, 'an unused name is refused');
like(said(qw(user grant ann --write app/db)), qr/\A2 .*longer names.*--raw-prefix/, 'so is a key');
is(grants(), '', 'and nothing is granted');
must($cluster, qw(user grant ann --read user: --read team2/));
is(readable(), 'user:1', 'a prefix that ends with a separator needs no option');
is(notes(), '', 'and gets no note');

# These are stored as releases before 0.8.0 stored any grant.
must($cluster, qw(user grant ann --raw-prefix --read app/db --read solo --write team1));
is(readable(), 'app/db app/db2 solo/a user:1', '--raw-prefix grants all keys that begin so');
must($cluster, qw(user grant ann --read app/db --write team1));
is(grants(), 'read user:, read team2/, read app/db, read solo, write team1', 'a script can repeat an existing grant');
is(notes(), qq{the read grant "app/db" of user ann also covers app/db2\nthe write grant "team1" of user ann also covers team1.old},
    'health names the grants that cover a sibling');
must($cluster, qw(del team1.old));
like(said('health'), qr{\A0 ok.*"team1" of user ann also covers team10/pay}s, 'also one behind the directory, and stays ok');
must($cluster, qw(user grant ann --write team1/));
must($cluster, qw(user revoke ann --write team1 --read app/db));
is(grants(), 'read user:, read team2/, read solo, write team1/', 'its advice narrows the grant');
is(notes(), '', 'and ends the note');

done_testing;
