#!/usr/bin/perl
# Shows history on the web page, in a browser: the changes in a directory, a key's versions, the
# difference that a change made, deleted keys, and data that looks like markup. CAIRN_PICTURES=DIR
# saves screenshots.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Browser;
use Cairn::Cluster qw(free_ports);
use Cairn::Short qw(cairn);

my $browser = Cairn::Browser->new or plan skip_all => 'chromium is not installed (make deps-doors)';

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(nodes => 1, start => 0);
$cluster->start(1, '--http', "127.0.0.1:$port");
$cluster->wait_ready;

sub texts { return $browser->texts(@_); }
sub wait_rows { my ($count) = @_; return $browser->wait_for("$count changes", "document.querySelectorAll('#changes details').length === $count"); }

# Opens the newest change, and returns the lines of its difference, or the text in its place.
sub difference {
    $browser->js('document.querySelector("#changes summary").click()');
    $browser->wait_text('#changes [open]', 'transaction');
    return texts('#changes [open] .difference > *, #changes [open] .body > p:first-child');
}

cairn('history', 'keep', 'kept/', '--for', '1h');
cairn('put', 'other/a', '1');
my @lines = map {"line $_\n"} 1 .. 20;
cairn('put', 'kept/app.conf', join '', @lines);
splice @lines, 9, 1, "<img src=x onerror=window.evil=1>\n", "port = 80\n";
cairn('put', 'kept/app.conf', join '', @lines);
cairn('put', 'kept/<b>gone', 'old');
cairn('del', 'kept/<b>gone');

$browser->open("http://127.0.0.1:$port/#other/");
$browser->wait_for('the hint', 'document.getElementById("history-text").textContent.includes("cairn history keep")');
pass('a directory without history says how to turn it on');

$browser->js('location.hash = "kept/"');
wait_rows(4);
is_deeply(texts('#changes .what'), [ 'deleted <b>gone', 'created <b>gone', 'changed app.conf', 'created app.conf' ], 'the changes, newest first');
like(texts('#changes .author')->[0], qr/^login:/, 'with their author');
is_deeply(difference(), ['- old'], 'the value of a deleted key');
like(texts('#changes [open] p')->[0], qr/transaction [0-9a-f]+-\d+$/, 'and the transaction to undo');

$browser->js('document.querySelector("#entries a").click()');
wait_rows(2);
is_deeply(texts('#key-title, #changes .what'), [ 'kept/app.conf', 'changed', 'created' ], 'an open key shows its versions');
is_deeply(difference(),
    [ "\x{2026}", (map {"  line $_"} 7 .. 9), '- line 10', '+ <img src=x onerror=window.evil=1>', '+ port = 80', (map {"  line $_"} 11 .. 13), "\x{2026}" ],
    'a difference, with three lines of context');
is($browser->js('document.querySelectorAll("img, #history b").length'), 0, 'no data became markup');
$browser->js('document.getElementById("history").scrollIntoView()');
$browser->picture('history');

cairn('put', 'kept/many', $_) for 1 .. 30;
cairn('put', 'kept/many', "\xff\xfe");
$browser->js('document.getElementById("close-key").click()');
wait_rows(25);
is_deeply(difference(), ['The value is not text.'], 'a binary value is not compared');
$browser->js('document.getElementById("older").click()');
wait_rows(35);
ok($browser->js('document.getElementById("older").hidden'), 'older changes, up to the first');

done_testing;
