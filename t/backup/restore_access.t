#!/usr/bin/perl
# Shows that no form of restore, and no standby, is more open than the cluster that was backed up.
# 823_restore_killed.t shows that the users come before the keys.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Standby qw(must);

my $top = tempdir(CLEANUP => 1);
my ($backup, $refused) = ("$top/backup", qr/\A1 .*ERR_UNAUTHENTICATED/s);

sub cluster { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]) }
sub as      { return ('--token-file', "$top/$_[0]") }
sub said    { my $cluster = shift; return join ' ', $cluster->cairn(qw(--timeout 30s), @_) }
sub users   { return join ' ', must($_[0], as($_[1]), qw(user list)) =~ /^(\S+)/mg }
sub tokens  { return scalar(() = glob "$ENV{XDG_STATE_HOME}/cairn/*") }

sub with_anonymous {
    my ($cluster, $name) = (cluster(), @_);
    must($cluster, qw(user add), $name, qw(--admin --keep-open --save), "$top/$name");
    return $cluster;
}

my $source = cluster();
must($source, 'put', $_, 1) for qw(pay/ann public/motd);
must($source, 'backup', $backup);
my $early    = cluster();
my $follower = Cairn::Standby->start($early, 'restore', $backup, '--follow');
$follower->wait_applied(1);
is(must($early, qw(get pay/ann)), 1, 'the standby of an open cluster is open');
must($source, qw(user add root --admin --save), "$top/root");
must($source, as('root'), qw(user add bob --read pay/ --save), "$top/bob");
must($source, as('root'), 'backup', $backup);

subtest 'a standby without users of its own' => sub {
    $follower->wait_applied(2);
    like(said($early, qw(get pay/ann)), $refused, 'closes when its source does');
    is(must($early, as('bob'), qw(get pay/ann)), 1, "and has the source's users");
    $follower->stop('KILL');
    must($source, as('root'), qw(user remove bob));
    must($source, as('root'), 'backup', $backup);
    $follower = Cairn::Standby->start($early, 'restore', $backup, '--follow');
    $follower->wait_applied(3);
    like(said($early, as('bob'), qw(get pay/ann)), $refused, 'a restarted follower copies the removal of a user');
    must($early, as('root'), 'backup', "$top/second");
    like(said($early, 'restore', $backup, '--promote'), qr/\A0 promoted/, 'the promotion needs no credentials either');
    is(users($early, 'root'), 'root', "and leaves only the source's users");
    $follower->stop;
    is(tokens(), 0, 'and no token');
    my $third = cluster();
    must($third, 'restore', "$top/second");
    is(users($third, 'root'), 'root', "a backup of the standby does not pass on the follower's user");
};

subtest 'a standby with an open anonymous' => sub {
    my $standby = with_anonymous('own');
    my $follower = Cairn::Standby->start($standby, as('own'), 'restore', $backup, '--follow');
    $follower->wait_applied(3);
    like(said($standby, qw(get pay/ann)), $refused, 'is closed');
    is(users($standby, 'own'), 'own', 'and keeps its other users');
    $follower->stop('TERM');

    # An earlier release would have left it so.
    must($standby, as('own'), qw(user remove own --yes));
    $follower = Cairn::Standby->start($standby, 'restore', $backup, '--follow');
    ok(wait_until('the users', sub { said($standby, qw(get pay/ann)) =~ $refused }), 'an open standby is closed without a new backup');
    $follower->stop('TERM');
    must($standby, as('root'), qw(user remove root cairn-restore --yes));
    must($standby, 'restore', $backup, qw(--promote --as-is));
    like(said($standby, qw(get pay/ann)), $refused, 'and by a promotion');
};

subtest 'an empty cluster gets the users' => sub {
    for my $words ([], ['--merge'], ['pay/'], [qw(--key pay/ann)], [qw(--exact --force pay/)], [qw(--into old/)]) {
        my $target = cluster();
        like(said($target, 'restore', $backup, @$words), qr/\A0 (?!.*lost access)/s, "restore @$words finishes");
        like(said($target, qw(ls -R)), $refused, 'and closes the cluster');
        is(users($target, 'root'), 'root', "with the source's users");
        $target->destroy;
    }
    is(tokens(), 0, 'no token is left');
    my $target = cluster();
    local $ENV{XDG_STATE_HOME} = '/dev/null';
    like(said($target, 'restore', $backup), qr/\A0 .*cannot save a token/s, 'a restore needs no writable home');
};

subtest 'refusals' => sub {
    my $target = cluster();
    # Linux takes this address for the local host, but the client does not count it as loopback.
    my @remote = ('--endpoints', $target->address(1) =~ s/.*:/0.0.0.0:/r, qw(--timeout 3s));
    like(said($target, @remote, 'restore', $backup), qr/\A[1-9] .*only over TLS.*nothing was restored/s, 'no token can be sent');
    must($target, qw(put mine 1));
    like(said($target, 'restore', $backup, @$_), qr/\A1 .*nothing was restored.*--users/s, "@$_ does not close a cluster in use")
        for [qw(--merge pay/)], [qw(--exact --force pay/)], [qw(--into old/)];
    is(must($target, qw(ls -R)), "mine\n", 'nothing has changed');
    my $watcher = Cairn::Standby->start($target, qw(watch --initial mine));
    $watcher->wait_for(qr/mine/);
    like(said($target, 'restore', $backup, qw(--merge --users pay/)), qr/\A0 .*lost access: cairn at /s,
        'with --users, it names a client that loses access');
    $watcher->stop;
    like(said($target, qw(get pay/ann)), $refused, '--users closes it');

    $target = with_anonymous('other');
    like(said($target, as('other'), 'restore', $backup, @$_), qr/\A1 .*`cairn user remove --cluster \w{8} [^`]*anonymous`/s, "anonymous stops restore @$_")
        for [], ['--users'], [qw(--merge pay/)];
    is(must($target, qw(ls -R)), '', 'before any key is written');
    must($target, as('other'), qw(user remove anonymous));
    must($target, as('other'), qw(user add anonymous --read public/));
    like(said($target, as('other'), 'restore', $backup, @$_), qr/\A1 .*anonymous/s, "one grant stops restore @$_")
        for [], [qw(pay/ --into public/pay/)];
    like(said($target, as('other'), 'restore', $backup, 'pay/'), qr/\A0 /, 'but not a restore of other keys');
    must($source, as('root'), qw(user add anonymous --read public/));
    must($source, as('root'), 'backup', $backup);
    like(said($target, as('other'), 'restore', $backup, '--merge'), qr/\A0 /, 'nor one whose source had that grant');

    $target = cluster();
    like(said($target, 'restore', $backup, qw(pay/ --into public/)), qr/\A1 .*backup's user anonymous.*for --into/s,
        "a cluster without users is not told to remove the backup's anonymous");
    like(said($target, 'restore', $backup), qr/\A0 .*`cairn user remove --cluster \w{8} [^`]*anonymous`/s, 'until it has that user');
};

done_testing;
