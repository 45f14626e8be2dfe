#!/usr/bin/perl
# Shows that CSV files, JSON lines and logs can be queried as tables: which files are read, what
# happens to files as people save them and to invalid lines, and that such a table behaves like any
# other in transactions, plans, ANALYZE, pg_dump and IMPORT FOREIGN SCHEMA.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Encode qw(decode encode);
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::FileTables qw(answer define_table gzipped put_files);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $PLACE    = q{path text OPTIONS (role 'path'), line int OPTIONS (role 'line')};
my $CSV      = q{format 'csv', header 'true'};

sub explained { return answer("EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) $_[0]") }
sub set_option { answer("ALTER FOREIGN TABLE $_[0] OPTIONS ($_[1])") eq '' or die "cannot $_[1]" }

subtest 'files as people save them' => sub {
    my $clean = qq{id,full name,price\n1,Zo\xc3\xab,1.50\n2,"a ""b""",\n};
    my $text  = decode('UTF-8', $clean);
    my %same  = (
        clean       => $clean,
        bom         => "\xef\xbb\xbf$clean",
        crlf        => $clean =~ s/\n/\r\n/gr,
        cr          => $clean =~ s/\n/\r/gr,
        no_end      => $clean =~ s/\n\z//r,
        semicolons  => $clean =~ tr/,/;/r,
        tabs        => $clean =~ tr/,/\t/r,
        sep         => "sep=:\r\n" . $clean =~ tr/,/:/r,
        empty_rows  => "\n,,\n" . $clean =~ s/\n/\n\n,,\n \n/gr,
        padded      => $clean =~ s/,/, /gr,
        trailing    => $clean =~ s/\n/,\n/gr,
        utf16le     => "\xff\xfe" . encode('UTF-16LE', $text),
        utf16be     => "\xfe\xff" . encode('UTF-16BE', $text),
        utf16_plain => encode('UTF-16LE', $text),
        all_quoted  => qq{"id","full name","price"\n"1","Zo\xc3\xab","1.50"\n"2", "a ""b""" ,""\n},
        reordered   => qq{Price,note, Full-Name ,ID\n1.50,x,Zo\xc3\xab,1\n,y,a "b",2\n},
        title       => "Report,,\n$clean",
        joined      => $clean =~ s/^2/\xef\xbb\xbfid,full name,price\n2/mr,
    );
    my %refused = (
        latin1   => [encode('ISO-8859-1', $text), qr/line 2 of file "saved\/latin1": it is not valid UTF-8/],
        zstd     => ["\x28\xb5\x2f\xfd\0", qr/file "saved\/zstd": it is compressed with zstd/],
        other    => ["Report,,\na,b,c\n", qr/line 1 .*"Report,," names none of the table's columns/],
        short    => ["${clean}3,x\n", qr/line 4 .*: it has 2 fields instead of 3/],
        unclosed => [qq{${clean}3,"x,1\n4,y,2\n}, qr/ERROR: .*line 4 .*: the quotes of field 2 are not closed/],
        comma    => [qq{id;full name;price\n1;"a\nb";1\n2;c;1,5\n},
            qr/numeric: "1,5"\nHINT: .*"decimal_separator".*\nCONTEXT:  column "price" in line 4 of file "saved\/comma"/],
    );
    put_files((map { ("saved/$_" => $same{$_}) } keys %same),
        map { ("saved/$_" => $refused{$_}[0]) } keys %refused);
    define_table('saved', "$PLACE, id int, full_name text, price numeric", "prefix 'saved/', $CSV");
    my $query = 'SELECT id, full_name, price FROM saved WHERE path =';
    my $rows  = qq{1|Zo\xc3\xab|1.50\n2|a "b"|~};
    is(answer("$query '$_'"), $rows, $_) for sort keys %same;
    like(answer("$query '$_'"), $refused{$_}[1], $_) for sort keys %refused;
    set_option('saved', "ADD encoding 'LATIN1'");
    is(answer("$query 'latin1'; $query 'bom'"), "$rows\n$rows", 'a byte order mark overrides the option');
};

subtest 'files that are not JSON lines' => sub {
    put_files('other/indented' => qq({\n  "a": 1\n}\n), 'other/hole' => qq({"a":"b\0\0\0\0\0c"}\n));
    define_table('other', "$PLACE, a int", "prefix 'other/', format 'jsonl'");
    like(answer("SELECT a FROM other WHERE path = 'indented'"), qr/HINT:  Each line must be/, 'indented JSON');
    like(answer("SELECT a FROM other WHERE path = 'hole'"), qr/contains a zero byte/, 'a hole inside a line');
};

subtest 'headers' => sub {
    put_files('head/new' => "id,city\n1,Rome\n", 'head/old' => "id\n2\n", 'head/other' => "a,b\n3,Oslo\n");
    define_table('head', "$PLACE, id int, city text", "prefix 'head/', $CSV");
    like(answer("SELECT id, city FROM head WHERE path = 'old'"),
        qr/^2\|~\nWARNING: .* missing column\n.*"head\/old": the header has no field "city"/, 'a missing column');
    like(answer("SELECT id, city FROM head WHERE path = 'other'"), qr/^3\|Oslo\nWARNING: .* position/, 'other names');
    answer('ALTER FOREIGN TABLE head ALTER city SET NOT NULL');
    like(answer('TABLE head'), qr/ERROR: .*no field "city", and its column is NOT NULL/, 'a required column');
    answer("ALTER FOREIGN TABLE head ALTER city SET DEFAULT '?'");
    is(answer("SELECT city FROM head WHERE path = 'old'"), '?', 'a default');
    set_option('head', "SET header 'match'");
    like(answer("TABLE head LIMIT 1; SELECT id FROM head WHERE path = 'other'"),
        qr/^new\|2\|1\|Rome\nERROR: .*field 1 of the header is "a" instead of "id"/, 'match');
    set_option('head', "SET header 'skip'");
    is(answer("SELECT id, city FROM head WHERE path = 'other'"), '3|Oslo', 'skip');
};

subtest 'on_invalid' => sub {
    put_files('bad/a.csv' => qq{1,a\nx,b\n3\n4,"d\n5,\xff\n6,"f"\n}, 'bad/b.csv' => "\x1f\x8b\x08",
        'bad/a.jsonl' => qq({"n":1,"s":"a"}\n{"n":"x","s":"b"}\n\n[3]\n{"n":4\n{"n":6,"s":"f"}\r\n));
    my %expected = (
        csv   => { null => '1|1|a 2|~|b 3|~|~ 4|~|~ 5|5|~ 6|6|f', skip => '1|1|a 6|6|f' },
        jsonl => { null => '1|1|a 2|~|b 4|~|~ 5|~|~ 6|6|f',       skip => '1|1|a 6|6|f' },
    );
    for my $format (qw(csv jsonl)) {
        define_table('bad', "$PLACE, n int, s text", "prefix 'bad/', format '$format', pattern '*.$format'");
        like(answer('TABLE bad'), qr/ERROR: .*"x"\nCONTEXT:  column "n" in line 2 of file "bad\/a.$format"/, $format);
        for my $mode (qw(null skip)) {
            set_option('bad', ($mode eq 'null' ? 'ADD' : 'SET') . " on_invalid '$mode'");
            my ($rows, $warnings) = split /\n(?=WARNING)/, answer('SELECT line, n, s FROM bad'), 2;
            is($rows =~ tr/\n/ /r, $expected{$format}{$mode}, "$format, $mode");
            like($warnings, qr/The first one is line 2 of file "bad\/a.$format": column "n": invalid input/, 'warns');
        }
        like(answer('SELECT count(*) FROM bad'), qr/^2\nWARNING/, 'count(*) skips the same lines');
    }

    # Each of these lines opens a quote that never closes. Quadratic cost would take many minutes.
    put_files('quotes/a' => qq{a","b\n} x 200_000 . "1,x\n");
    define_table('quotes', 'n int, s text', "prefix 'quotes/', format 'csv', on_invalid 'skip'");
    like(answer('TABLE quotes'), qr/^1\|x\nWARNING: .* skipped 200000 invalid lines/, 'the cost is linear');

    $cluster->cairn('put', 'long/a', { input => "a\n" . 'x' x (18 << 20) . "\nb\n" });
    define_table('long', 'line int, value text', "prefix 'long/', format 'lines', on_invalid 'skip'");
    like(answer('TABLE long'), qr/^1\|a\n3\|b\nWARNING.*\n.*line 2 .*longer than 16 MiB/, 'a line that is too long');
};

subtest 'a log that is being appended to' => sub {
    my %logs = (
        csv   => ["1,2026-01-01\n", qq{"2",2026-01-0}],
        jsonl => [qq{{"n":1}\n},    qq{{"n":2,"s":"\xc3\xab"}}],
    );
    for my $format (sort keys %logs) {
        my ($first, $last) = @{ $logs{$format} };
        my @sizes = $format eq 'csv' ? (1, 2, 3, 9, length $last) : 1 .. length($last) - 1;
        put_files(map { ("cut/$format/$_" => $first . substr $last, 0, $_) } @sizes);
        define_table('cut', 'n int, day date', "prefix 'cut/$format/', format '$format'");
        my $count = @sizes;
        like(answer('SELECT count(*), max(n) FROM cut'),
            qr/^$count\|1\nWARNING: .* skipped $count unfinished last lines/, $format);
        like(answer("BEGIN; ALTER FOREIGN TABLE cut OPTIONS (on_invalid 'error'); SELECT count(*) FROM cut"),
            qr/^ERROR: .*line 2 of file "cut\/$format\/1".*\nHINT:  The record has no line end/, "$format, strict");
    }
    put_files('cut/jsonl/whole' => '{"n":7}');
    like(answer('SELECT max(n) FROM cut'), qr/^7\n/, 'a complete line needs no line end');
    put_files('cut/jsonl/ended' => qq({"n":\n));
    like(answer('TABLE cut'), qr/ERROR: .*line 1 of file "cut\/jsonl\/ended": it is not valid JSON/, 'an ended one must parse');
};

subtest 'which files are read' => sub {
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    mkdir $mount->path($_) or die "mkdir: $!" for qw(logs logs/web logs/web/old logs/dir.log);
    write_bytes($mount->path("logs/$_"), "$_\n") for qw(a.log b.txt web/c.log web/old/d.log .e.log);
    write_bytes($mount->path('logs/empty.log'), '');
    write_bytes($mount->path('large'), "0123456789abcde\n" x 600_000);
    link $mount->path('logs/a.log'), $mount->path('logs/hard.log') or die "link: $!";
    link $mount->path('large'), $mount->path('large2') or die "link: $!";
    symlink 'a.log', $mount->path('logs/soft.log') or die "symlink: $!";
    $mount->unmount;
    my %paths = (
        '*.log'        => 'a.log hard.log web/c.log web/old/d.log',
        '/*.log'       => 'a.log hard.log',
        'web/*.log'    => 'web/c.log',
        './web/*.log'  => 'web/c.log',
        'web/**/*.log' => 'web/c.log web/old/d.log',
        'b.txt'        => 'b.txt',
    );
    for my $pattern (sort keys %paths) {
        define_table('logs', 'path text, value text', "prefix 'logs/', format 'lines', pattern '$pattern', exclude '.*'");
        is(answer("SELECT string_agg(path, ' ') FROM logs"), $paths{$pattern}, $pattern);
    }
    define_table('everything', 'path text, value bytea', "format 'lines'");
    is(answer("SELECT count(*) FROM everything WHERE path LIKE '.%'"), 0, 'no linked inodes');
    is(answer("SELECT count(*) FROM everything WHERE path LIKE 'large%'"), 1_200_000, 'large hard links');
    is(answer("SELECT path FROM everything WHERE path IN ('logs/hard.log', 'logs/soft.log', 'logs/web/', 'no')"),
        'logs/hard.log', 'single keys');
    like(explained("SELECT 1 FROM everything WHERE path = 'large' LIMIT 1"), qr/Bytes Read: 65536\n/, 'LIMIT');
};

subtest 'plans' => sub {
    put_files(map { (sprintf('many/%04d', $_) => "$_\n" x 10) } 1 .. 2000);
    define_table('many', "$PLACE, size int OPTIONS (role 'size'), n int", "prefix 'many/', format 'csv'");
    my ($trips) = explained('TABLE many') =~ /rows=20000\b.*Files Read: 2000\n.*Round Trips: (\d+)/s;
    cmp_ok($trips, '<', 40, 'small files share round trips');
    like(explained("TABLE many UNION ALL SELECT * FROM many WHERE path LIKE '001%'"),
        qr/Key Range: \["many\/001", "many\/002"\).*Files Read: 10\n/s, 'a prefix');
    like(explained("SELECT n FROM many WHERE path LIKE '%77' AND size < 50"),
        qr/Files Removed by Filter: 1990\n\s*Files Read: 10\n/, 'other conditions on a file');
    is(answer("SELECT (SELECT sum(n) FROM many WHERE path = '000' || g) FROM generate_series(1, 3) g"),
        "10\n20\n30", 'rescans with parameters');
    is(answer("SET plan_cache_mode = force_generic_plan; PREPARE p (text) AS SELECT count(*) FROM many WHERE path = \$1;"
        . "EXECUTE p ('0005'); EXECUTE p (NULL)"), "10\n0", 'a generic plan');
    is(answer("SELECT count(*) FROM (SELECT DISTINCT path FROM many) a JOIN many USING (path)"), 20000, 'paths repeat');
    is(answer("SELECT m FROM many m WHERE n = 3 AND line = 2 FOR UPDATE"), '(0003,2,20,3)', 'a whole row');
    is(answer("ANALYZE many; SELECT reltuples FROM pg_class WHERE relname = 'many'"), 20000, 'ANALYZE');
    my ($all, $one) = map { answer("EXPLAIN SELECT * FROM many $_") =~ /rows=(\d+)/ } '', "WHERE path = '1500'";
    ok(abs($all - 20000) < 2000 && abs($one - 10) < 4, 'estimates') or diag "$all, $one";
    like(answer("SET statement_timeout = 200; SELECT count(*) FROM generate_series(1, 1000000) g, "
        . "LATERAL (SELECT n FROM many WHERE n > g OFFSET 0) m"), qr/statement timeout/, 'cancel');

    answer("CREATE ROLE reader; CREATE VIEW few WITH (security_barrier) AS SELECT * FROM many WHERE n = 1;"
        . "GRANT SELECT ON few TO reader");
    is(answer("SET ROLE reader; SELECT count(*) FROM few WHERE 1 / (path::int - 2) <> 0"), 10,
        'a condition sees no path that a view hides');
};

subtest 'transactions' => sub {
    put_files('txn/a' => "a\n", 'txn/b' => "b\n", 'txn/d' => "d\n");
    define_table('txn', 'path text, value text', "prefix 'txn/', format 'lines'");
    my $values = "SELECT string_agg(value, '') FROM txn";
    is(answer("BEGIN; DELETE FROM kv WHERE key = 'txn/a'; UPDATE kv SET value = E'B\\nB' WHERE key = 'txn/b';"
        . "INSERT INTO kv VALUES ('txn/c', 'c'); $values; $values WHERE path IN ('a', 'c'); ROLLBACK; $values"),
        "BBcd\nc\nabd", 'own writes');
    my $session = $postgres->session;
    $session->ask('BEGIN; DECLARE c CURSOR FOR SELECT value FROM txn');
    put_files('txn/e' => "e\n");
    is($session->ask('FETCH ALL c; COMMIT'), "a\nb\nd\n", 'a cursor keeps its snapshot');
    $session->ask("BEGIN ISOLATION LEVEL SERIALIZABLE; $values");
    put_files('txn/f' => "f\n");
    is($session->ask($values), "abde\n", 'so does a transaction');
    like($session->ask("INSERT INTO kv VALUES ('seen', 'x'); COMMIT"), qr/40001/, 'SERIALIZABLE sees the new file');
    $session->close;

    like(answer($_), qr/ERROR:  foreign table "txn" (is read-only|does not allow)/, $_) for
        "INSERT INTO txn VALUES ('g', 'g')", "UPDATE txn SET value = ''", "DELETE FROM txn WHERE path = 'a'",
        "INSERT INTO txn VALUES ('g', 'g') ON CONFLICT DO NOTHING", 'TRUNCATE txn', 'COPY txn FROM STDIN',
        "SET check_function_bodies = off; SET row_security = off; COPY txn FROM STDIN;\ng\tg\n";
    like(answer("SELECT cairn_changes('txn')"), qr/cannot watch foreign table "txn"/, 'no changes');

    my (undef, $dump) = run_command([qw(pg_dump --include-foreign-data=cairn -t txn)]);
    is(answer("DROP FOREIGN TABLE txn;\n$dump\nRESET ALL; $values") =~ s/^\n+//r, 'abdef', 'a dump can be restored');
};

subtest 'options' => sub {
    my %errors = (
        q{header 'true'}                => qr/option "header" requires format 'csv'/,
        q{pattern '*'}                  => qr/option "pattern" requires format 'json', 'csv', 'jsonl' or 'lines'/,
        q{format 'json', include_hidden 'on'} => qr/option "include_hidden" requires option "pattern"/,
        q{format 'csv', delimiter '\t'} => qr/Write a tab as E'\\t'/,
        q{format 'csv', pattern '!old'} => qr/Leave files out with the option "exclude"/,
        q{format 'csv', pattern '{a,b}'} => qr/braces are not supported/,
        q{format 'csv', delimiter '"'}  => qr/must be different/,
        q{format 'csv', encoding 'x'}   => qr/invalid value for option "encoding"/,
        q{format 'csv', updatable 'on'} => qr/option "updatable" requires format 'raw' or 'json'/,
    );
    like(answer("CREATE FOREIGN TABLE o (a text) SERVER cairn OPTIONS ($_)"), $errors{$_}, $_) for sort keys %errors;
    define_table('o', 'a text, b text', "format 'lines'");
    like(answer('TABLE o'), qr/"a" and "b" .* both hold the text/, 'two columns for the line');
};

subtest 'IMPORT FOREIGN SCHEMA' => sub {
    put_files(
        'im/sales/2026-01.csv'  => "Order ID,Day,Total,Zip,Paid\n1,2026-01-02,5,01234,true\n",
        'im/sales/2026-02.csv'  => "Order ID;Day;Total;Zip;Paid;Note\r\n2;2026-02-03;1.5;99;FALSE;x\r\n",
        'im/sales/README'       => 'notes',
        'im/shop/people.csv'    => "name,city\nZo\xeb,K\xf6ln\n",
        'im/shop/prices-1.tsv'  => "1\t2.5\n",
        'im/shop/stock_01.csv'  => "item,count\nnut,3\n",
        'im/events/web.log'     => qq({"at":"2026-01-02T03:04:05Z","path":"/"}\n{"at":),
        'im/noisy/a.jsonl'      => qq({"n":1}\npanic\n),
        'im/syslog/kernel.log'  => "boot\n",
        'im/users/export.csv'   => "name\nAnn\n",
        'im/users/1'            => '{"name":"Ann"}',
    );
    my $columns = <<'END';
SELECT relname || ': ' || string_agg(attname || ' ' || atttypid::regtype, ', ' ORDER BY attnum)
FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE relnamespace = 'SCHEMA'::regnamespace AND attnum > 0 GROUP BY relname ORDER BY relname
END
    like(answer("CREATE SCHEMA im; IMPORT FOREIGN SCHEMA im FROM SERVER cairn INTO im OPTIONS (files 'split')"),
        qr/"im\/sales\/README".*"shop_people" reads text that is not UTF-8 as WIN1252/s, 'notices');
    is(answer($columns =~ s/SCHEMA/im/r) . "\n", <<'END', 'columns');
events: path_2 text, line bigint, at timestamp with time zone, path text
noisy: path text, line bigint, n bigint
sales: path text, line bigint, order_id bigint, day date, total numeric, zip text, paid boolean, note text
shop_people: path text, line bigint, name text, city text
shop_stock: path text, line bigint, item text, count bigint
shop_tsv: path text, line bigint, column1 bigint, column2 numeric
syslog: path text, line bigint, value text
users: id bigint, name text
END
    is(answer('SET client_min_messages = error; SELECT sum(total) FROM im.sales; SELECT path FROM im.events;'
        . 'TABLE im.shop_people; TABLE im.shop_stock; TABLE im.shop_tsv; TABLE im.syslog; TABLE im.noisy') . "\n", <<"END", 'rows');
6.5
/
people.csv|2|Zo\xc3\xab|K\xc3\xb6ln
stock_01.csv|2|nut|3
prices-1.tsv|1|1|2.5
kernel.log|1|boot
a.jsonl|1|1
END
    is(answer("SET client_min_messages = error; CREATE SCHEMA two;"
        . "IMPORT FOREIGN SCHEMA im LIMIT TO (shop_stock) FROM SERVER cairn INTO two;"
        . "IMPORT FOREIGN SCHEMA im LIMIT TO (syslog) FROM SERVER cairn INTO two OPTIONS (files 'whole');"
        . $columns =~ s/SCHEMA/two/r) =~ s/ \w+ text, .*//gr, "shop_stock:\nsyslog:", 'LIMIT TO');
    is(answer('SELECT key FROM two.syslog'), 'kernel.log', "files 'whole'");
    answer('CREATE SCHEMA three; IMPORT FOREIGN SCHEMA "im/syslog" FROM SERVER cairn INTO three');
    is(answer('SELECT key FROM three.syslog; SELECT path, line FROM three.syslog_rows'),
        "kernel.log\nkernel.log|1", 'by default the table of whole files keeps its name');

    put_files((map { ("rotated/$_" => "x\n") } qw(app.log app.log.1 db.log-20260102 db.log.pos)),
        map { ("rotated/app.log.$_" => gzipped("x\n")) } qw(2.gz 3.gz 4.xz 5.bz2));
    is(answer('IMPORT FOREIGN SCHEMA rotated FROM SERVER cairn INTO three; SELECT path FROM three.rotated_rows'),
        "app.log\napp.log.1\napp.log.2.gz\napp.log.3.gz\ndb.log-20260102", 'rotated logs are included');
};

# This comes last, because it leaves the cluster closed to anonymous clients.
subtest 'users' => sub {
    my %tokens = map { $_ => "$postgres->{folder}/$_.token" } qw(root web);
    my @as_root = ('--token-file', $tokens{root}, 'user');
    $cluster->cairn(qw(user add root --admin --save), $tokens{root});
    $cluster->cairn(@as_root, qw(add web --raw-prefix --read logs/web/ --read logs/hard --save), $tokens{web});
    $cluster->cairn(@as_root, qw(remove anonymous));
    my ($token) = read_bytes($tokens{web}) =~ /(\S+)/;
    define_table('logs', 'path text, value text', "prefix 'logs/', format 'lines'");
    answer("CREATE USER MAPPING FOR reader SERVER cairn OPTIONS (token '$token');"
        . 'GRANT SELECT ON logs, txn, everything TO reader');
    my $paths = "SET ROLE reader; SELECT string_agg(path, ' ') FROM";
    wait_until('the grants to apply', sub { answer("$paths txn") =~ /ERR_DENIED/ });
    is(answer("$paths logs"), 'hard.log web/c.log web/old/d.log', 'only the files that the user may read');
    is(answer("$paths everything"), 'logs/hard.log logs/web/c.log logs/web/old/d.log', 'without a prefix');
    like(answer("$paths logs WHERE path = 'a.log'"), qr/denied: "logs\/a.log" \(ERR_DENIED/, 'another file is refused');
    like(answer("GRANT SELECT ON kv TO reader; SET ROLE reader; SELECT value FROM kv WHERE key = 'logs/a.log'"),
        qr/denied: "logs\/a.log"/, 'a raw table names the key too');
    is(answer('CREATE SCHEMA own AUTHORIZATION reader; GRANT USAGE ON FOREIGN SERVER cairn TO reader; SET ROLE reader;'
        . "IMPORT FOREIGN SCHEMA logs FROM SERVER cairn INTO own OPTIONS (tables 'each', files 'split');"
        . 'SELECT DISTINCT path FROM own.web ORDER BY 1') =~ s/\nNOTICE.*//sr,
        "c.log\nold/d.log", 'IMPORT covers what the user may read');
};

done_testing;
