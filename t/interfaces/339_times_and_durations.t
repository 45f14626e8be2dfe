#!/usr/bin/perl
# Shows that every interface reads times and durations alike, in a time zone that is not UTC, and
# warns of spellings that are easily misread. t/unit/base/test_point.c has the forms themselves.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use HTTP::Tiny;
use POSIX qw(strftime);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Past;
use Cairn::Postgres;

my ($port) = free_ports(1);
my $cluster = start_cluster(nodes => 1, args => [qw(--partitions 16 --http), "127.0.0.1:$port"]);
my $folder = $cluster->folder;

# In this zone it is about noon, so the day does not change during the test.
my $east_s = (12 - (gmtime)[2]) * 3600 - 1800;
my $offset = sprintf '%s%02d:30', $east_s < 0 ? '-' : '+', abs($east_s) / 3600;
my $zone   = 'LCL' . ($offset =~ tr/+-/-+/r);
$ENV{TZ} = $zone;

# The key is "old" in the second $then, and "new" afterwards.
cairn(qw(history keep d/ --for 1d));
cairn(qw(put d/k old));
my $then = int(time) + 1;
sleep $then + 0.1 - time if time < $then + 0.1;
cairn(qw(backup), "$folder/backups");
cairn(qw(put d/k new));

sub local_text { return strftime($_[0], gmtime $then + $east_s) }
my $clock     = local_text('%H:%M:%S');
my $plain_utc = strftime('%Y-%m-%dT%H:%M:%S', gmtime $then);
my ($date)    = (run_command([ 'env', 'LC_ALL=C', 'date', '-d', "\@$then" ]))[1] =~ /(.*)/;

# Returns the exit code, standard output and standard error as one text.
sub outcome { return join '|', attempt(@_) }

subtest 'command line' => sub {
    is(outcome(qw(get d/k --at), $_), '0|old|', $_) for $clock, "\@$then", $date, local_text('%F %T LCL');
    like(outcome(qw(get d/k --at), $plain_utc), qr/\A0\|old\|cairn: warning: .* is in UTC/, 'a date without an offset');
    like(outcome(qw(get d/k --at 23:00)), qr/\A2\|\|.*"23:00".*put "yesterday" before it/, 'a time that is to come');
    like(outcome(qw(get d/k --at), $_), qr/\A7\|\|.*reaches back/s, "$_ is before the rule") for 'yesterday', 'yesterday 23:00', '1h30m';
    like(outcome(qw(get d/k --at 1M)), qr/warning: "1M": M means minutes/, 'an age of 1M');

    like(outcome(qw(put t v --ttl 1h30m)), qr/\A0\|\d+\n\|\z/, 'a TTL of 1h30m');
    like(cairn(qw(ttl t)), qr/\A5[34]\d\d\.\d+s/, 'is 5400 seconds');
    like(outcome(qw(-o json put t v --ttl 60M)), qr/\A0\|\{[^|]*\}\n\|cairn: warning: --ttl 60M: M means minutes/, 'a TTL of 60M');
    like(cairn(qw(ttl t)), qr/\A3[56]\d\d\.\d+s/, 'stays 60 minutes');
    like(outcome(qw(get t --timeout 5000)), qr/\A0\|v\|.*--timeout 5000: .* in seconds/, 'a timeout without a unit');
    is(json(qw(history keep e/ --for 1H30M))->{keep_ms}, 5400_000, 'a rule');

    my @restore = ('restore', "$folder/backups", qw(none/ --merge --at));
    my $later = strftime('%a %b %e %T %Y', gmtime $then + $east_s + 600);
    is((attempt(@restore, $_))[0], 0, "restore finds the backup at $_") for '0h0m', $later;
    is((attempt(@restore, $_))[0], 3, "but none at $_") for 'yesterday', '1h30m', $clock;
    local $ENV{TZ} = 'CET-1CEST,M3.5.0,M10.5.0/3';
    like(outcome(@restore, '2020-10-25 02:30'), qr/warning: --at .* occurred twice/, 'restore warns of a repeated local time');
    like(outcome(@restore, '2020-10-25 03:30'), qr/warning: --at .* in your time zone/, 'and of a date without an offset');
    unlike(outcome(@restore, $_), qr/warning: --at/, "but not of $_") for '2020-10-25 03:30Z', '2020-10-25 03:30 CET', '2020-10-25 02:30+01:00';
    local $ENV{TZ} = 'UTC';
    unlike(outcome(@restore, '2020-10-25 03:30'), qr/warning: --at/, 'nor where local time is UTC');
};

subtest 'cairnd' => sub {
    my @check = (bin('cairnd'), qw(--standalone --check-config --data), "$folder/unused");
    my ($exit, $out, $err) = run_command([ @check, qw(--replace-after-ms 1h30m --scrub-interval-ms 1M --keep-replaced 600 --heartbeat-ms 50) ]);
    is($exit, 0, 'accepts the durations') or diag $err;
    like($err, qr/scrub-interval-ms: '1M': M means minutes/, 'warns of 1M');
    like($err, qr/keep-replaced: '600': .* in milliseconds/, 'and of a plain number');
    unlike($err, qr/heartbeat|replace-after/, 'unless the name has the unit');
};

