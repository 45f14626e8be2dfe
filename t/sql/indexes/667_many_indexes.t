#!/usr/bin/perl
# Shows that a cluster holds 1,024 indexes, through a restart, a backup and a restore, and that a
# session which uses one table receives no other table's definitions.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(fails json_of must);
use Cairn::Postgres;
use Test::More;

my @small   = (standalone => 1, args => [qw(--partitions 16)]);
my $cluster = Cairn::Cluster->new(@small);
my $scratch = $cluster->folder;
my $pg = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
is($pg->value(<<'SQL'), '', 'a table with a unique index');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), code char(4))
    SERVER cairn OPTIONS (prefix 'app/t/', format 'json');
INSERT INTO t VALUES (1, 'a');
ALTER TABLE t ADD org int DEFAULT 1;
CREATE UNIQUE INDEX t_code ON t (org, code);
SQL

# Four indexes for each table, with names as long as an ORM's. Returns what the failures print.
sub create {
    my ($first, $last, @as) = @_;
    my $create = join ' ', bin('cairn'), '--endpoints', $cluster->endpoints, @as, 'index create';
    my $script = join "\n", map {
        "$create app/table_number_@{[ $_ >> 2 ]}/ member_$_:text --no-wait "
            . "--name table_number_member_${_}_8c6bd037_like 2>&1 >/dev/null"
    } $first .. $last;
    return (Cairn::Cluster::run_command(['sh'], input => "$script\n", timeout => 600))[1];
}

sub are_ready {
    my ($at) = @_;
    return 1024 == grep { $_->{state} eq 'ready' } @{ json_of($at, qw(index list)) };
}

must($cluster, qw(user add root --admin --keep-open --save), "$scratch/root.token");
local $ENV{CAIRN_TOKEN_FILE} = "$scratch/root.token";
must($cluster, qw(user add bob --read app/ --write app/ --save), "$scratch/bob.token");
like(create(1, 513, '--token-file', "$scratch/bob.token"), qr/\A.*bob already has 512 indexes.*\n\z/,
    'a user may own 512');
like(create(513, 1024), qr/\A.*already has 1024 indexes.*\n\z/, 'the cluster has 1,024');
wait_until('all to be built', sub { are_ready($cluster) }, 120);

chomp(my $token = do { local @ARGV = "$scratch/root.token"; <> });
$pg->value("CREATE USER MAPPING FOR CURRENT_USER SERVER cairn OPTIONS (token '$token')");
my ($id, $received) = split /\n/, $pg->value(<<'SQL');
INSERT INTO t VALUES (2, 'b');
SELECT id FROM t WHERE org = 1 AND code = 'b';
SELECT sum(bytes_received) FROM cairn_connections;
SQL
is($id, 2, 'a new session writes and reads');
cmp_ok($received, '<', 20_000, 'without the other definitions');

must($cluster, qw(put app/table_number_9/1), '{"member_37":"x"}');
is($cluster->stop(1), 0, 'the node stops');
$cluster->start(1);
$cluster->wait_back;
wait_until('all to be ready again', sub { are_ready($cluster) }, 120);
like($pg->value("INSERT INTO t VALUES (3, 'a')"), qr/23505/, 'the unique index holds');

must($cluster, 'backup', "$scratch/backup");
my $restored = do { local $ENV{CAIRN_TOKEN_FILE}; delete $ENV{CAIRN_TOKEN_FILE}; Cairn::Cluster->new(@small) };
is(fails($restored, qw(--timeout 60s restore), "$scratch/backup"), '', 'a backup is restored');
wait_until('all to be built there', sub { are_ready($restored) }, 120);
is(must($restored, qw(scan --keys-only --where), "member_37 = 'x'", 'app/table_number_9/'),
    "app/table_number_9/1\n", 'a lookup');
must($restored, qw(put app/t/9), '{"code":"b"}');
like(($restored->cairn(qw(index check app/t/)))[1], qr{^t_code\tapp/t/2\tapp/t/9$},
    'the definition has its padding and its absent value');
done_testing;
