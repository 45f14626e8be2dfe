#!/usr/bin/perl
# Usage: t/fuzz/samples.pl DIRECTORY
#
# Writes sample inputs to DIRECTORY/TARGET/NAME. The fuzzers start from them, and 249_samples.t runs
# them. A sample whose name begins with "bad_" must be refused, and any other must be accepted. Add a
# sample for each fault that a fuzzer finds.
use strict;
use warnings;
use Encode qw(encode);
use File::Path qw(make_path);
use MIME::Base64 qw(encode_base64 encode_base64url);

my $directory = shift // die "usage: $0 DIRECTORY\n";

sub sample {
    my ($name, @content) = @_;
    make_path("$directory/$name" =~ s{/[^/]*$}{}r);
    open my $file, '>:raw', "$directory/$name" or die "$directory/$name: $!\n";
    print $file @content;
    close $file or die "$directory/$name: $!\n";
}

# --- Backups. The formats are in fuzz_backup.c and src/tools/backup/backup_layer.h.

use constant { VALUE => 1, GONE => 2, USERS => 3, NAME => 4, FENCES => 5, SETTINGS => 6,
    ABSORBED => 7, COUNT => 8, COUNT_GONE => 9, PATCH => 10, SPARSE => 11, BROKEN => 12,
    HOLE => 1 << 63 };

