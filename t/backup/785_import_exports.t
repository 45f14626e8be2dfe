#!/usr/bin/perl
# Shows that `cairn import` reads back what real Consul and etcd have exported (exports/record made
# the samples), however the file was saved again. What it cannot store is named, and nothing stores
# base64 in place of a value without saying so.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Encode qw(decode encode);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use MIME::Base64 qw(decode_base64 encode_base64);
use Cairn::Cluster qw(bin free_ports run_command);
use Cairn::Mount qw(write_bytes);
use Cairn::Pages qw(read_page);
use Cairn::Short qw(try_cairn);

my $keys    = do './t/backup/exports/keys.pl' or die;
my %export  = map { $_ => read_page("t/backup/exports/$_.json") } qw(consul etcd etcd-lease etcd-limit);
my %wanted  = (consul => $keys->{common}, etcd => { %{ $keys->{common} }, %{ $keys->{etcd_only} } });
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4 --value-bytes 8MiB)]);

sub rows {
    my ($prefix) = @_;
    my %rows;
    my ($exit, $out, $err) = try_cairn('export', '-', $prefix);
    die "export $prefix: $exit $err" if $exit ne '0';
    for my $row (map { decode_json($_) } split /\n/, $out) {
        $row->{$_} = exists $row->{$_} ? encode('UTF-8', $row->{$_}) : decode_base64($row->{"${_}_b64"}) for qw(key value);
        $rows{ substr $row->{key}, length $prefix } = $row;
    }
    return \%rows;
}

# Imports the text below a prefix of its own. Returns (exit code, { key => value }, stderr, stdout).
my $number = 0;
sub import_text {
    my ($text, @options) = @_;
    my $prefix = ++$number . '/';
    my ($exit, $out, $err) = try_cairn('import', '--prefix', $prefix, @options, '-', { input => $text });
    my $rows = rows($prefix);
    return ($exit, { map { $_ => $rows->{$_}{value} } keys %$rows }, $err, $out);
}

sub takes {
    my ($text, $expected, $name, @options) = @_;
    my ($exit, $found, $err) = import_text($text, @options);
    is_deeply([ $exit, $found ], [ 0, $expected ], $name) or diag $err;
}

sub refuses {
    my ($text, $why, $name, @options) = @_;
    like(join(' ', (import_text($text, @options))[0, 2]), qr/^2 .*$why/s, "$name is refused");
}

# Runs `cat FILE | cairn …` as a job on a terminal. Returns the exit code and the output.
sub typed {
    my ($text, @words) = @_;
    my $file = tempdir(CLEANUP => 1) . '/input';
    write_bytes($file, $text);
    local @ENV{qw(SHELL CAIRN_ENDPOINTS)} = ('/bin/bash', $cluster->endpoints);
    return join ' ', (run_command([ 'script', '-qec', "set -m; cat $file | ${\ bin('cairn')} @words; exit \$?", '/dev/null' ]))[ 0, 1 ];
}

sub consul { my %in = @_; return JSON::PP->new->canonical->encode([ map { { key => $_, flags => 0, value => encode_base64($in{$_}, '') } } sort keys %in ]) }

