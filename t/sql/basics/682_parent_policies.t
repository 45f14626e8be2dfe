#!/usr/bin/perl
# The row-level security policies of a parent table check the rows that are written through it into a
# Cairn table.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 8)]);
my $postgres =
    Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s', commit_timeout '30s'");
my $session = $postgres->session;

sub sql { return $session->value(@_) }

my $refused = qr/\AERROR:  42501: new row violates row-level security policy/;

sql('CREATE ROLE ann');
for my $is_partition (1, 0) {
    for my $role (qw(field document)) {
        my $parent = $is_partition ? 'PARTITION BY RANGE (id)' : '';
        my $attach = $is_partition ? 'p ATTACH PARTITION t FOR VALUES FROM (0) TO (10)' : 't INHERIT p';
        my $local  = $is_partition ? 'PARTITION OF p DEFAULT' : '() INHERITS (p)';
        my $option = $role eq 'document' ? "OPTIONS (role 'document')" : '';
        is(sql(<<END), '', "$attach, with a $role column");
CREATE TABLE p (id int, owner text, doc jsonb) $parent;
CREATE FOREIGN TABLE t (doc jsonb $option, owner text, id int OPTIONS (key '1'))
    SERVER cairn OPTIONS (prefix '$role$is_partition/', format 'json');
ALTER TABLE $attach;
CREATE TABLE l $local;
INSERT INTO t (id, owner) VALUES (1, 'ann');
INSERT INTO l VALUES (11, 'ann');
ALTER TABLE p ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON p USING (owner = current_user);
GRANT ALL ON p TO ann;
SET ROLE ann
END
        my @writes = ("UPDATE p SET owner = '?' WHERE id = 1");
        push @writes, q{UPDATE p SET doc = '{"owner": "?"}' WHERE id = 1} if $option;
        push @writes, "INSERT INTO p VALUES (2, '?')", "INSERT INTO p VALUES (3, '?') ON CONFLICT DO NOTHING",
            "UPDATE p SET id = 4, owner = '?' WHERE id = 11"
            if $is_partition;
        for my $write (@writes) {
            like(sql($write =~ s/\?/bob/r), $refused, $write);
            is(sql($write =~ s/\?/ann/r), '', 'the role can write its own row');
        }
        is(sql('UPDATE p SET id = 5 WHERE id = 1'), '', 'the policy sees a column that is not set');
        is(sql('RESET ROLE', 'SELECT owner, count(*) FROM t GROUP BY 1'), $is_partition ? 'ann|4' : 'ann|1', 'the rows');
        sql('DROP TABLE p CASCADE');
    }
}

$session->close;
done_testing;
