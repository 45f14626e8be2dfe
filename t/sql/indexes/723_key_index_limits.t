#!/usr/bin/perl
# Key indexes give way: every writer of the table may drop one, and other indexes displace them at
# the cluster's limits. A user without rights to the table can do neither.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(cairn sql);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 1)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $root = $cluster->folder . '/root';
cairn(qw(user add root --admin --keep-open --save), $root);
local $ENV{CAIRN_TOKEN_FILE} = $root;

sql("ALTER SERVER cairn OPTIONS (timeout '60s')", "CREATE SERVER app FOREIGN DATA WRAPPER cairn_fdw
    OPTIONS (endpoints '@{[ $cluster->endpoints ]}', owns 'shop/', timeout '60s', commit_timeout '60s')");

# Returns a session of a new user.
sub user {
    my ($name, $server, @rights) = @_;
    chomp(my $token = cairn(qw(user add), $name, @rights));
    my $session = $postgres->session;
    $session->value("CREATE ROLE $name SUPERUSER", "SET ROLE $name",
        "CREATE USER MAPPING FOR $name SERVER $server OPTIONS (token '$token')");
    return $session;
}
sub create { return map { "CREATE FOREIGN TABLE $_ (id int OPTIONS (key '1'), n int) SERVER app" } @_ }
sub add { my $table = shift; return map { "CREATE INDEX ${table}_$_ ON $table (n)" } @_ }
sub indexed { return join ' ', sort(cairn(qw(index list)) =~ /(\w*)_cairn_key/g) }

my ($ann, $bob) = map { user($_, qw(app --read shop/ --write shop/)) } qw(ann bob);
my $definer  = user(qw(definer app --read shop/ --write shop/.sql-tables/));
my $stranger = user(qw(stranger cairn --read other/ --write other/));

is($ann->value(create(qw(a b c d dropped replaced))), '', 'one user creates tables');
is($bob->value("SELECT cairn_drop('dropped')", 'CREATE INDEX ON replaced (id)', 'DROP INDEX replaced_id_idx',
    'ALTER TABLE a ALTER id TYPE bigint'), '', 'another user drops, indexes and migrates them');
like($definer->value('DROP INDEX b_cairn_key'), qr/42501/, 'a reader of the table cannot drop the index');
is(indexed(), 'a b c d', 'four are left, and the first is now the newest');

is($ann->value('BEGIN', create('e'), add('a', 1 .. 510), 'COMMIT'), '', "a script reaches its user's limit");
is(indexed(), 'a b c', 'it has displaced the newest of that user, also before their commit');
like($bob->value(create('late'), 'INSERT INTO late VALUES (7) RETURNING id'), qr/^NOTICE.*half full.*\n7\z/s,
    'in the second half of the list, a table gets a notice');

is($stranger->value((create('o'))[0] =~ s/app/cairn OPTIONS (prefix 'other\/', format 'json')/r,
    'BEGIN', add('o', 514 .. 992), 'COMMIT'), '', 'a stranger fills the list');
like($stranger->value(add('o', 993)), qr/already has 992 indexes/, 'and displaces nothing');
is($bob->value(add('b', 1, 2)), '', "a writer of the tables reaches the cluster's limit");
is(indexed(), 'b', "it has displaced another user's too");
like($bob->value(add('b', 3, 4)), qr/already has 992 indexes/, 'the limit holds when none is left');
is(indexed(), '', 'which is so');

$_->close for $ann, $bob, $definer, $stranger;
done_testing;