# --- Real exports, also saved again
for my $format (qw(consul etcd)) {
    my $text = decode('UTF-8', $export{$format});
    my $crlf = $text =~ s/\n/\r\n/gr;
    takes($export{$format}, $wanted{$format}, "$format: as exported");
    my $rows = rows("$number/");
    is(join(',', grep { $rows->{$_}{directory} } sort keys %$rows), 'shop/,shop/empty folder/', "$format: folders are directories");
    takes(encode('UTF-8', $crlf), $wanted{$format}, "$format: CRLF");
    takes(encode($_, "\x{feff}$crlf"), $wanted{$format}, "$format: $_ with a byte order mark") for qw(UTF-8 UTF-16LE UTF-16BE);
    refuses(encode('UTF-16LE', $text), 'without a byte order mark', "$format: UTF-16 without the mark");
    takes(encode('UTF-16LE', $text), $wanted{$format}, '... unless it is named', qw(--encoding utf-16le));
    refuses(substr($export{$format}, 0, -20), 'cut off.*safe to repeat', "$format: a cut file");
    refuses($export{$format} =~ s/(AAECAwQF)/$1\n/r, 'line \d+: .*wrapped', "$format: a wrapped line");
    refuses($export{$format}, "pass --format $format", "$format: the other format",
        '--format', $format eq 'etcd' ? 'consul' : 'etcd');
    my ($exit, $found, $err, $out) = import_text($export{$format}, qw(--check -o json));
    is_deeply([ $exit, $found, decode_json($out)->{rows} ], [ 0, {}, scalar keys %{ $wanted{$format} } ], "$format: --check counts, and stores nothing");
}
refuses($export{consul} =~ s/\xc3\xa9/\xe9/r, 'line \d+ is not UTF-8', 'Latin-1');

# --- Consul's flags
try_cairn(qw(import --prefix flags/ -), { input => $export{consul} });
sub flags { my $rows = rows('flags/'); return { map { $_ => $rows->{$_}{xattrs}{'user.consul.flags'} } grep { $rows->{$_}{xattrs} } keys %$rows } }
is_deeply(flags(), $keys->{consul_flags}, 'flags become an extended attribute, with all 64 bits');
try_cairn(qw(import --prefix flags/ -), { input => $export{consul} =~ s/"flags": 42/"flags": 0/r });
is(join(',', keys %{ flags() }), 'shop/bytes', 'a later import removes flags that are gone');

