#!/usr/bin/perl
# Shows that the web page changes only what the user has edited. Line ends, byte order marks, unusual
# characters, the mode, the owner and the TTL stay. Binary and long values cannot be edited, and
# uploads store every byte. Internal keys are hidden, but the preview of an undo names a hard link.
#
# Tier: slow
use strict;
use warnings;
use utf8;
use Encode qw(encode_utf8);
use HTTP::Tiny;
use JSON::PP;
use Test::More;
use Cairn::Browser;
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(free_ports);
use Cairn::HistoryAdmin qw(must);
use Cairn::Mount;
use Cairn::Seed;

my $browser = Cairn::Browser->new or plan skip_all => 'chromium is not installed (make deps-doors)';

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 8 --http), "127.0.0.1:$port" ]);
my $at      = "http://127.0.0.1:$port";
my $http    = HTTP::Tiny->new(proxy => undef, http_proxy => undef);

sub call {
    my ($method, $path, $body) = @_;
    my $response = $http->request($method, "$at/v1/$path", { content => $body // '' });
    $response->{success} or die "$method $path: $response->{content}";
    return $response->{content} // '';
}
sub value { return call('GET', "kv?key=$_[0]"); }

sub attributes {
    my $record = decode_json(call('POST', 'read', encode_json({ keys => [@_], meta_only => \1 })))->{records}[0];
    return [ @{ $record->{attributes} }{qw(mode uid gid expires_at_us)} ];
}

# Stores a value with a mode, an owner and a TTL, and returns those.
sub put {
    my ($key, $value) = @_;
    call('PUT', "kv?key=$key", $value);
    call('POST', 'attributes', encode_json({ key => $key, attributes => { mode => 0640, uid => 12, gid => 34, ttl_ms => 3_600_000 } }));
    return attributes($key);
}

sub open_key {
    my ($key) = @_;
    $browser->js("location.hash = '$key'");
    $browser->wait_text('#key-title', $key);
    $browser->wait_text('.facts', 'mode 0640');
}

sub save { my ($key) = @_; $browser->press('Control+s'); $browser->wait_text('#notice', "Saved $key"); }

sub file {
    my ($name, $bytes) = @_;
    open my $out, '>:raw', my $path = $cluster->folder . "/$name" or die $!;
    print $out $bytes;
    close $out or die $!;
    return $path;
}

must($cluster, qw(history keep), '', qw(--for 1h));
call('PUT', "kv?key=$_", 'x') for '.cairn-locks/x/', '.cairn-xattrs/x/', '.profile';
$browser->open("$at/");
$browser->wait_text($_, '.profile') for '#entries', '#changes';
unlike($browser->js('document.body.innerText'), qr/\.cairn-/, 'internal keys are hidden');

$browser->js('location.hash = ".cairn-xattrs/"');
$browser->wait_text('#path', 'xattrs');
ok($browser->js('document.getElementById("delete-directory").hidden'), 'and their directories cannot be deleted');

my $checks = do { local (@ARGV, $/) = 't/lib/page_lines.js'; <> } =~ s/export default//r;
is_deeply($browser->js("import('/page/lines.js').then((lines) => ($checks)(lines, ${\ (1 + int rand 1e6)}))"), [], 'comparing, merging and line ends');

# Each value gets an X before its first character, and a Y after its last.
my %texts = (
    crlf    => "a\r\nb\r\n\r\nc",
    mixed   => "a\r\nb\nc\rd\n\r\ne\r\r\nf\n",
    blank   => "\n\n a \t\n\n",
    unusual => encode_utf8("a\x{a0} \x{a0}e\x{301}\x{85}\x{2028}\x{feff}\x{fffd}\x{1f600}\x{202e}\e[0m\x0c\x01\x7f\n"),
    long    => 'w' x 70_000 . "\r\n" . join('', map { "line $_ " . '.' x 90 . ($_ % 3 ? "\n" : "\r\n") } 1 .. 3000),
    empty   => '',
    bom     => "a\r\nb\r\n",
);
for my $key (sort keys %texts) {
    my $mark = $key eq 'bom' ? "\xef\xbb\xbf" : '';
    my $before = put($key, $mark . $texts{$key});
    open_key($key);
    $browser->tab_to('editor');
    $browser->press('Control+s');
    $browser->wait_text('#notice', 'no changes');
    $browser->press('Control+Home');
    $browser->type('X');
    $browser->press('Control+End');
    $browser->type('Y');
    save($key);
    ok(value($key) eq "${mark}X$texts{$key}Y", "$key: only the edited bytes change");
    is_deeply(attributes($key), $before, "$key: mode, owner and expiry stay");
}

open_key('bom');
$browser->tab_to('editor');
$browser->press('Control+End', 'Enter');
must($cluster, qw(ttl bom --set 2h));
my $renewed = attributes('bom');
save('bom');
is(value('bom'), "\xef\xbb\xbfXa\r\nb\r\nY\r\n", 'a new line ends like its neighbour, and a renewed TTL is no conflict');
is_deeply(attributes('bom'), $renewed, 'the renewed TTL stays');

# Deleting the b brings a CR and an LF together, which the editor must then show as one line end.
put('joined', "a\rb\n");
open_key('joined');
$browser->tab_to('editor');
$browser->press('Control+End', 'ArrowUp', 'Delete');
save('joined');
is_deeply([ value('joined'), @{ $browser->texts('#edit-state') } ], [ "a\r\n", '' ], 'after saving, nothing is left to save');

my %others = (binary => join('', map {chr} 0 .. 255), latin1 => "gr\xfc\xdfe\n", utf16 => "a\0b\0", huge => "line\n" x 300_000);
for my $key (sort keys %others) {
    put($key, $others{$key});
    open_key($key);
    $browser->press('Control+s');
    ok(!$browser->js('document.getElementById("editor").checkVisibility()') && value($key) eq $others{$key}, "$key: there is no editor") or die;
    $browser->wait_text('#preview-note', 'cannot be edited');
}
open_key('huge');
ok($browser->wait_text('#preview-note', 'the first 64 KiB of'), 'a part is marked as one');

call('PUT', 'kv/huge', 'theirs' x 200_000);
$browser->choose_files('Replace', file('mine', 'mine'));
$browser->activate('Upload and replace');
$browser->wait_response;
is(length value('huge'), 1_200_000, 'Replace does not replace a version that the page has not shown') or die;
$browser->wait_text('dialog .error', 'has changed');
$browser->press('Escape');
$browser->wait_text('#preview-text', 'theirs');

my $large  = generate { pack 'N', rand 2**32 } 2_300_000;
my $before = attributes('huge');
$browser->choose_files('Replace', file('large', $large));
$browser->activate('Upload and replace');
$browser->wait_text('#notice', 'Uploaded 1 file');
ok(value('huge') eq $large, 'a file of 9 MB replaces a value');
is_deeply(attributes('huge'), $before, 'which keeps its attributes');

$before = attributes('crlf');
$browser->choose_files('Upload', file('crlf', "new\r\n"), file('b&c 100%', $others{binary}), file('nothing', ''), file('raced', 'mine'));
$browser->wait_text('dialog', 'raced');
is_deeply($browser->texts('dialog td:last-child'), [ 'replaces 11 B', 'new', 'new', 'new' ], 'an upload says what it replaces');
call('PUT', 'kv/raced', 'theirs');
$browser->activate('Upload and replace');
$browser->wait_text('dialog .error', 'raced: the key has changed');
is_deeply([ map { value($_) } 'crlf', 'b%26c%20100%25', 'nothing', 'raced' ], [ "new\r\n", $others{binary}, '', 'theirs' ], 'and replaces nothing else');
is_deeply(attributes('crlf'), $before, 'the attributes stay');
$browser->press('Escape');

call('PUT', 'kv/linked', "one\n");
call('POST', 'attributes', encode_json({ key => 'linked', attributes => { mode => 0640 } }));
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
link $mount->path('linked'), $mount->path('second') or die "link: $!";
$mount->unmount;
open_key('second');
$browser->tab_to('editor');
$browser->press('Control+End');
$browser->type("two\n");
save('second');
is(value('linked'), "one\ntwo\n", 'a hard link stays one');
$browser->activate('Undo…');
$browser->wait_text('dialog', '- two');
like($browser->texts('dialog summary')->[0], qr/second and all its hard links/, 'and the preview of an undo names it');
$browser->press('Escape');

put('outage', 'a');
open_key('outage');
$browser->tab_to('editor');
$browser->press('Control+End');
$browser->type('b');
$cluster->stop(1);
$browser->press('Control+s');
ok($browser->wait_text('#key-error', 'The change may have been applied'), 'without a response, the page does not claim success');
$cluster->start(1);
$cluster->wait_ready;
save('outage');
is(value('outage'), 'ab', 'and the text can be saved later');
is_deeply($browser->exceptions, [], 'no exception');

done_testing;
