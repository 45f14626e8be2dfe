#!/usr/bin/perl
# Shows that the first user closes a cluster on all nodes, that the command names the clients that
# lose access, and that `cairn health` notes an `anonymous` that may write everything.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Standby qw(must);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 4)]);
my @root    = ('--token-file', $cluster->folder . '/root');

sub said { return join ' ', $cluster->cairn(qw(--timeout 30s), @_) }

$cluster->wait_back;
must($cluster, qw(put pay/ann 100));
like(said(qw(user remove anonymous)), qr/\A3 /, 'removing anonymous does not pretend to close a cluster without users');

my $watcher = Cairn::Standby->start($cluster, qw(watch --initial pay/));
$watcher->wait_for(qr{pay/ann});
my $said = said(qw(user add root --admin --save), $root[1]);
like($said, qr/\A0 .*lost access: cairn at 127\.0\.0\.1:\d+ \(client n\d:\d+\)/s, 'the first user names a connected client');
like(said('--endpoints', $cluster->address($_), qw(get pay/ann)), qr/\A1 .*ERR_UNAUTHENTICATED/s, "n$_ is closed at once")
    for $cluster->nodes;
isnt($watcher->stop, 0, 'also to that client');
is(must($cluster, @root, qw(user list)), "root\n  administrator\n", 'there is no other user');
like(said(@root, qw(user remove anonymous)), qr/\A0 /, 'a script can still remove anonymous');
like(said(@root, qw(user remove nobody)), qr/\A3 /, 'but no other missing user');
like(said(@root, qw(user add late --admin --keep-open)), qr/\A2 .*only for the first user/, 'a later user cannot keep it open');

my $note = qr/^note: clients without credentials may write every key/m;
must($cluster, @root, qw(user add anonymous --read), '', qw(--write inbox/));
is(must($cluster, qw(get pay/ann)), 100, 'anonymous can be added by hand');
unlike(said(@root, 'health'), $note, 'health accepts limited grants');
must($cluster, @root, qw(user grant anonymous --write), '');
like(said(@$_, 'health'), $note, 'and notes one on all keys') for \@root, [];
like(said(@root, 'health'), qr/`cairn user remove --cluster \w{8} [^`]*anonymous`/, 'its advice names the cluster');
like($said, qr/`cairn user add --cluster \w{8} [^`]*anonymous`/, 'as does that of the first user');
ok(wait_until('health', sub { said(@root, 'health') =~ /\A0 ok/ }), 'which is no trouble');

must($cluster, @root, qw(user remove root anonymous --yes));
unlink $root[1];
$watcher = Cairn::Standby->start($cluster, qw(watch --initial pay/));
$watcher->wait_for(qr{pay/ann});
unlike(said(qw(user add root --admin --keep-open --save), $root[1]), qr/\A[^0]|lost access/, '--keep-open locks nobody out');
must($cluster, qw(put pay/bob 90));
ok(wait_until('the change', sub { $watcher->output =~ m{pay/bob} }), 'and a running client goes on');

my $quiet = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
unlike(join(' ', $quiet->cairn(qw(user add root --admin))), qr/\A[^0]|lost access/, 'the command does not name itself');

# The gateway keeps its connection after its client has gone.
for my $option ([], ['--keep-open']) {
    my $http = '127.0.0.1:' . (free_ports(1))[0];
    my $node = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --http), $http ]);
    my @admin = ('--token-file', $node->folder . '/root');
    my $ask = sub { run_command([ qw(curl -s --max-time 30), "http://$http/v1/kv/a" ]) };
    $ask->();
    unlike(join(' ', $node->cairn(qw(user add root --admin --save), $admin[1], @$option)), qr/\A[^0]|lost access: http/,
        'the gateway does not lose access');
    next if !@$option;
    $ask->();
    like(must($node, @admin, 'clients'), qr/ anonymous .* http$/m, 'it has a connection for anonymous');
    ok(wait_until('an empty list', sub { must($node, @admin, qw(clients --of anonymous -o json)) =~ /\A\[\]$/ }),
        'which does not count as a client of that user');
}

# The first user's token is the only way in.
my $plain = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
like(join(' ', $plain->cairn(qw(user add root --admin --no-token))), qr/\A2 .*needs a token/s, 'without TLS, it must have one');
my %redirect = (
    'a full disk'   => 'open STDOUT, ">", "/dev/full"',
    'a closed pipe' => 'pipe my $r, my $w; close $r; open STDOUT, ">&", $w');
for my $fault (sort keys %redirect) {
    my ($exit, undef, $err) = run_command([ $^X, '-e', "$redirect{$fault}; exec \@ARGV",
        bin('cairn'), '--endpoints', $plain->address(1), qw(--timeout 30s user add root --admin) ]);
    is($exit, 1, "$fault fails the command");
    local $ENV{CAIRN_TOKEN} = $err =~ /(cairn_[0-9a-f]{64})/ ? $1 : 'none';
    is(($plain->cairn(qw(user remove root --yes)))[0], 0, 'but does not lose the token');
}

done_testing;
