#!/usr/bin/perl
# Shows that `cairn export` and `cairn import` copy keys to text files and back. Files as people and
# spreadsheets save them are either read, or refused with the line number.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Encode qw(encode);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::FileShim qw(start_held);
use Cairn::Seed;
use Cairn::Standby;
use Cairn::Short qw(try_cairn);

my $folder  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1);
sub content { open my $in, '<:raw', $_[0] or return; local $/; return scalar <$in> }

# Imports the text below a prefix of its own. Returns (exit code, "key=value …", stderr).
my $number = 0;
sub import_text {
    my ($text, @options) = @_;
    my $prefix = 'import/' . ++$number . '/';
    open my $file, '>:raw', "$folder/in" or die;
    print $file $text;
    close $file;
    my ($exit, undef, $err) = try_cairn('import', '--prefix', $prefix, @options, "$folder/in");
    my (undef, $out) = try_cairn('scan', $prefix);
    return ($exit, join(' ', map { s/^\Q$prefix\E//r =~ s/\t/=/r } split /\n/, $out), $err);
}
sub takes {
    my ($text, $expected, $name, @options) = @_;
    my ($exit, $found, $err) = import_text($text, @options);
    is("$exit $found", "0 $expected", $name) or diag $err;
}
sub refuses {
    my ($text, $why, $name, @options) = @_;
    my ($exit, undef, $err) = import_text($text, @options);
    is($exit, 2, "$name is refused");
    like($err, $why, 'and it says why');
}

# --- Files as people save them
takes("key,value\na,1\nb,2\n", 'a=1 b=2', 'plain CSV');
takes("\xef\xbb\xbfKey;Value\r\na;1,5\r\nb;\"x;\"\"y\"\"\"\r\n;\r\n\r\n", 'a=1,5 b=x;"y"', 'a spreadsheet\'s, with its semicolons, byte order mark and empty rows');
takes("key\tvalue\na\t1", 'a=1', 'tabs, and no end of the last line');
takes("sep=;\r\nkey;value\r\na;1\r\n", 'a=1', 'the line that names the separator');
takes("Our keys;;\n;;\nkey;value;\na;1;\n", 'a=1', 'a title above');
takes("value,key\n\"two\r\nlines\",a\n", 'a=two\r\nlines', 'a value of two lines');
takes("name,age,town\nAda,36,London\n", 'Ada=London', 'chosen columns', '--key', 'name', '--value', 'town');
takes("key,value\nv,\n", 'v=', 'an empty value');
takes("key,value\ra,1\rb,2\r", 'a=1 b=2', 'lines as old Macs end them');
takes("key, value, mtime\na, 1, 2026-01-31T12:34:56+01:00\n  \nb, \" 2\", 2026-01-31\n", 'a=1 b= 2', 'spaces behind separators');
takes(qq({"key":"a","value":"1"}\r\n\r\n{"key":"b","value":"\\u00e4"}), "a=1 b=\xc3\xa4", 'JSON lines');
try_cairn(qw(put renewed new));
like(join(' ', try_cairn(qw(import --format csv -), { input => "key,value,expires_at\nrenewed,old,2001-01-01\n" })),
    qr/^0 0\n.*1 row is left out/s, 'a row that has expired is reported');
is((try_cairn(qw(get renewed)))[1], 'new', 'and does not delete its key');
takes("key,value,mode\na,1,755\n", 'a=1', 'a mode that lost its 0');
takes(qq({"key":"a","value":"1","mode":null,"mtime":null,"expires_at":null}\n), 'a=1', 'null for what is not set');
for my $time ('2026-12-24 03:00:00+00', '2026-12-24 03:00:00.25+00', '2026-12-24 08:30:00+0530', '20261224T030000Z') {
    takes("key,value,mtime\na,1,$time\n", 'a=1', "the time $time");
    my $found = decode_json((try_cairn('get', '-o', 'json', "import/$number/a"))[1])->{mtime};
    is($found, $time =~ /25/ ? '2026-12-24T03:00:00.250000Z' : '2026-12-24T03:00:00.000000Z', 'is kept');
}
refuses("key,value\na,1\nb,caf\xe9\n", qr/line 3 .*--encoding windows-1252/, 'Latin-1');
refuses(qq({"key":"a","value":"1"}\n{"key":"b","value":"caf\xe9"}\n), qr/line 2\b.*Latin-1/, 'Latin-1 in JSON');
for my $encoding ('UTF-16LE', 'UTF-16BE') {
    my ($text, $bytes) = ("\x{e4}\x{20ac}\x{1f600}" x 20_000, "\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80" x 20_000);
    my ($exit, $found) = import_text(encode($encoding, "\x{feff}key\tvalue\r\na\t$text\r\nb\t2\r\n"));
    ok("$exit $found" eq "0 a=$bytes b=2", "$encoding, with characters of all sizes across the reader's pieces");
    takes(encode($encoding, qq(\x{feff}{"key":"a","value":"1"}\r\n)), 'a=1', 'and as JSON lines');
}
my $wide = encode('UTF-16LE', "\x{feff}key,value\na,1");
refuses($wide . $_, qr/line 2 is not valid UTF-16LE.*cut off/, 'UTF-16 that is cut or damaged') for '2', "\x3d\xd8", "\x00\xde\n\0";
refuses(encode('UTF-16LE', "key,value\na,1\n"), qr/without a byte order mark/, 'UTF-16 that does not say so');
takes(encode('UTF-32LE', "\x{feff}key,value\na,1\n"), 'a=1', 'UTF-32');
takes("key;value\r\na;\x80 caf\xe9\r\n", "a=\xe2\x82\xac caf\xc3\xa9", 'Windows-1252', '--encoding', 'windows-1252');
like((import_text("key,value\na,caf\xc3\xa9\n", '--encoding', 'cp1252'))[2], qr/looks like UTF-8/, 'a wrong --encoding gets a warning');
takes("sep=;\rkey;value\ra;1\r", 'a=1', 'a named separator, and CR');
takes("key,value,uid\na,1,5.0\n", 'a=1', 'a whole number with a point');
refuses("key,value,Value\na,1,2\n", qr/two columns are named "value"/, 'a column that is there twice');
like((import_text(''))[2], qr/warning: .*no rows/, 'an empty file gets a warning');
refuses("\x1f\x8b\x08\0\xe9", qr/compressed.*zcat/, 'what gzip has packed');
refuses("PK\3\4\xe9", qr/workbook.*as CSV/, 'a workbook');
refuses(qq({"key":"a","value":5}\n), qr/line 1: the value is not a JSON string.*tostring.*\ncairn: nothing was stored\n\z/, 'a number');
refuses(qq({"key":"a","value_b64":"?"}\n), qr/line 1: value_b64 .*not valid base64/, 'wrong base64');
refuses("a,1\nb,2\n", qr/line 1: .*--key/, 'a table without names');
refuses("key,value,town\na,1,x\n", qr/column "town"/, 'a column too many');
refuses("key,value\na,1,5\n", qr/line 2: .*quotes/, 'a cell too many');
refuses("key,value\na,\"1\nb,2\n", qr/line 2: .*never closed/, 'an open quote');
refuses("key,value\n,1\n", qr/line 2: .*no key/, 'a row without a key');
refuses("key,value,mtime\na,1,yesterday\n", qr/line 2: mtime .*2026.*"yesterday"/, 'no time');
refuses(qq({"key":"a","value":"1"}\n{"key":"b","value":"1","expires_at":"2026-02-30"}\n), qr/line 2: expires_at .*"2026-02-30"/, 'no day');
refuses(qq({"key":"a","value":{"b":1}}\n), qr/line 1: /, 'a value that is no text');
refuses(qq([{"key":"a","value":"1"}]\n), qr/mput/, 'one document');
refuses(qq({"key":"a","value":"1"}\n{"key":\n), qr/line 2/, 'half a line');
my ($exit, $out, $err) = import_text("key,value\na,1\nb,2\n,3\nd,4\n");
like($err, qr/all rows before line 4 are stored; continue with --from-line 4/, 'what came before a wrong row is stored');
is($out, 'a=1 b=2', 'indeed');
takes("key,value\na,1\nb,2\n,3\nd,4\n", 'd=4', 'and one goes on behind it', '--from-line', 5);
($exit, $out) = import_text("key,value\na,1\n", '--check');
is("$exit $out", '0 ', '--check stores nothing');

# --- Round trips
my $prefix = 'there/';
try_cairn('mput', '--format', 'jsonl', { input => join '', map { "$_\n" } (
    qq({"key":"there/plain","value":"text"}), qq({"key":"there/a\\tb, \\"c\\"","value":" \\"quoted\\", with\\r\\nlines;\\n"}),
    qq({"key_b64":"dGhlcmUv/wA=","value_b64":"AP8N"}), qq({"key":"there/empty","value":""}), qq({"key":"there/nul","value":"a\\u0000b"})) });
try_cairn('import', '-', { input => qq({"key":"there/run","value":"x","mode":"0755","uid":5,"gid":6,"mtime":"2001-02-03T04:05:06.789Z"}\n{"key":"there/link","value":"run","mode":"0777","type":"symlink"}\n) });
sub state_of {
    return join "\n", map { my $one = decode_json($_); delete @$one{qw(version modified_at)}; JSON::PP->new->canonical->encode($one) } split /\n/, (try_cairn('scan', '-o', 'jsonl', $prefix))[1];
}
for my $format (qw(jsonl csv)) {
    is((try_cairn('export', "$folder/out.$format", $prefix))[1], "7\n", "exported as $format");
    is(join(' ', glob "$folder/out.$format.*"), '', 'whole, with nothing left beside it');
    my $before = state_of();
    try_cairn('del', '--prefix', $prefix);
    is((try_cairn('import', "$folder/out.$format"))[1], "7\n", 'imported again');
    my $after = state_of();
    $after =~ s/"mtime":"[^"]*",//g for 1 .. 2;
    $before =~ s/"mtime":"[^"]*",//g;
    is($after, $before, 'with values, modes and owners');
    is(decode_json((try_cairn('get', '-o', 'json', "${prefix}run"))[1])->{mtime}, '2001-02-03T04:05:06.789000Z', 'and times');
}
like((try_cairn('export', '-', $prefix))[1], qr/^\{"key":"there\/a/, 'to stdout');
is((try_cairn('export', '--format', 'xml', "$folder/x"))[0], 2, 'no such format');
{
    symlink "$folder/out.csv", "$folder/link" or die;
    unlink "$folder/out.csv";
    open my $old, '>', "$folder/out.csv" or die;
    close $old;
    try_cairn('export', '--format', 'csv', "$folder/link", $prefix);
    ok(-l "$folder/link" && -s "$folder/out.csv", "a link's target is replaced");
    is(system('mkfifo', "$folder/fifo"), 0, 'a fifo');
    open my $reader, '-|', 'cat', "$folder/fifo" or die;
    is((try_cairn('export', "$folder/fifo", $prefix))[0], 0, 'is written to');
    is(scalar(() = <$reader>), 7, 'and read');
    ok(-p "$folder/fifo", 'and stays one');
}

like(join(' ', (try_cairn('export', '/dev/full', $prefix))[0, 2]), qr/^1 .*local disk is full/, 'a full disk is no outage');

# --- Formulas
{
    srand 1;
    my @letters = (qw(' ' = + - @ 1 a " ;), ',', ' ', '\t', '\r', '\n', '\xfb');
    my $cell = sub { join '', map { $letters[rand @letters] } 0 .. rand 5 };
    my $other = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    $other->cairn('mput', { input => join '', "=key\t=1+1\n", map { $cell->() . "k\t" . $cell->() . "\n" } 1 .. 2000 });
    my (undef, $all) = $other->cairn('scan');
    for my $escapes (0, 1) {
        my (undef, $text, $said) = $other->cairn('export', '--format', 'csv', '-', ('--escape-formulas') x $escapes);
        like($text, qr/^'=key,'=1\+1,.*,true\r$/m, 'formulas are escaped' . ($escapes ? ' with the option too' : ''));
        is($said, '', 'without a warning');
        $other->cairn('del', '--prefix', '', '--yes');
        $other->cairn('import', '-', { input => $text });
        ok(length $all > 10_000 && ($other->cairn('scan'))[1] eq $all, 'import gives back the same keys and values');
    }
    $other->cairn('import', '-', { input => "key,value\r\nforeign,'=1+1\r\n" });
    is(($other->cairn(qw(get -o raw foreign)))[1], "'=1+1", 'a file without the column "escaped" keeps its apostrophes');

    # What an interrupted export of 0.7.0 leaves.
    for ([ part => "key,value\r\n=key,=1+1\r\n" ], [ 'part.of' => "csv\n" ]) {
        open my $file, '>', "$folder/old.csv.$_->[0]" or die "old.csv: $!";
        print $file $_->[1];
    }
    like(join(' ', $other->cairn('export', '--resume', "$folder/old.csv")), qr/^2 .*omit --resume/s, 'a part with live formulas is not resumed');
}

# --- Interrupted runs
my $many = 60_000;
try_cairn('mput', { input => join '', map { sprintf "many/%06d\tvalue, \\n%d\n", $_, $_ } 1 .. $many });
for my $format (qw(jsonl csv)) {
    my $path = "$folder/many.$format";
    my $export = start_held($cluster, '*.part', 100_000, 'export', $path, 'many/');
    $export->signal($format eq 'csv' ? 'KILL' : 'INT');
    is($export->stop('CONT'), $format eq 'csv' ? 'signal 9' : 1, "the export as $format ends early");
    ok(!-e $path, 'and leaves only a part');
    truncate "$path.part", (-s "$path.part") - 5;    # as after a full disk or a crash
    my $part = content("$path.part");
    for my $other (['there/'], ['m'], ['many/', '--format', $format eq 'csv' ? 'jsonl' : 'csv']) {
        like(join(' ', (try_cairn('export', '--resume', $path, @$other))[0, 2]), qr{^2 .*started as $format(?: --escape-formulas)? with the prefix "many/"}, "not with @$other");
    }
    ok(content("$path.part") eq $part, 'which leaves the part alone');
    my ($status, undef, $said) = try_cairn('export', '--resume', $path, 'many/');
    is($status, 0, "$format goes on");
    like($said, qr/later snapshot/, 'and says what that means');
    try_cairn('export', "$folder/whole.$format", 'many/');
    ok(content($path) eq content("$folder/whole.$format"), 'the file is as if nothing had been');
}
try_cairn('del', '--prefix', 'many/');
my $import = start_held($cluster, '*/many.csv', (-s "$folder/many.csv") / 2, 'import', "$folder/many.csv");
$import->signal('INT');
is($import->stop('CONT'), 1, 'an interrupted import fails');
my ($line) = $import->output =~ /--from-line (\d+)/;
ok($line && $line < 2 * $many, 'and says where to continue') or diag $import->output;    # two lines a row
is((try_cairn('import', '--from-line', $line, "$folder/many.csv"))[0], 0, 'an import goes on');
is((try_cairn('export', '-', 'many/'))[1] =~ tr/\n//, $many, 'all keys are there');

# --- Two exports into one file. The first has opened it, and waits for the paused node.
{
    my $path = "$folder/twice.jsonl";
    try_cairn('put', "twice/$_", 'v') for 1, 2;
    $cluster->pause(1);
    my $first = Cairn::Standby->start($cluster, qw(--timeout 120s export), $path, 'twice/');
    wait_until('the first export', sub { -s "$path.part.of" });
    for my $options ([], ['--resume']) {
        like(join(' ', (try_cairn(qw(--timeout 1s export), @$options, $path, 'twice/'))[0, 2]),
            qr/^5 .*another export into .* is in progress/, "a second export is refused (@$options)");
    }
    $cluster->resume(1);
    is($first->stop, 0, 'the first one finishes');
    is(content($path), (try_cairn(qw(export - twice/)))[1], 'with its rows');
}
done_testing;