subtest 'HTTP' => sub {
    my $http = HTTP::Tiny->new(timeout => 60, proxy => undef, http_proxy => undef);
    my $get = sub { my $response = $http->get("http://127.0.0.1:$port/v1/kv/d/k?at=$_[0]"); "$response->{status} $response->{content}" };
    wait_until('HTTP is served', sub { $get->('now') eq '200 new' }, 60);
    is($get->($_), '200 old', $_) for "\@$then", "$clock$offset", $clock . $offset =~ s/\+/%2B/r;
    like($get->($clock), qr/\A400 .*time zone is not known here/s, 'a local time is refused');
    like($get->('yesterday'), qr/ERR_NO_HISTORY/, 'yesterday is before the rule');
    $http->put("http://127.0.0.1:$port/v1/kv/h", { content => 'v', headers => { 'Cairn-Ttl' => '1h30m' } });
    like(cairn(qw(ttl h)), qr/\A5[34]\d\d\.\d+s/, 'a TTL of 1h30m');
};

subtest 'SQL' => sub {
    local $ENV{TZ} = 'UTC';    # only the session's zone counts
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '1m30s'");
    my $sql = sub { join '|', ($postgres->run(join ";\n", "SET TimeZone = '$zone'", @_))[ 1, 2 ] };
    my $at = sub { $sql->("SET cairn.as_of = '$_[0]'", "SELECT value FROM kv WHERE key = 'd/k'") };
    is($at->($_), "old\n|", $_) for "today $clock", "$clock LCL", "\@$then", $date, local_text('%F %T');
    like($at->($plain_utc), qr/\Aold\n\|WARNING: .* is in UTC/, 'a date with a T and no offset');
    like($at->('23:00'), qr/22023.*still to come/s, 'a time that is to come');
    like($at->('23:00:00'), qr/WARNING: .* is an interval.*55C02/s, 'the text of an interval stays an age');
    like($at->('1M'), qr/WARNING: .*M means minutes/, 'an age of 1M');
    like($at->('yesterday'), qr/55C02/, 'yesterday is before the rule');

    my $option = sub { $sql->('BEGIN', "ALTER SERVER cairn OPTIONS ($_[0])", 'ROLLBACK') };
    is($option->($_), '|', $_) for "SET timeout '1e4'", "SET timeout '2 minutes'", "write_bytes_max '1.5GiB'", "write_bytes_max '64kB'";
    like($option->($_), qr/22023/, "not $_") for "SET timeout '1h1s'", "write_bytes_max '63KiB'", "write_bytes_max '4294967296'";
    like($option->("SET timeout '30'"), qr/\A\|WARNING: .* in milliseconds/, 'a timeout without a unit');
    like($option->("SET timeout '1M'"), qr/\A\|WARNING: .*M means minutes/, 'a timeout of 1M');
    like($option->("write_bytes_max '1048576'"), qr/\A\|WARNING: .* in kilobytes/, 'a size without a unit');

    like($sql->("LOAD 'cairn_fdw'", "SET cairn.asof = '10m'"), qr/42602.*reserved prefix/s, 'a misspelled setting is refused');
    like($sql->("SET cairn.asof = '10m'", 'SELECT 1 FROM kv LIMIT 0'), qr/(WARNING|ERROR): .*"cairn.asof"/, 'also before the library is loaded');
};

SKIP: {
    skip 'no /dev/fuse here', 1 if !-e '/dev/fuse';
    subtest 'mount' => sub {
        my $source = $cluster->endpoints . '/d';
        my $mount = Cairn::Mount->new(source => $source, options => 'timeout=1m30s');
        is(read_bytes($mount->path(".cairn-snap/$_/k")), 'old', $_) for $clock, "\@$then", $date;
        ok(!-e $mount->path('.cairn-snap/yesterday') && $!{ENOENT}, 'yesterday is a free name');
        ok(mkdir($mount->path('.cairn-snap/yesterday')), 'so mkdir can create that snapshot');
        is(read_bytes($mount->path('.cairn-snap/yesterday/k')), 'new', 'which can be read');
        ok(rmdir($mount->path('.cairn-snap/yesterday')), 'and removed');
        is($mount->unmount, 0, 'unmounted');

        $mount = Cairn::Mount->new(source => $source, options => "timeout=30s,at=$clock");
        is(read_bytes($mount->path('k')), 'old', '-o at');
        is($mount->unmount, 0, 'unmounted');
        my $err = (run_command([ bin('cairn-fuse'), '-f', '-o', 'timeout=1M,at=2001-01-01', $source, $mount->root ]))[2];
        like($err, qr/warning: timeout: M means minutes.*warning: at=2001-01-01: .* is in UTC/s, 'options are warned of');
    };
}

cairn(qw(snapshot create yesterday d/));
is(outcome(qw(get d/k --at yesterday)), '0|new|', 'a snapshot named yesterday wins');

done_testing;
