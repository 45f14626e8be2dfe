#!/usr/bin/perl
# Shows what the sweep leaves alone: the attributes of an unfinished restore, those of a standby, those
# that have survived a recovery, and the numbers for which users may have tickets.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep);
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::HistoryAdmin qw(must fails);
use Cairn::Seed;
use Cairn::Standby;
use Cairn::Sweep qw(skip_hours sweep lists);

my @small = qw(--partitions 16 --reserve-bytes 0);
my $cluster = Cairn::Cluster->new(nodes => 3, shims => 1, args => \@small);
my $backup = $cluster->folder . '/backup';

sub store {
    my ($key, $value) = @_;
    my $path = $cluster->folder . '/rows.jsonl';
    open my $file, '>', $path or die "$path: $!";
    print {$file} qq({"key":"$key","value":"$value","xattrs":{"user.a":"<$key>"}}\n);
    close $file or die "$path: $!";
    return must($cluster, 'import', $path);
}

sub store_and_expire {
    my ($key) = @_;
    store($key, '');
    must($cluster, qw(ttl --set 1ms), $key);
    return wait_until('the expiry', sub { fails($cluster, 'get', $key) =~ /not found|no such/ });
}

store_and_expire('old');
store('large', 'x' x 9_000_000);
must($cluster, 'backup', $backup);

subtest 'an unfinished restore' => sub {
    my $target = Cairn::Cluster->new(standalone => 1, shims => 1,
        args => [ @small, qw(--value-bytes 8MiB) ]);
    like(fails($target, 'restore', $backup), qr/large/, 'has failed after the lists');
    is(sweep($target, 3), 'freed=0 waiting=0 held=yes', 'it holds the sweep back');
    is(lists($target), 'large old', 'so they stay');
};

subtest 'a standby' => sub {
    my $standby = Cairn::Cluster->new(standalone => 1, shims => 1, args => \@small);
    my $restorer = Cairn::Standby->start($standby, 'restore', $backup, '--follow');
    $restorer->wait_applied(1);
    $restorer->stop('TERM');
    for (1 .. 3) {
        skip_hours($standby, 24);
        sleep 0.3;
    }
    unlike($standby->log_text(1), qr/swept|sweep for/, 'runs no pass');
    must($standby, 'restore', $backup, '--promote');
    wait_until('the sweep', sub {
        must($standby, qw(put change), rand);    # an idle node runs no pass
        sweep($standby, 1);
        return lists($standby) !~ /old/;
    }, 120);
    is(lists($standby), 'large', 'until it is promoted');
};

subtest 'a standby with users' => sub {
    my ($source, $standby) = map { Cairn::Cluster->new(standalone => 1, args => \@small) } 1, 2;
    my ($directory, $list) = ($source->folder . '/backup', '.cairn-xattrs/00000100/');
    my @own = ('--token-file', $standby->folder . '/own');
    must($standby, qw(user add own --admin --save), $own[1]);
    must($source, 'put', $list, '');
    must($source, 'backup', $directory);
    my $restorer = Cairn::Standby->start($standby, @own, 'restore', $directory, '--follow');
    $restorer->wait_applied(1);
    like(must($standby, @own, qw(scan --keys-only .cairn-xattrs/)), qr/\Q$list/, 'has the empty list');
    must($source, 'del', $list);
    must($source, 'backup', $directory);
    $restorer->wait_applied(2);
    is(must($standby, @own, qw(scan --keys-only .cairn-xattrs/)), '', 'until its source frees it');
    $restorer->stop('TERM');
};

subtest 'a recovered cluster with a restricted user' => sub {
    my ($token) = must($cluster, qw(user add root --admin)) =~ /(\S+)\n\z/;
    local $ENV{CAIRN_TOKEN} = $token;
    must($cluster, qw(user remove anonymous));
    must($cluster, qw(user add tenant --read tenant/));
    $cluster->stop($_) for $cluster->nodes;
    my @recover = (bin('cairnd'), 'recover', '--accept-loss', map { $cluster->folder($_) } 1, 2);
    is((run_command(\@recover))[0], 0, 'is recovered');
    $cluster->start($_) for 1, 2;
    wait_until('the check', sub { join('', map { $cluster->log_text($_) } 1, 2) =~ /references_checked/ });
    store_and_expire('new');
    wait_until('the sweep', sub { sweep($cluster, 1); lists($cluster) !~ /new/ }, 300);
    is(lists($cluster), 'empty large old', 'keeps what has survived, and only empties a later list');
};

done_testing();
