#!/usr/bin/perl
# Shows that the web page stays usable in a directory of 100,000 keys: opening it, paging and
# filtering by a prefix take one request each, a search inside names reaches the last key, and the
# document never holds more than 100 entries.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Browser;
use Cairn::Cluster qw(free_ports);
use Cairn::HistoryAdmin qw(must);

my $browser = Cairn::Browser->new or plan skip_all => 'chromium is not installed (make deps-doors)';

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--http', "127.0.0.1:$port" ]);
must($cluster, 'mput', { timeout => 600, input => join '', map { sprintf qq(big/k%05d\t{"n": %d}\n), $_, $_ } 0 .. 99_999 });

# Waits for the listing that begins with this name. Returns its size and the requests that it took.
sub listed {
    my ($first) = @_;
    $browser->wait_for("the listing from $first",
        "document.getElementById('listing').ariaBusy === 'false' && document.querySelector('#entries a')?.textContent === '$first'", 600);
    my $requests = $browser->js('performance.getEntriesByType("resource").filter((one) => one.name.includes("/v1/kv?prefix=")).length');
    $browser->js('performance.clearResourceTimings()');
    return [ scalar @{ $browser->texts('#entries a') }, $requests ];
}

sub filter {
    my ($text) = @_;
    $browser->tab_to('filter');
    $browser->press('Control+a');
    $browser->type($text);
    $browser->press('Enter');
}

$browser->open("http://127.0.0.1:$port/#big/");
is_deeply(listed('k00000'), [ 100, 1 ], 'the first page');
$browser->js('document.getElementById("next").focus()');
$browser->press('Enter');
is_deeply(listed('k00100'), [ 100, 1 ], 'the next page');
$browser->press('Enter');
is_deeply(listed('k00200'), [ 100, 1 ], 'and another, since the button keeps the focus');
$browser->activate('Previous page');
is_deeply(listed('k00100'), [ 100, 1 ], 'the previous page');

$browser->js('document.getElementById("listing").focus()');
filter('9999');
is(listed('k09999')->[0], 19, 'a search inside names finds all matches');
is($browser->texts('#entries a')->[-1], 'k99999', 'up to the last key');
$browser->activate('k99999');
$browser->wait_text('#editor', '99999');
is_deeply(listed('k09999'), [ 19, 0 ], 'opening a key does not search again');

$browser->js('location.hash = "big/?by=prefix&filter=k8765"');
is_deeply(listed('k87650'), [ 10, 1 ], 'a prefix');
$browser->js('location.hash = "big/?by=where&filter=n>99996"');
is_deeply(listed('k99997'), [ 3, 1 ], 'a filter on values');
filter('n >');
ok($browser->wait_text('#listing-text', 'invalid where'), 'a wrong filter is explained');

$browser->activate('Delete directory');
ok($browser->wait_text('dialog', 'at most 5,000 keys'), 'it is too large to delete in one transaction');
ok($browser->js('document.querySelector("dialog .danger").disabled'), 'so that is not offered');
is_deeply($browser->exceptions, [], 'no exception');

done_testing;
