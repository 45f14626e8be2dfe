#!/usr/bin/perl
# Shows the web page's tabs Load and Mounts in Chromium, with real clients and mounts. The page
# measures only while the load is visible, names nodes that cannot answer, and gives a user only its
# own load and mounts. Hostile names stay text. CAIRN_PICTURES=DIR saves screenshots.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use HTTP::Tiny;
use Test::More;
use Cairn::Browser;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);
use Cairn::MountReports qw(as_host kill_mount);
use Cairn::Tenants;
use Cairn::Top;

my $browser = Cairn::Browser->new or plan skip_all => 'chromium is not installed (make deps-doors)';
my $site    = Cairn::Tenants->new(args => [qw(--partitions 4)]);
my $cluster = $site->cluster;
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$site->must(qw(root user remove anonymous));

sub shows {
    my ($selector, $text, $name) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    return ok($browser->wait_text($selector, $text, 60), $name);
}
sub text { return join '|', @{ $browser->texts(@_) } }

# A browser remembers one user for each port.
sub sign_in {
    my ($user, $node) = @_;
    my $at = "127.0.0.1:$site->{http}[$node - 1]";
    wait_until('the node to ask for a token', sub { HTTP::Tiny->new(proxy => undef, http_proxy => undef)->get("http://$at/v1/status")->{status} == 401 });
    $browser->open("http://$user:" . $site->token($user) . "\@$at/v1/status");
    $browser->wait_text('body', 'cluster_name');
    $browser->open("http://$at/#?load");
    $browser->wait_text('#user', $user);
}

sub reader {
    my ($user, @host_program_key) = @_;
    local $ENV{CAIRN_TOKEN_FILE} = $site->token_file($user);
    return Cairn::Top->start('named', map { unpack 'H*', $_ } @host_program_key);
}

sub mount_as {
    my ($user, $host, @more) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints . "/$user", as_host($host), @more,
        options => 'timeout=30s,credentials=' . $site->token_file($user));
}

# Pauses at a measurement that has all these texts. A stall can leave any second empty.
sub pause_at {
    $browser->wait_for('the loads', Cairn::Browser::literal(\@_)
        . '.every((text) => document.getElementById("top-keys").textContent.includes(text))'
        . ' && !document.getElementById("pause").click()', 60);
}

sub fits {
    my ($name) = @_;
    for my $width (360, 1100) {
        $browser->screen(width => $width, height => 640, dark => $width == 360);
        is($browser->js('document.documentElement.scrollWidth'), $width, "$name: it fits into $width pixels");
        $browser->picture("$name-$width");
    }
}

sub stays_text {
    my ($view) = @_;
    is_deeply($browser->texts("$view img"), [], 'markup makes no element');
    unlike(text("$view .name"), qr/[\p{Cc}\p{Bidi_Control}]/, 'no control character is left');
}

# The routes of the two tabs that the page requests in the next four seconds.
sub requested {
    return $browser->js(<<~'END');
        new Promise((done) => {
          const real = fetch, seen = new Set();
          window.fetch = (url, options) => (seen.add(new URL(url).pathname), real(url, options));
          setTimeout(() => {
            window.fetch = real;
            done([...seen].filter((path) => /top|mounts/.test(path)).join());
          }, 4000);
        })
        END
}

sign_in('root', 1);
shows('#top-keys-text', 'No reads or writes', 'an idle cluster has no busy keys');
$browser->picture('idle');
$browser->activate('Mounts');
shows('#mounts-text', 'No mount has reported', 'and no mounts');

my $markup = '<img><script>alert(1)&amp;';
my $folder = tempdir('/tmp/cairn-page-XXXXXX', CLEANUP => 1) . "/$markup\e\xe2\x80\xae\xff" . 'w' x 150;
mkdir $_, 0700 or die "$_: $!" for $folder, "$folder/rescue";
write_bytes("$folder/rescue/20270101T000000Z-00000000-file$_", 'x') for '', '.info';
$site->must(qw(root put), @$_) for [ 'alice/conf/settings', 'hot' x 5000 ], [qw(alice/full/file old)], [qw(bob/jobs/next 1)];
my %mount = (
    desk    => mount_as(qw(bob desk)),
    hostile => mount_as('alice', "x$markup\n\xc2\x9b\xff", folder => $folder),
    map { $_ => mount_as('alice', $_) } qw(web1 web2),
);
shows('#mounts-text', '4 mounts', 'new mounts appear');
kill_mount(delete $mount{web2});
my @loads = (reader(qw(alice web1 shop alice/conf/settings)), reader(qw(bob desk worker bob/jobs/next)));

subtest 'the load' => sub {
    $browser->activate('Load');
    pause_at('alice/conf/settings', 'bob/jobs/next');
    my $pid = $loads[0]{pid};
    like(text('#top-keys td'), qr{settings\|shop pid.$pid on web1 \(100%\)\|[\d,]+ /s\|0 /s\|[\d.]+ [KM]iB/s}, 'a key has its client and rates');
    like(text('#top-clients td'), qr{shop pid.$pid alice\|web1 127[^|]+\|[\d,]+ /s\|[\d.]+ [KM]iB/s}, 'a client has its user, host and rates');
    fits('load');
    is(requested(), '', 'a paused view does not measure');
    $browser->activate('alice/conf/settings');
    shows('#editor', 'hothot', 'a key links to its editor');

    $browser->js('history.back()');
    $browser->tab_to('depth');
    $browser->press('ArrowDown', 'ArrowDown');
    pause_at('alice/conf/*');
    is($browser->js('location.hash'), '#?load&depth=2', 'keys are summed by directory, and the URL says so');
    $browser->activate('alice/conf/*');
    shows('#entries', 'settings', 'a directory links to its listing');
};

