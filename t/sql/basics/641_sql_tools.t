#!/usr/bin/perl
# Shows that PostgreSQL's tools work on Cairn tables or say what they cannot do: pg_dump and its
# restore, `pgbench -i`, statement_timeout in a procedure, and IMPORT FOREIGN SCHEMA over files that
# SQL cannot create (links, large values, internal keys).
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use Cairn::Short qw(sql);
use JSON::PP qw(encode_json);
use Test::More;

my $cluster  = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
sub make { $cluster->cairn('import', '-', { input => join '', map { encode_json($_) . "\n" } @_ }) }
sub dump_data { return (run_command([qw(pg_dump -a --include-foreign-data=cairn), @_]))[1, 2] }

is(($cluster->cairn('sql', 'setup', ''))[0], 0, 'setup');

subtest 'pg_dump' => sub {
    sql(<<'SQL');
CREATE FOREIGN TABLE users (id int OPTIONS (key '1'), city text OPTIONS (field 'addr.city')) SERVER cairn OPTIONS (prefix 'u/', format 'json');
CREATE FOREIGN TABLE whole (id int OPTIONS (key '1'), price numeric(5, 1), doc text OPTIONS (role 'document'))
    SERVER cairn OPTIONS (prefix 'w/', format 'json');
CREATE FOREIGN TABLE files (key text, value text) SERVER cairn OPTIONS (prefix 'u/');
SQL
    make({ key => 'u/1', value => '{"addr":{"city":"Rome"}}' }, { key => 'u/2', value => '{"addr":{"city":"Oslo","zip":1}}' },
        { key => 'u/3', value => '{"age":3}', mode => '0600' }, { key => 'u/link', value => '1', type => 'symlink', mode => '0777' },
        { key => 'w/1', value => '{"price": 1.99, "other": 1}' });
    $cluster->cairn(qw(put --ttl 1h u/4 {}));

    like((dump_data(qw(-t users)))[1], qr/pg_dump does not save all data.*cairn backup/s, 'warns, even without --verbose');
    my (undef, $warnings) = dump_data(qw(-v -t users -t files -t whole));
    like($warnings, qr{no column: 2 rows, first at key "u/2"}, '--verbose reports members');
    like($warnings, qr{modes and owners: 1 row, first at key "u/3"}, 'modes');
    like($warnings, qr{Symbolic links.*: 1 row, first at key "u/link"}, 'links');
    like($warnings, qr{Expiry times: 1 row, first at key "u/4"}, 'and expiry');
    unlike($warnings, qr/"whole" leaves out/, 'a document column loses no member');

    my ($whole) = dump_data(qw(-t whole));
    my @overlapping = map { (dump_data(qw(-t users -t files), @$_))[0] } [], ['--inserts'];
    sql('DELETE FROM kv');
    is(($postgres->run($whole))[2], '', 'its dump is restored');
    is(($cluster->cairn('get', 'w/1'))[1], '{"price": 1.99, "other": 1}', 'with the members that a column rounds');
    for my $script (@overlapping, "BEGIN;\n$overlapping[0]") {
        sql('DELETE FROM kv');
        like(($postgres->run($script))[2], qr/23505.*two tables in the dump cover it.*--exclude-table-data/s,
            'the restore of overlapping tables says why it fails');
    }
    sql('DELETE FROM kv');
};

subtest 'pgbench -i' => sub {
    my %columns = (accounts => 'aid int OPTIONS (key \'1\'), bid int, abalance int, filler char(84)',
        branches => 'bid int OPTIONS (key \'1\'), bbalance int, filler char(88)');
    run_command([qw(pgbench -i -I t)]);
    sql("DROP TABLE pgbench_$_; CREATE FOREIGN TABLE pgbench_$_ ($columns{$_}) SERVER cairn OPTIONS (prefix '$_/', format 'json')")
        for keys %columns;
    is(sql("BEGIN; TRUNCATE pgbench_accounts; COPY pgbench_accounts FROM stdin WITH (freeze on);\n1\t1\t0\t\n\\.\nCOMMIT;"
        . 'SELECT count(*) FROM pgbench_accounts'), 1, 'COPY FREEZE works');
    like(sql("COPY pgbench_tellers FROM '/dev/null' WITH (freeze on)"), qr/cannot perform COPY FREEZE/, 'local tables keep their rule');
    if ($ENV{CAIRN_PGBENCH}) {    # 100,000 rows
        my ($exit, undef, $err) = run_command([qw(pgbench -i -I g)], timeout => 120);
        is(sql('SELECT count(*) FROM pgbench_accounts'), 100_000, 'pgbench loads its rows') or diag $err;
    }
    sql('TRUNCATE pgbench_accounts, pgbench_branches');
};

like(sql(q{SET statement_timeout = '1s';
        DO $$ BEGIN INSERT INTO kv (key, value) VALUES ('timed', ''); COMMIT; PERFORM pg_sleep(30); END $$}),
    qr/57014/, "a procedure's statement_timeout outlasts its COMMIT");

subtest 'IMPORT FOREIGN SCHEMA' => sub {
    sql('DELETE FROM kv');
    make((map { { key => "linked/$_", value => '{"n":1}', link => '00000000000000aa', xattrs => { 'user.a' => '1' } } } qw(a b)),
        { key => 'linked/latest', value => 'a', type => 'symlink', mode => '0777' }, { key => 'media/a.txt', value => 'text' });
    $cluster->cairn('put', 'media/film', '-', { input => 'x' x (9 << 20) });
    $cluster->cairn('put', 'large/1', '-', { input => '{"text":"' . 'x' x (2 << 20) . '"}' });
    is(sql(<<'SQL'), "large linked media\n2|2\n2097152\nbytea", 'links, large values and internal keys');
CREATE SCHEMA im;
IMPORT FOREIGN SCHEMA "/" FROM SERVER cairn INTO im;
SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relnamespace = 'im'::regnamespace;
SELECT count(*), sum(n) FROM im.linked;
SELECT length(text) FROM im.large;
SELECT pg_typeof(value) FROM im.media WHERE key = 'a.txt';
SQL
    is(sql(q{IMPORT FOREIGN SCHEMA "/" FROM SERVER cairn INTO im OPTIONS (tables 'one');
            SELECT count(*) FROM im.kv k WHERE k::text LIKE '%.cairn-%'}), 0, 'one table for all keys has no internal ones');
};

done_testing;