sub file {
    my ($name, $content, %with) = @_;
    return pack('C/a C v', $name, $with{flags} // 0, $with{filler} // 0) . "$content\n--\n";
}

sub record {
    my ($kind, $key, $body) = @_;
    my $may_skip = $kind >= FENCES && $kind != PATCH && $kind != SPARSE ? 1 : 0;
    return pack('C C v V', $kind, $may_skip, length $key, length $body) . $key . $body;
}

sub value {
    my ($kind, $key, $size, %with) = @_;
    my @attributes = (63, $with{mode} // 0644, 0, 7, $with{flags} // 0, 0, 1, 2);
    return record($kind, $key,
        pack('Q<4 V6 Q<*', 5, 6, 0, $size, @attributes, 8, 9, @{ $with{ranges} // [] }));
}

# Returns both files. A layer's id is its number, and layer 1 is full.
sub layer {
    my ($name, $records, %with) = @_;
    my @numbers = split /-/, $name;
    my ($first, $number) = @numbers[ 0, -1 ];
    my $values = "values of layer $number";
    my %count;
    $count{ ord $_ }++ for @$records;
    my $added = 0;
    $added += $count{$_} // 0 for VALUE, NAME, PATCH, SPARSE;
    my $head = pack('a16 V2 Q<2 a16 Q< a64',
        'cairn backup', 2, $first == 1 ? 1 : 2, $number, $first - 1, 'id', $number, 'cairn');
    my $end = record(0, '', pack('Q<7 V Q<2 V',
        $number, $added, 0, 5, $added, $count{ +GONE } // 0, length $values, 1 | 8 | 32, 0, 0, 88));
    return file("$name.keys", join('', $head, @$records, $end), %with)
        . file("$name-0000000000000001.values", $values);
}

my $program = pack 'V12 V/a V4', 1, (0) x 4, 1, (0) x 6, 'a', (0) x 4;    # one field
my $inode  = '.cairn-links/0000000000000007';
my $xattrs = '.cairn-xattrs/00000010/';
my $index  = encode_base64(pack('Q< V (V/a)*', 1, 5, 'by_a', '', 't/', $program), '');
my $full   = layer('000001', [ value(VALUE, 'a', 9), value(VALUE, 'b', 0) ]);
my @patch  = value(PATCH, 'a', 12, ranges => [ 1, 2, 8, 4 ]);
my @many   = map { value(VALUE, "key$_" . 'x' x 100, 3) } 10 .. 27;

sample 'backup/all_kinds', $full, layer('000002', [
    record(USERS,    '', "\x0a\x05\x0a\x03bob"),
    record(SETTINGS, '', qq({"indexes":[{"definition_b64":"$index"}]})),
    value(VALUE, $inode, 4, flags => 0x10),
    value(COUNT, "$inode.names", 1),
    value(VALUE, $xattrs, 8),
    value(NAME, 'link', 0, mode => 0150010),
    record(BROKEN, '', "\1lost"),
    record(FENCES, '', pack('(Q< v/a)*', 3, $inode, 4, 'a', 5, 'link')),
]);
sample 'backup/patches', $full,
    layer('000002', [ record(COUNT_GONE, "$inode.names", ''), @patch, record(GONE, 'b', '') ]),
    layer('000003', [ value(SPARSE, 'a', 99, ranges => [ 2, 3, 10, HOLE | 89 ]) ]);
sample 'backup/merged', $full, layer('000002', \@patch),
    layer('000002-000003', [ record(ABSORBED, '', pack 'Q<', 2), @patch ]), layer('999999', []);
sample 'backup/crashed', $full, map { file($_, 'x') } qw(keys.part merge.part remove.part lock
    .reserve.part 000002-0000000000000001.values 000003-0000000000000001.values.part);
sample 'backup/two_blocks', layer('000001', \@many, filler => 65_000);
sample 'backup/bad_first_block', $full, layer('000002', \@many, filler => 65_300, flags => 2);
sample 'backup/bad_key_order',
    layer('000001', [ value(VALUE, 'b', 1), record(FENCES, '', ''), value(VALUE, 'a', 1) ]);
sample 'backup/bad_order_after_gap', layer('000001', [ value(VALUE, 'b', 1), record(0, '', ''),
    @many[ 0 .. 8 ], record(FENCES, '', ''), value(VALUE, 'a', 1) ], filler => 65_000);
sample 'backup/bad_count_with_hole', $full,
    layer('000002', [ value(SPARSE, "$inode.names", 1, ranges => [ 0, HOLE | 1 ]) ]);
sample 'backup/bad_users_with_key', $full, layer('000002', []),
    layer('000003', [ record(USERS, 'a', '') ]);
sample 'backup/bad_huge_value', layer('000001',
    [ value(SPARSE, 'a', 1 << 63, ranges => [ 0, HOLE | 1 << 62, 1 << 62, HOLE | 1 << 62 ]) ]),
    layer('000002', []);
sample 'backup/bad_huge_xattrs',
    layer('000001', [ value(SPARSE, $xattrs, 1 << 60, ranges => [ 0, HOLE | 1 << 60 ]) ]);

# --- Logs. The input is described in fuzz_log.c.

sample 'log/no_groups', "\x0f";

# --- Invitations

sub crc32c {
    my $sum = 0xffffffff;
    for my $byte (unpack 'C*', shift) {
        $sum ^= $byte;
        $sum = $sum >> 1 ^ ($sum & 1) * 0x82f63b78 for 1 .. 8;
    }
    return $sum ^ 0xffffffff;
}

my $members = '"endpoints":"db1:7400,[::1]:7401,10.0.0.1:1","cluster":"00ff","ca":"a\n",'
    . '"cert":"b","key":"c","from":1,"until":5000000000';
my $body = qq({"name":"db2","address":"db2:7400","https":true,$members});
sample 'invitation/node',   $body;
sample 'invitation/client', qq({"name":"bob",$members});
sample 'invitation/pasted', 'run: cairn join cairn_invite_',
    encode_base64url(pack('C V V', 1, length $body, crc32c($body)) . $body) =~ s/(.{60})/$1\r\n/gr;

# --- Imports. The first byte is described in fuzz_import.c.

sample 'import/jsonl', "\0", <<'END';
{"key":"a","value":"\u00e4\n","mode":"0644","uid":1,"gid":2.0,"mtime":"2026-01-31T12:34:56.5Z"}
{"key_b64":"/w==","value_b64":"AP8=","type":"symlink","link":"00000000000000a1","other":1}
{"key":"d/","value":"","directory":true,"xattrs":{"user.a":"b"},"expires_at":"2030-01-01 10:00+02"}
END
sample 'import/csv', "\0", <<'END';
A title
key,value,mode,uid,modified_at,directory,xattrs,escaped
a,"x,""y""
z",644,5.0,2026-01-31,no,"{""user.a"":""b""}",
'=b,'-1+1,,,"Sat, 31 Jan 2026 12:34:56 GMT",,,true
END
sample 'import/columns', "\x1a", "sep=;\r\nid; text; more\r\n\xe4; \"b\" ;c\r\n";
sample 'import/utf16',   "\0", encode('UTF-16', "key\tvalue\ra\t\x{1f600}\r");
sample 'import/consul',  "\0", '[{"key":"\ud83d\ude00","flags":7,"value":"MTI=","Session":null}]';
sample 'import/etcd', "\0", '{"header":{"x":[[],{}]},"kvs":[{"key":"YQ==","value":"MTI=",',
    '"lease":"7","create_revision":1,"mod_revision":2}],"more":false,"count":1}';
sample 'import/document', "\5", '{"a":[-1.5e3,true,null],"b":"\u00e4\t"}';
sample 'import/xattr_with_nul', "\0", '{"key":"a","value":"","xattrs":{"user.a":"b\u0000"}}';
sample 'import/early_year', "\0", "key,value,mtime\na,b,0001-01-01T00:00:00Z\n";
sample 'import/high_separator', "\0", "sep=\xa7\nkey\xa7value\na\xa7b\n";
sample 'import/bad_split_character', "\0", "key,value,uid,gid\na,b,\xc3,\xa4\n";

# --- Configuration files

sample 'config/cluster', <<'END';
# A comment
name = n1
data = "/srv/a #1"  # quoted
listen = 0.0.0.0:7400
bootstrap = n1=localhost:7400, n2=[::1]:7401,
TLS-CA = 'ca'
tls-cert = “cert”
tls-key = key;
http = [::]:7480
http-tls = on
END
sample 'config/quantities', <<'END';
standalone = yes
data = /var/lib/cairn/cairnd
listen = 127.0.0.1:7400
http = 127.0.0.1:7480
partitions = 16
log-level = Warning
log-bytes = 1.5MiB
heartbeat-ms = 50ms
keep-replaced = 1.5h
shares = watches=1000,writes=128
END
sample 'config/join', "\xef\xbb\xbfname=n4\r\ndata=d\r\njoin=a:1,b:2\r\nadvertise=c:3\r\n";
sample 'config/in_process', "in-process = 3\ndata = d\nhttp = 127.0.0.1:9\n";
sample 'config/client', <<'END';
export CAIRN_ENDPOINTS=a:1,b:2 # a comment
CAIRN_TLS_CA="my ca"
CAIRN_TLS_CERT='/cert'
CAIRN_TLS_KEY=key
CAIRN_TOKEN_FILE=token
END
sample 'config/quoted_quotes', qq(standalone = yes\ndata = "'d'"\nzone = 'a" #b'\n);
sample 'config/bad_member_data', "in-process = 3\ndata = ", 'd' x 4000;
sample 'config/bad_member_http', "in-process = 3\ndata = d\nhttp = 127.", '0' x 249, ':9';