subtest 'hostile names' => sub {
    my ($long, $binary) = ("alice/$markup\xe2\x80\xae\n" . 'W' x 450, "alice/\xff?load#%41");
    $site->must(qw(alice put), $binary, 'found');
    my @hostile = (reader('alice', "$markup\xe2\x80\x8f", "\e\xc2\x9b$markup", $long), reader('alice', "h\xff", "p\xfe" x 30, $binary));
    $browser->activate('Load');
    pause_at('WWW', 'alice/%FF');
    shows('#top-keys a', "$markup\x{2039}U+202E\x{203a}\x{240a}W", 'a key');
    shows('#top-clients', "\x{241b}\x{2039}U+009B\x{203a}$markup", 'a program');
    shows('#top-clients', "$markup\x{2039}U+200F\x{203a}", 'a host');
    shows('#top-clients', $_, "$_ is not UTF-8") for 'h%FF', 'p%FE';
    stays_text('#load');
    fits('hostile');
    $browser->activate('alice/%FF');
    shows('#editor', 'found', 'a link has the exact bytes');
};

subtest 'a user who is no administrator' => sub {
    sign_in('bob', 2);
    pause_at('bob/jobs/next');
    unlike(text('#load'), qr/alice|web1|shop/, 'bob sees only his load');
    $browser->activate('Mounts');
    shows('#mounts-text', '1 mount; none needs attention', 'and only one mount');
    shows('#mount-list', 'desk ' . $mount{desk}->root, 'which is his');
};
@loads = ();

subtest 'only a visible view measures' => sub {
    sign_in('root', 1);
    $browser->ask('Emulation.setFocusEmulationEnabled', { enabled => \0 });
    my $window = $browser->ask('Browser.getWindowForTarget')->{windowId};
    $browser->ask('Browser.setWindowBounds', { windowId => $window, bounds => { windowState => 'minimized' } });
    $browser->wait_for('a hidden page', 'document.hidden');
    is(requested(), '', 'a minimized window does not');
    $browser->ask('Browser.setWindowBounds', { windowId => $window, bounds => { windowState => 'normal' } });
    $browser->ask('Emulation.setFocusEmulationEnabled', { enabled => \1 });
    ok(wait_until('a request', sub { requested() eq '/v1/top' }, 60), 'a restored one does');
    $browser->activate('Cluster');
    $browser->wait_text('#nodes', 'n1');
    is(requested(), '', 'another tab does not');
};

subtest 'the troubles of mounts' => sub {
    open my $file, '>', $mount{web1}->path('full/file') or die $!;
    syswrite $file, 'precious' x 100 or die $!;
    $site->must(qw(root quota set alice/full/ --bytes 1));
    my $probe = 0;
    wait_until('the quota', sub { !grep { ($site->as('alice', 'put', 'alice/full/' . $probe++, 'x'))[0] eq '0' } 1 .. 20 }, 90);
    ok(!close($file), 'a quota refuses a file');
    $browser->activate('Mounts');
    shows('#mounts-text', '4 mounts; 3 need attention', 'the troubles are counted');
    my @cards = @{ $browser->texts('#mount-list .card') };
    like($cards[0], qr/^web1 .*1 file not stored.*do not restart/, 'an unstored file');
    like($cards[1], qr/^web2 .*silent.*Check that host/, 'a killed mount');
    like($cards[2], qr{^x\Q$markup\E.*1 rescued file\. Put back .*\Q$markup\E.*w/rescue on}, 'a rescued file');
    like($cards[3], qr/^desk .*mounted, reported \d+ s ago$/, 'the healthy mount is last');
    stays_text('#mounts');
    fits('mounts');

    $browser->js('getSelection().selectAllChildren(document.querySelector("#mount-list code"))');
    my $before = text('#mount-list');
    wait_until('a refresh', sub { text('#mount-list') ne $before }, 60);
    my ($program, @words) = split ' ', $browser->js('String(getSelection())');
    is($program, 'cairn', 'a selected command survives a refresh');
    $site->must('root', @words);
    shows('#mounts-text', '3 mounts', 'and clears the entry');
    $_->unmount for values %mount;
    shows('#mount-list', 'The mount has ended', 'an unmount that leaves files stays listed');
};

subtest 'nodes that cannot answer' => sub {
    $cluster->kill9(3);
    shows('#mounts-warnings', 'n3 cannot list mounts', 'a dead node is named');
    shows('#mount-list', 'web1', 'beside the mounts that the others know');
    $browser->activate('Load');
    shows('#load-warnings', 'The load on n3 is not shown', 'the load names it too');
    $cluster->kill9(1);
    shows('#load-warnings', 'Cannot measure: the node did not answer', "the page's own node dies");
    shows('#top-keys-text', 'not known', 'which does not look like an idle cluster');
    $cluster->start(1, '--http', "127.0.0.1:$site->{http}[0]");
    shows('#top-keys-text', 'No reads or writes', 'the page resumes by itself');
    $browser->activate('Mounts');
    shows('#mount-list', 'web1', 'the mounts are listed again');
    $cluster->kill9($_) for 1, 2;
    shows('#mounts-text', 'The mounts are not known.', 'without any answer, the list is unknown rather than empty');
    $browser->picture('unknown');
};

is_deeply($browser->exceptions, [], 'the page has thrown nothing');
done_testing;
