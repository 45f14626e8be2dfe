#!/usr/bin/perl
# Shows that each administrative change is logged once, with its user and the client's address, at
# whichever node and interface it arrives and at any log level. The lines hold no token, and a key
# cannot forge one.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports bin);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my ($http) = free_ports(1);
my $cluster = Cairn::Cluster->new(start => 0, args => [qw(--partitions 16 --log-level error)]);
$cluster->start($_, $_ == 2 ? ('--http', "127.0.0.1:$http") : ()) for $cluster->nodes;
$cluster->wait_ready;
$cluster->wait_settled;
my $folder = $cluster->folder;
my ($next_node, @seen, @credentials) = (0);

# The events since the last call. A repeated request may add one with an unknown result.
sub events {
    my @new;
    for my $n (1 .. 3) {
        my @all = $cluster->log_text($n) =~ /^\S+ info node=n$n event=audit (.*)$/mg;
        push @new, @all[ ($seen[$n] // 0) .. $#all ];
        $seen[$n] = @all;
    }
    return [ map { s/ from=127\.0\.0\.1:\d+ result=ok//r =~ s/ claim="(?!http:)[^"]*"//r } grep { !/result=unknown/ } @new ];
}

# Each command begins at another node, so that some are forwarded.
sub cairn { return run_command([ bin('cairn'), '--endpoints', $cluster->address($next_node++ % 3 + 1), '--timeout', '30s', @credentials, @_ ]); }

sub logs {
    my ($words, @expected) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my ($exit, undef, $err) = cairn(@$words);
    is_deeply([ $exit, @{ events() } ], [ 0, map {"action=$_"} @expected ], "@$words[0 .. ($#$words ? 1 : 0)]") or diag $err;
}

sub token { open my $file, '<', "$folder/$_[0]" or die "$!"; return <$file> =~ s/\n//r; }

is((cairn(qw(user add root --admin --keep-open --save), "$folder/root"))[0], 0, 'the first user');
is(scalar(grep { $_ eq 'action=user_add user=(none) name=root admin=yes backup=no' } @{ events() }), 1, 'is added by nobody');
@credentials = ('--token-file', "$folder/root");
wait_until('all nodes to know root', sub { 3 == grep { (cairn(qw(user show)))[1] =~ /^root/ } 1 .. 3 });

my $forged = qq{a" user=x\ninfo event=audit \xff\\};
logs([qw(user remove anonymous)], 'user_remove user=root name=anonymous');
logs([ qw(user add ann --read ann/ --save), "$folder/ann" ],
    'user_add user=root name=ann admin=no backup=no', 'grant user=root name=ann read="ann/"');
logs([ qw(user grant ann --raw-prefix --write), $forged ], 'grant user=root name=ann write="a\x22 user=x\x0ainfo event=audit \xff\x5c"');
logs([qw(user revoke ann --read ann/)], 'revoke user=root name=ann read="ann/"');
logs([ qw(user token ann --save), "$folder/ann2" ], 'token_replace user=root name=ann');
logs([qw(user grant ann --admin)], 'user_change user=root name=ann admin=yes backup=no');
wait_until('all nodes to know that', sub { 3 == grep { (cairn(qw(--user ann user list)))[0] eq '0' } 1 .. 3 });
logs([qw(--user ann topology pause)], 'balance_pause user=ann via=root');
logs([qw(topology pause --undo)], 'balance_resume user=root');
logs([qw(topology gather --undo)], 'primaries_spread user=root');
logs([qw(node drain --undo n3)], 'node_fill user=root force=no subject="n3"');
logs([qw(user revoke ann --admin)], 'user_change user=root name=ann admin=no backup=no');

logs([ qw(history keep), "h$_/", qw(--for 1h --bytes 1MiB) ],
    qq{history_keep user=root force=no keep_s=3600 max_bytes=1048576 max_versions=0 prefix="h$_/" exclusions=""}) for 1 .. 3;
logs([qw(history purge h1/secret)], 'history_purge user=root key="h1/secret"');
logs([qw(history stop h1/ --yes)], 'history_stop user=root prefix="h1/"');
logs([qw(snapshot schedule h2/ --name s --every 1h --keep 2)], 'schedule_set user=root force=no every_s=3600 keep=2 name="s" prefix="h2/"');
logs([qw(snapshot unschedule s)], 'schedule_remove user=root force=no name="s"');
logs([qw(index create h2/ age --name by_age)], 'index_create user=root name="by_age" prefix="h2/" unique=no');
logs([qw(index remove h2/ by_age)], 'index_remove user=root name="by_age" prefix="h2/" unique=no');
logs([qw(snapshot create year-end h2/)]);
logs([qw(snapshot remove year-end)], 'snapshot_remove user=root name="year-end"');
logs([qw(--user ann snapshot create own), $forged]);
logs([qw(snapshot remove --of ann)], 'snapshot_remove user=root name="own"');
for my $kind (qw(full incremental)) {
    cairn(qw(put k), $kind);
    is((cairn('backup', "$folder/backup"))[0], 0, "a backup: $kind");
    my $events = join "\n", sort @{ events() };
    like($events, qr/^action=backup user=root snapshot="backup-\S+"$/m, 'its start is logged');
    like($events, qr/^action=backup_done user=root name=".*backup"$/m, 'and its end');
}
logs([qw(compact n1)], 'compact user=root');
logs($_) for [qw(put k v)], [qw(user list)], [qw(history list)], [qw(topology plan n1=2)];

my (undef, $port) = run_command([ qw(curl -sf -o /dev/null -w %{local_port} -H), 'Authorization: Bearer ' . token('root'),
    "127.0.0.1:$http/v1/history/stop", '-d', '{"prefix": "h3/"}' ]);
is_deeply(events(), [qq{action=history_stop user=root claim="http:127.0.0.1:$port" prefix="h3/"}], "over HTTP, the client's own address is logged");

isnt((cairn(qw(history stop none/ --yes)))[0], 0, 'a change that fails');
@credentials = ('--token-file', "$folder/ann2");
is((cairn(@$_))[0], 1, "ann may not @$_") for [qw(history stop h2/ --yes)], [qw(compact n2)], [qw(topology pause)];
is_deeply(events(), [], 'and none of these is logged');

my $logs = join '', map { $cluster->log_text($_) } $cluster->nodes;
ok(index($logs, substr token($_), 6, 16) < 0, "the token $_ is in no log") for qw(root ann ann2);
done_testing;
