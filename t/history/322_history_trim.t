#!/usr/bin/perl
# Shows that history is trimmed by age and by size, that named snapshots never are, that a
# cluster with nothing to trim proposes nothing, and that a wrong clock trims nothing.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(must fails json_of total drive iso_date);

sub rule { my ($cluster, $prefix) = @_; return (grep { $_->{prefix} eq $prefix } @{ json_of($cluster, 'history', 'list') })[0] }
sub lines { my ($prefix, $count, $value) = @_; return { input => join '', map { "$prefix$_\t$value\n" } 1 .. $count } }

# Returns when trimming has had another turn: it has removed a change that is made now.
sub let_trim {
    my ($cluster) = @_;
    must($cluster, 'history', 'keep', 'probe/', '--for', '1ms');
    must($cluster, 'mput', lines('probe/', 100, 'x'));
    wait_until('the probe to be trimmed', sub { rule($cluster, 'probe/')->{bytes} == 0 });
}

subtest 'by age and by size' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 3, shims => 1, args => [ '--partitions', '16' ]);
    must($cluster, 'history', 'keep', 'age/', '--for', '200ms');
    must($cluster, 'history', 'keep', 'age/long/', '--for', '1h');
    must($cluster, 'put', $_, 'first') for 'age/1', 'age/long/k';
    must($cluster, 'snapshot', 'create', 'kept', 'age/');
    must($cluster, 'put', 'age/1', 'second');
    my $date = iso_date(time);
    must($cluster, 'mput', lines('age/', 100, 'third'));
    must($cluster, 'put', 'age/long/k', 'third');
    wait_until('the rule to be empty', sub { rule($cluster, 'age/')->{bytes} == 0 });
    like(fails($cluster, 'get', '--at', $date, 'age/1'), qr/ERR_NO_HISTORY/, 'old versions go');
    is(must($cluster, 'get', '--at', $date, 'age/long/k'), 'first', 'unless another rule keeps them');
    is(must($cluster, 'get', '--at', 'kept', 'age/1'), 'first', 'or a snapshot');

    must($cluster, 'history', 'keep', 'size/', '--for', '1h', '--bytes', '200KiB');
    my @dates = map { must($cluster, 'put', 'size/hot', $_ x 20_000); iso_date(time) } 'a' .. 't';
    wait_until('the limit to hold', sub { rule($cluster, 'size/')->{bytes} <= 200 << 10 });
    like(fails($cluster, 'get', '--at', $dates[0], 'size/hot'), qr/ERR_NO_HISTORY/, 'beyond the size the oldest go');
    is(must($cluster, 'get', '--at', $dates[-6], 'size/hot'), 'o' x 20_000, 'one key can use the whole limit');

    must($cluster, 'put', 'elsewhere/file', 'x');
    drive($cluster, 'link', 'elsewhere/file', 'elsewhere/link');
    must($cluster, 'put', 'elsewhere/link', $_ x 100_000) for 'a' .. 'e';
    let_trim($cluster);
    is(must($cluster, 'get', '--at', $dates[-6], 'size/hot'), 'o' x 20_000, 'hard links elsewhere do not count');

    ok(wait_until('a quiet second', sub {
        my @before = map { total($cluster, $_) } 'proposals', 'requests_forwarded';
        select undef, undef, undef, 1;
        return "@before" eq join ' ', map { total($cluster, $_) } 'proposals', 'requests_forwarded';
    }), 'then the cluster is idle');

    $cluster->clock_offset(1, 86400);
    must($cluster, 'mput', lines('other/', 100, 'x'));
    wait_until('the clock to be judged', sub { $cluster->log_text(1) =~ /event=clock_wrong/ });
    let_trim($cluster);
    is(must($cluster, 'get', '--at', $date, 'age/long/k'), 'first', "one node's clock trims nothing");
};

subtest 'trimming overtakes a log' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--partitions', '16' ]);
    must($cluster, 'history', 'keep', 'o/', '--for', '1h');
    # Each partition has several pages, and the full pipe stops the command within the first.
    must($cluster, 'mput', lines('o/' . 'k' x 400, 20_000, 'x'));
    open my $log, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', bin('cairn'), '--endpoints', $cluster->endpoints,
        qw(log --all o/) or die "cairn log: $!";
    ok(scalar(<$log>), 'the log has begun');
    must($cluster, 'history', 'keep', 'o/', '--for', '1ms', '--force');
    wait_until('the rule to be empty', sub { rule($cluster, 'o/')->{bytes} == 0 });
    like(join('', grep { !/kkkk/ } <$log>), qr/trimmed while it was read/, 'it says that changes are missing');
    close $log;
    is($? >> 8, 7, 'and fails');
};

subtest 'a crash after a jump' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1,
        args => [ '--partitions', '16', '--flush-idle-ms', '60000' ]);
    must($cluster, 'history', 'keep', 'c/', '--for', '1h');
    must($cluster, 'mput', lines('c/', 50, 'x'));
    $cluster->clock_offset(1, 86400);
    must($cluster, 'put', 'c/1', 'ahead');
    $cluster->kill9(1);
    $cluster->clock_offset(1, 0);
    $cluster->start(1);
    $cluster->wait_ready;
    my $id = json_of($cluster, 'log', 'c/1', '--limit', 1)->[0]{transaction};
    is(scalar(split /\n/, must($cluster, 'scan', 'c/', '--at', $id)), 50,
        'a commit time that only one log has is not taken for the future');
};

subtest 'the only clock jumps' => sub {
    my $cluster = Cairn::Cluster->new(standalone => 1, shims => 1, args => [ '--partitions', '16' ]);
    must($cluster, 'history', 'keep', 'k', '--for', '1h');
    must($cluster, 'put', 'k', 'before');
    my $date = iso_date(time);
    let_trim($cluster);    # the node has now seen its clock right at a later date
    $cluster->clock_offset(1, 86400);
    must($cluster, 'put', 'k', 'during');
    let_trim($cluster);
    is(must($cluster, 'get', '--at', $date, 'k'), 'before', 'a jump by a day trims nothing');
    my $during = iso_date(time);
    must($cluster, 'history', 'keep', 'future', '--for', '1h');
    must($cluster, 'put', 'future', 'x');
    $cluster->clock_offset(1, 0);
    wait_until('the skew to be seen', sub { fails($cluster, 'get', '--at', $during, 'k') });
    like(fails($cluster, 'get', '--at', $during, 'k'), qr/a wrong clock .* use an earlier date, a named snapshot/,
        'dates from while it was wrong are refused');
    must($cluster, 'history', 'keep', 'future', '--for', '1ms', '--force');
    ok(wait_until('trimming', sub { rule($cluster, 'future')->{bytes} == 0 }), 'a change that is dated tomorrow ages too');
    must($cluster, 'snapshot', 'create', 'skewed');
    must($cluster, 'put', 'k', 'after');
    $cluster->stop(1);
    $cluster->start(1);
    $cluster->wait_ready;
    like(fails($cluster, 'get', '--at', $during, 'k'), qr/a wrong clock/, 'also after a restart');
    is(must($cluster, 'get', '--at', 'skewed', 'k'), 'during', 'snapshots still work');
    is(must($cluster, 'get', '--at', 'now', 'k'), 'after', 'and so does now');
};
done_testing;
