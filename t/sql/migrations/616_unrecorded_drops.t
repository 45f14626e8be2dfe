#!/usr/bin/perl
# A column that was dropped before the extension recorded members does not return with its values,
# even in a table that was imported or restored from a dump. A new column shares no values.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Copies qw(start_servers next_name named ask_a ask_b must_a must_b creation);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = start_servers($cluster);
my $add     = 'ALTER TABLE @ ADD is_admin boolean';
my $refusal = qr/55000.*values of a dropped column.*unrecorded_drops/s;

next_name();
must_a('DROP EXTENSION cairn_fdw CASCADE', "CREATE EXTENSION cairn_fdw VERSION '1.4'",
    "CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '${\ $cluster->endpoints}', timeout '30s')",
    'ALTER EVENT TRIGGER cairn_fdw_ddl_end DISABLE',    # so that the tables are as 0.3.0 has left them
    creation('n int, is_admin boolean'), 'ALTER TABLE @ DROP is_admin',
    creation('n int, m int') =~ s/@/recorded/gr, 'ALTER TABLE recorded DROP m',
    "ALTER TABLE recorded OPTIONS (ADD dropped_fields '{m}')",
    'ALTER EXTENSION cairn_fdw UPDATE', "SELECT cairn_publish('\@')");
$cluster->cairn('put', named('d/@/1'), '{"n":5,"is_admin":true}');
is(ask_a("SELECT ftrelid::regclass FROM pg_foreign_table WHERE 'unrecorded_drops=true' = ANY (ftoptions)"),
    named('@'), 'the update marks only the table that needs it');

must_b('IMPORT FOREIGN SCHEMA d FROM SERVER cairn INTO public');
like(ask_b($add), $refusal, 'an imported table');

$servers[0]->select;
my $dump = (run_command([ qw(pg_dump -s -t), named('@') ]))[1];
must_b('DROP FOREIGN TABLE @');
is(($servers[1]->select->run($dump))[0], 0, 'a dump is restored');
like(ask_b($add), $refusal, 'that table');
is(ask_b("ALTER TABLE @ OPTIONS (ADD dropped_fields '{is_admin}', DROP unrecorded_drops)", $add, 'TABLE @'),
    '1|5|', 'after the advice, the new column is empty');

next_name();
must_a(creation('a jsonb, "b.c" int'), q{INSERT INTO @ VALUES (1, '{"x": 1}', 2)});
like(ask_a("ALTER TABLE @ ADD $_"), qr/55000.*would share its values/, "ADD $_") for '"a.x" int', 'b jsonb';
is(ask_a(q{ALTER TABLE @ ADD "a.x" int OPTIONS (field 'a.x'), ADD b jsonb OPTIONS (field 'own')}, 'TABLE @'),
    '1|{"x": 1}|2|1|', 'the option field decides');

done_testing;
