#!/usr/bin/perl
# Shows that a user within her quota cannot fill the store with replaced large values.
use strict;
use warnings;
use Test::More;
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::Standby qw(must);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $MiB     = 1 << 20;
my $large   = { input => 'x' x (9 * $MiB) };
my $refusal = qr/^1 .*values under "alice\/" .*twice its quota of 20 MiB.*--keep-replaced.*\(ERR_QUOTA\)/s;
my $cluster;

sub said { my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s), @_); return "$exit $err" }
sub allowed { my $name = shift; like(said(@_), qr/^0 /, "allowed: $name") }

sub start {
    $cluster = Cairn::Cluster->new(@_, args => [qw(--partitions 16 --map-bytes 96MiB)]);
    must($cluster, qw(quota set alice/ --bytes 20MiB));
    for my $n ($cluster->nodes) {
        wait_until("n$n to know the quota", sub { $cluster->log_text($n) =~ /event=quotas count=1/ });
    }
}

subtest 'overwriting one key' => sub {
    start(nodes => 3);
    my (@alice, @bob);
    for my $i (1 .. 12) {
        push @alice, said(qw(put alice/dump), $large);
        push @bob, said('put', "bob/$i", 'x');
    }
    is(scalar(grep {/^0 /} @bob), 12, "all of Bob's puts succeed");
    is(join('', map { /^0 / ? 'y' : /$refusal/ ? 'n' : $_ } @alice), 'yyyyyynnnnnn', 'Alice is refused after five replaced values');
    my ($row) = grep { $_->{prefix} eq 'alice/' } @{ decode_json(must($cluster, qw(du -o json))) };
    is($row->{replaced_bytes}, 45 * $MiB, 'du names the prefix');
    like(said('txn', { input => "put alice/dump $large->{input}\n" }), $refusal, 'a transaction is refused too');
    allowed("Bob's large value", qw(put bob/large), $large);
    allowed('a small value', qw(put alice/small x));
    allowed('a rename', 'txn', { input => "delete alice/small\nput alice/other x\n" });
    allowed('a delete', qw(del alice/dump));

    $cluster->stop($_) for $cluster->nodes;
    $cluster->start($_, qw(--keep-replaced 100ms)) for $cluster->nodes;
    $cluster->wait_ready;
    ok(wait_until('the values to be freed', sub { said(qw(put alice/dump), $large) =~ /^0 / }), 'the refusal ends when they are freed');
    $cluster->destroy;
};

subtest 'deleting' => sub {
    start(standalone => 1);
    must($cluster, 'put', "alice/$_", $large) for 1 .. 3;
    wait_until('the quota to be exceeded', sub { $cluster->log_text(1) =~ /event=quotas count=1 exceeded=1/ });
    must($cluster, qw(del --prefix alice/));
    ok(wait_until('room', sub { said(qw(put alice/4), $large) =~ /^0 / }), 'makes room for a large value');
    must($cluster, qw(del alice/4));
    must($cluster, qw(put alice/5), $large);
    must($cluster, qw(del alice/5));
    like(said(qw(put alice/6), $large), $refusal, 'but a loop of puts and deletes is bounded');
    must($cluster, qw(quota set alice/ --bytes 30MiB));
    allowed('with a higher quota', qw(put alice/6), $large);
};

done_testing();
