#!/usr/bin/perl
# Shows the web page in a browser. It covers nodes, partitions, charts and what the cluster survives,
# paging through a directory of 10,000 keys, keys and values that are binary or look like markup, a
# phone's screen width, and a killed node, which must show within two seconds. CAIRN_PICTURES=DIR
# saves screenshots.
#
# Tier: slow
use strict;
use warnings;
use utf8;
use JSON::PP ();
use Test::More;
use Time::HiRes qw(time);
use Cairn::Browser;
use Cairn::Cluster qw(run_command wait_until free_ports);
use Cairn::Timing qw(timing_ok);

my $browser = Cairn::Browser->new or plan skip_all => 'chromium is not installed (make deps-doors)';
binmode $_, ':utf8' for Test::More->builder->output, Test::More->builder->failure_output;

my @ports = free_ports(3);
my $cluster = Cairn::Cluster->new(start => 0);
$cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;
my $at = "http://127.0.0.1:$ports[0]";

my $lines = join '', (map { sprintf "folder/%05d\tvalue %d\n", $_, $_ } 0 .. 9999), (map { "users/$_/profile\tx\n" } 1 .. 3),
  "<img src=x onerror=window.evil=1>\t<script>window.evil = 2</script><b>bold</b>\n", 'k' x 511 . "\tlong\n", "notes/\xc3\xa4 \xe2\x80\xae \xe6\xbc\xa2\tgr\xc3\xbc\xc3\x9fe\n";
$cluster->cairn('mput', { input => $lines });
run_command([ 'curl', '-sS', '-T', '-', "$at/v1/kv?key=bytes/%00%FF" ], input => join '', map { chr } 0 .. 255);

sub click { $browser->js("[...document.querySelectorAll('button, a')].find((one) => one.textContent === " . JSON::PP->new->allow_nonref->encode($_[0]) . ').click()') }
sub rows  { $browser->js('[...document.querySelectorAll("#entries tr td:first-child")].map((cell) => cell.textContent)') }

$browser->open($at =~ s{//}{//ann\@}r . '/');
ok($browser->wait_for('nodes', 'document.querySelectorAll(".node").length === 3'), 'the URL may name a user');

$browser->open('about:blank');
$browser->open("$at/");
$browser->wait_for('the state', 'document.getElementById("state").textContent === "healthy"');
is($browser->js('document.querySelectorAll(".node").length'), 3, 'three nodes');
is($browser->js('document.querySelectorAll("#partitions i").length'), 128, '128 partitions');
is($browser->js('document.querySelectorAll("#partitions .none").length'), 0, 'each with a primary');
$browser->wait_for('keys', 'document.querySelector("#entries tr")');
is_deeply(rows(), [ '<img src=x onerror=window.evil=1>', 'bytes/', 'folder/', 'k' x 511, 'notes/', 'users/' ], 'keys and folders, as text');
ok($browser->wait_text('#survives', 'The cluster can lose any 1 node'), 'what the cluster survives');
$browser->picture('page');

click('Cluster');
$browser->wait_for('load', '/Writes\s*\d/.test(document.getElementById("nodes").innerText)');
for my $chart ('rate', 'latency') {
    wait_until("the $chart to be drawn", sub {
        $cluster->cairn('mput', { input => join '', map {"users/1/$_\tx\n"} 1 .. 200 });
        return $browser->js(qq{[...document.querySelectorAll("#$chart-chart path")].some((line) => /L\\S+ \\d\\d?\\./.test(line.getAttribute("d")))});
    }, 60);
    is($browser->js(qq{document.querySelectorAll("#$chart-chart path").length}), 3, "the chart of the $chart has a line for each node, and shows the load");
}
$browser->picture('cluster');
click('Keys');

click('<img src=x onerror=window.evil=1>');
$browser->wait_for('a value', 'document.getElementById("editor").value.includes("bold")');
is($browser->js('document.getElementById("editor").value'), '<script>window.evil = 2</script><b>bold</b>', 'a value is text, too');
is($browser->js('window.evil ?? null'), undef, 'nothing of it ran');
is($browser->js('document.querySelectorAll("img, b b, textarea *").length'), 0, 'or became markup');
$browser->picture('value');

click('folder/');
$browser->wait_for('the folder', 'document.querySelectorAll("#entries tr").length === 100');
my @seen;
for my $page (1 .. 100) {
    my $rows = rows();
    push @seen, @$rows;
    last if $browser->js('document.getElementById("next").ariaDisabled === "true"');
    click('Next page');
    $browser->wait_for("page $page", "document.querySelector('#entries td').textContent !== '$rows->[0]'");
}
is_deeply(\@seen, [ map { sprintf '%05d', $_ } 0 .. 9999 ], '10,000 keys, page by page');
$browser->js('history.back()');
ok($browser->wait_text('#entries td', '09800'), 'the browser goes back to the page before');
click('All keys');
$browser->wait_text('#entries td', 'users/');
click('folder/');
$browser->wait_text('#entries td', '00000');
$browser->js('history.back()');
ok($browser->wait_text('#entries td', 'users/'), 'and to the folder above');

$browser->js('location.hash = "bytes/"');
$browser->wait_for('a binary key', 'document.querySelectorAll("#entries tr").length === 1');
is_deeply(rows(), ['%00%FF'], 'a key that is no text');
click('%00%FF');
$browser->wait_for('its bytes', '/^0010  10 11 12/m.test(document.getElementById("preview-text").textContent)');
pass('and a value that is none');
$browser->js('location.hash = "notes/"');
$browser->wait_for('the notes', 'document.querySelector("#entries a")?.textContent.includes("漢")');
$browser->js('document.querySelector("#entries a").click()');
$browser->wait_for('letters of all kinds', 'document.getElementById("editor").value === "grüße"');

my $phone = Cairn::Browser->new(width => 360, height => 740, mobile => 1);
$phone->open("$at/");
$phone->wait_for('keys', 'document.querySelectorAll("#entries tr").length === 6');
$phone->wait_for('nodes', 'document.querySelectorAll(".node").length === 3');
is($phone->js('document.documentElement.scrollWidth'), 360, 'a phone shows it without scrolling sideways');
$phone->picture('phone');
for my $place ('k' x 511, '?cluster') {
    $phone->js("location.hash = '$place'");
    $phone->wait_text($place =~ /^k/ ? ('#editor', 'long') : ('#nodes', 'n3'));
    is($phone->js('document.documentElement.scrollWidth'), 360, 'also ' . ($place =~ /^k/ ? 'a long key' : 'the cluster'));
}

$browser->js('location.hash = "?cluster"');
my $killed = time;
$cluster->kill9(2);
$browser->wait_for('a dead node', 'document.querySelector(".node.gone")?.textContent.includes("n2")');
timing_ok(time - $killed, '<', 2, 'a killed node is seen within two seconds');
ok($browser->wait_for('the advice', 'document.getElementById("troubles").textContent.includes("n2: unreachable. Start it")'),
    'with what to do');
$browser->wait_for('new primaries', 'document.querySelectorAll("#partitions .none").length === 0');
ok($browser->wait_text('#survives', 'The cluster cannot lose another node'), 'and what is left');
$browser->picture('dead');
$cluster->pause(3);
my $paused = time;
$browser->wait_for('a node that hangs', 'document.querySelectorAll(".node.gone").length === 2');
timing_ok(time - $paused, '<', 2.5, 'one that hangs, too');
$browser->wait_for('the word for it', 'document.getElementById("state").className.includes("down")');
$browser->picture('down');
$cluster->resume(3);
is_deeply($browser->exceptions, [], 'no exception');

done_testing;
