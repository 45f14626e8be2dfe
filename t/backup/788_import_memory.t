#!/usr/bin/perl
# Shows that `cairn import` ends with a clear error if a record does not fit in its memory, in every
# format. The limit rises until the record fits, so that each copy of it is the one that fails. No
# limit may cause a crash or a wrong value. --from-line skips such a record.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Encode         qw(encode);
use File::Temp     qw(tempdir);
use MIME::Base64   qw(encode_base64);
use Cairn::Cluster qw(bin run_command);

my $cluster   = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $directory = tempdir(CLEANUP => 1);
my $path      = "$directory/input";

sub save {
    open my $file, '>:raw', $path or die "$path: $!";
    print $file @_;
    close $file or die "$path: $!";
}

sub limited {
    my ($mib, @arguments) = @_;
    return run_command([ 'prlimit', '--core=0', '--data=' . ($mib << 20), bin('cairn'), '--endpoints', $cluster->endpoints, @arguments ],
        timeout => 200);
}

sub get { return ($cluster->cairn('get', @_))[1] }

# Each has the key "a", and then the key "b" on line 3.
my %formats = (
    jsonl     => qq({"key":"a","value":"1"}\n\n{"key":"b","value":"%s"}\n),
    jsonl_b64 => qq({"key":"a","value":"1"}\n\n{"key":"b","value_b64":"%s"}\n),
    csv       => qq(key,value\na,1\nb,"%s"\n),
    csv_b64   => qq(key,value,value_b64\na,1,\nb,,%s\n),
    csv_utf16 => qq(key,value\na,1\nb,%s\n),
    consul    => qq([\n{"key":"a","flags":0,"value":"MQ=="},\n{"key":"b","flags":0,"value":"%s"}]),
    etcd      => qq({"kvs":[\n{"key":"YQ==","value":"MQ=="},\n{"key":"Yg==","value":"%s"}]}),
);
my $value = '0123456789' x 1_000_000;
for my $name (sort keys %formats) {
    my $is_export = $name =~ /consul|etcd/;
    my $text      = sprintf $formats{$name}, $is_export || $name =~ /b64/ ? encode_base64($value, '') : $value;
    save($name =~ /utf16/ ? encode('UTF-16', $text) : $text);
    my $advice = $is_export ? 'safe to repeat' : 'continue with --from-line 3';
    my ($exit, undef, $err) = limited(12, 'import', '--check', $path);
    like("$exit $err", qr/\A5 cairn: line 3: out of memory.*\n\z/, "$name: --check");
    for (my $mib = 12; $mib < 200; $mib += 8) {
        ($exit, undef, $err) = limited($mib, 'import', '--prefix', "$name/", $path);
        last if $exit eq '0';
        my $in_parser  = qr/line 3: out of memory.*\n.*$advice/;
        my $in_library = qr/out of memory.*\n(\z|.*(safe to repeat|--from-line [23]))/;
        like("$exit $err", $mib == 12 ? qr/\A5 cairn: $in_parser/ : qr/\A5 cairn: ($in_parser|$in_library)/, "$name: $mib MiB");
        is(get("$name/a"), 1, 'the earlier row is stored') if !$is_export;
    }
    ok($exit eq '0' && get("$name/b") eq $value, "$name: the first success has stored the whole value");
}

my $huge = $value x 6;
my ($row, $last) = (qq({"key":"b","value":"$huge"}), '{"key":"c","value":"3"}');
for ([ 'jsonl', "{}\n$row\n$last\n" ], [ 'first', "$row\r\n\r\n$last" ], [ 'cr', "{}\r{}\r$last\r" ],
    [ 'csv', qq(key,value\nb,$huge"\nc,3\n) ], [ 'quoted', qq(key,value\nb, "$huge""\nd,4"\nc,3\n) ])
{
    my ($name, $text) = @$_;
    save($text);
    is(join('|', limited(40, 'import', '--from-line', 3, '--prefix', "skip-$name/", $path), get("skip-$name/c")),
        "0|1\n||3", "$name: --from-line stores only the last row");
}

for ([ 'a line of 200 MB', '{"key":"k","value":"', 'x' x 100 ], [ 'a header of many cells', 'key', ',' x 20 ],
    [ 'a line of many objects', '{"key":[', '{},' ])
{
    my ($name, $start, $piece) = @$_;
    save($start, $piece x 2_000_000);
    my ($exit, $out, $err) = limited(150, 'import', $path);
    like("$exit $out$err", qr/\A5 0\ncairn: line 1: out of memory.*\ncairn: nothing was stored\n\z/, $name);
}
my ($exit, undef, $err) = limited(150, 'txn', $path);
like("$exit $err", qr/\A5 cairn: out of memory.*\n\z/, 'other commands do not panic either');

save($value x 20);
is((limited(150, qw(import --prefix tree/), $directory))[0], 0, 'a directory may have a file that exceeds the memory');
done_testing;