# --- Entries without their document, as `jq -c` prints them
my %lines = (consul => join('', map {"$_\n"} $export{consul} =~ s/\n\s*//gr =~ /(\{"key".*?"\})/g),
    etcd => join '', map {"$_\n"} $export{etcd} =~ /(\{"key".*?\})/g);
for my $format (qw(consul etcd)) {
    takes($lines{$format}, $wanted{$format}, "$format: as lines", '--format', $format);
    like(typed($lines{$format}, @$_), qr/^2 .*--format $format/s, "$format: @$_ refuses the lines")
        for [qw(import -)], [qw(import --format jsonl -)], [qw(mput --format jsonl)];
    like(typed($export{$format}, qw(mput --format json)), qr/^2 .*--format $format/s, "$format: mput refuses the export");
}
like(typed(consul(pool => 5), qw(mput --format json)), qr/^2 .*base64/, 'also if all numbers are small');
is((try_cairn('get', 'pool'))[0], 3, '... and stores nothing');
my $decoded = qq({"key":"a","flags":0,"value":"true"}\n{"key":"shop/db1","create_revision":2,"mod_revision":2,"value":"5432"}\n);
takes($decoded, { a => 'true', 'shop/db1' => 5432 }, 'a script may have decoded the entries');
like(join(' ', (try_cairn(qw(mput --format jsonl), { input => $decoded }))[0, 2]), qr/^0 .*warning: .*base64/, '... and gets a warning');
takes(qq({"key":"a","flags":1,"value":"not base64"}\n{"header":{},"key":"b","value":"2"}\n), { a => 'not base64', b => 2 }, 'rows that only resemble an entry');

# --- etcd's leases, pages and leading slash
my ($exit, $found, $err, $out) = import_text($export{'etcd-lease'});
is_deeply([ $exit, $found ], [ 1, { 'services/list' => 'always' } ], 'a key with a lease is left out, and the import fails');
like($err, qr{lease: services/web1: .*--accept}s, '... naming the key');
takes($export{'etcd-lease'}, { 'services/list' => 'always' }, '... unless that is accepted', '--accept', 'acl,lease');
refuses($export{'etcd-limit'}, 'incomplete.*--limit', 'an export with --limit');
takes($export{'etcd-limit'} . $export{etcd}, $wanted{etcd}, 'several pages');
refuses('{"header":{"revision":3},"count":2}', '--count-only', 'an export with --count-only');
like(join(' ', (import_text($export{etcd} =~ s/,"value":"[^"]*"//gr, '--check'))[0, 3]), qr/^1 keys-only\t/, 'one with --keys-only fails the check');
refuses('', 'empty', 'the output of a failed export', qw(--format etcd));
refuses("\0" x 16 . "\xed\xda\x0c\xed\2\0\0\0", 'snapshot of etcd', 'a snapshot');
like((import_text($export{etcd}))[2], qr/warning: .*%E; --strip-prefix/, 'a leading slash gets a warning');
($exit, $found, $err) = import_text($export{etcd}, qw(--strip-prefix /));
is_deeply([ $exit, $found ], [ 1, { 'registry/a' => 'rooted' } ], '--strip-prefix removes it');
like($err, qr{outside: shop/pool}, '... and names the keys that lack it');

# --- Consul's locks, and a key that occurs twice
for my $flags (qw(3304740253564472344 16210313421097356768)) {
    my $text = consul('cron/.lock' => '', up => 1) =~ s/"flags":0/"flags":$flags/r;
    ($exit, $found, $err) = import_text($text);
    is_deeply([ $exit, $found ], [ 1, { up => 1 } ], "a key with the flags $flags is left out");
    like($err, qr{lease: cron/\.lock: .*lock}, '... and is named as a lock');
}
my %twice = (
    'two values' => consul(url => 'shop', map { $_ => 1 } 1 .. 100) . consul(url => 'mail'),
    'two flags'  => consul(url => 'shop') . consul(url => 'shop') =~ s/"flags":0/"flags":1/r,
    'etcd'       => '{"header":{},"kvs":[{"key":"dXJs","value":"c2hvcA=="},{"key":"dXJs"}]}',
);
for my $case (sort keys %twice) {
    like(join(' ', (import_text($twice{$case}, '--check'))[0, 3]), qr/\A1 duplicate\turl\t.*\n\z/, "a key twice fails the check: $case");
    ($exit, $found) = import_text($twice{$case});
    is("$exit $found->{url}", '1 shop', '... and the import, which does not overwrite the first');
}

# --- What does not fit
my $misfits = consul('k' x 512 => 1, '.cairn-links/1' => 1, huge => 'x' x (8 << 20 | 1), fits => 'y' x (8 << 20));
($exit, $out) = try_cairn(qw(import --check -), { input => $misfits });
is("$exit " . join(' ', $out =~ /^(\S+\t\S{1,6})/mg), "1 reserved\t.cairn too-large\thuge long-path\tkkkkkk", '--check lists the misfits');
($exit, $out) = try_cairn(qw(import --check -o json -), { input => $misfits });
is(join(' ', map { $_->{kind} } @{ decode_json($out)->{problems} }), 'reserved too-large long-path', '... also as JSON');
($exit, $out, $err) = try_cairn(qw(import -), { input => $misfits });
is("$exit $out" . join(' ', $err =~ /^cairn: (\S+): /mg), "1 1\nreserved too-large long-path", 'the import names the same ones');
ok((try_cairn(qw(get fits)))[1] eq 'y' x (8 << 20), '... and stores the rest');
like(join(' ', (import_text('[{"key":"a\ufffd","flags":0,"value":""}]'))[0, 2]), qr/^1 .*garbled/, 'a key that Consul could not export');
refuses($export{consul}, '--from-line does not apply', 'an option of tables', qw(--from-line 2));
refuses($export{consul}, 'not one of long-path', 'an unknown kind', qw(--accept all));
my ($closed) = free_ports(1);
is((run_command([ bin('cairn'), qw(--timeout 1s --endpoints), "127.0.0.1:$closed", qw(import --check -) ], input => $export{consul}))[0],
    5, '--check fails if the configured cluster does not answer');
done_testing;
