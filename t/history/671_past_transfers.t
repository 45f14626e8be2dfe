#!/usr/bin/perl
# Money moves between accounts while nodes are killed and partitions move. At random past times and
# at every named snapshot the total must be exact, through SQL and through the mount, and a second
# reading must give the same answer.
#
# An account is a row with a balance, and a directory of coins: files that contain their amount. SQL
# moves money between rows, and exchanges it for coins. The mount renames coins between directories.
#
# TIMES=1000 sets the number of random times, ROUNDS the number of faults of each kind, and SEED
# the random choices.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Cairn::Postgres;
use Cairn::Seed;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use POSIX qw(strftime);
use Test::More;
use Time::HiRes qw(time);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my ($TIMES, $ROUNDS, $SEED) = ($ENV{TIMES} // 36, $ENV{ROUNDS} // 1, test_seed);
my ($ACCOUNTS, $TOTAL) = (4, 4 * 1000 + 12 * 10);

my $cluster  = Cairn::Cluster->new(nodes => 4, args => ['--partitions', 16]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s', commit_timeout '30s'");
my $mount    = Cairn::Mount->new(source => $cluster->endpoints . '/bank', options => 'timeout=30s');
my $control  = tempdir(CLEANUP => 1);
$cluster->cairn(qw(topology pause));

mkdir $mount->path($_) or die "mkdir: $!" for 'coins', map {"coins/$_"} 1 .. $ACCOUNTS;
is($postgres->value(<<"END"), '', 'the bank is opened');
CREATE FOREIGN TABLE accounts (id int OPTIONS (key '1'), balance int) SERVER cairn
    OPTIONS (prefix 'bank/accounts/', format 'json');
CREATE FOREIGN TABLE coins (key text, value text) SERVER cairn OPTIONS (prefix 'bank/coins/');
INSERT INTO accounts SELECT i, 1000 FROM generate_series(1, $ACCOUNTS) i;
INSERT INTO coins SELECT i % $ACCOUNTS + 1 || '/' || i, '10' FROM generate_series(1, 12) i;
SELECT cairn_history_keep('bank/', '1 day');
END
my $began = time;

# --- The writers. A transfer may fail, or have an unknown outcome; the total is the same either way.

sub account { return 1 + int rand $ACCOUNTS }

sub sql_transfer {
    my ($session, $count) = @_;
    my ($from, $to, $amount) = (account(), account(), 1 + int rand 9);
    my $debit = "UPDATE accounts SET balance = balance - $amount WHERE id = $from";
    my @transfers = (
        "$debit; UPDATE accounts SET balance = balance + $amount WHERE id = $to",
        "$debit; INSERT INTO coins VALUES ('$to/c$count', '$amount')",
        "WITH spent AS (DELETE FROM coins WHERE key = (SELECT min(key) FROM coins WHERE key LIKE '$from/%') RETURNING value) "
            . "UPDATE accounts SET balance = balance + coalesce((SELECT value::int FROM spent), 0) WHERE id = $to",
    );
    return $session->ask("BEGIN; $transfers[$count % 3]; COMMIT;") !~ /ERROR/;
}

sub file_transfer {
    my ($from, $to) = map { $mount->path('coins', account()) } 1, 2;
    opendir my $directory, $from or return 0;
    my @coins = grep { !/^\./ } readdir $directory;
    my $coin  = $coins[rand @coins] // return 0;
    return $from ne $to && rename "$from/$coin", "$to/$coin";
}

# Each writer appends a byte to its file for each transfer.
sub start_writer {
    my ($name) = @_;
    my $pid = fork // die "fork: $!";
    return $pid if $pid != 0;
    my ($parent, $session) = (getppid, $name eq 'sql' ? $postgres->session : undef);
    srand $SEED + length $name;
    open my $progress, '>>', "$control/$name" or POSIX::_exit(1);
    for (my $count = 0; !-e "$control/stop" && getppid == $parent; $count++) {
        syswrite $progress, '.' if eval { $session ? sql_transfer($session, $count) : file_transfer() };
    }
    $session->close if $session;
    POSIX::_exit(0);
}
my %writers = map { $_ => start_writer($_) } 'sql', 'files';

# Lets both writers go on, and takes a snapshot meanwhile: alternately through SQL and by mkdir.
my @snapshots;
sub proceed {
    my %goal = map { $_ => (-s "$control/$_" || 0) + 10 } keys %writers;
    my $name = 's' . @snapshots;
    wait_until("snapshot $name", sub {
        @snapshots % 2 ? mkdir($mount->path('.cairn-snap', $name)) || $!{EEXIST}
                       : $postgres->value("SELECT cairn_snapshot_create('$name', 'bank/')") =~ /^$|42710/;
    }, 120);
    push @snapshots, $name;
    wait_until('transfers', sub { !grep { (-s "$control/$_" || 0) < $goal{$_} } keys %goal }, 120);
}

sub move_partition {
    my @partitions = grep { $_->{group} } @{ decode_json(($cluster->cairn(qw(partition list -o json)))[1]) };
    my $partition  = $partitions[rand @partitions];
    my %has        = map { $_->{node} => 1 } @{ $partition->{replicas} };
    my ($to)       = grep { !$has{$_} } map {"n$_"} $cluster->nodes;
    my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s partition move --wait), $partition->{group},
        $partition->{replicas}[0]{node}, $to, { timeout => 120 });
    is($exit, 0, 'a partition moves') or diag $out, $err;
}

proceed();
for (1 .. $ROUNDS) {
    move_partition();
    proceed();
    my $victim = $cluster->primary_of('bank/accounts/' . account());
    $cluster->kill9($victim);
    proceed();
    $cluster->start($victim);
    $cluster->wait_back($victim);
    proceed();
}
open my $stop, '>', "$control/stop" or die "stop: $!";
waitpid $_, 0 for values %writers;
my $ended = time;

# --- The readings. Each is a list of all accounts and coins, as "PATH=AMOUNT".

sub by_sql {
    my $list = "SELECT string_agg(item, ' ' ORDER BY item COLLATE \"C\") FROM (SELECT 'accounts/' || id || '=' || balance "
        . "FROM accounts UNION ALL SELECT 'coins/' || key || '=' || value FROM coins) AS items (item)";
    my ($exit, $out, $err) = $postgres->run(join('', map {"SET cairn.as_of = '$_'; $list;\n"} @_), timeout => 60 + @_);
    return $exit eq '0' ? split /\n/, $out : $err;
}

sub by_mount {
    my $top = $mount->path('.cairn-snap', $_[0]);
    chdir $top or return "$top: $!";
    my @items = map { "$_=" . (read_bytes($_) =~ /^(?:\{"balance": ?)?(-?\d+)/ ? $1 : 'unreadable') } glob 'accounts/* coins/*/*';
    chdir '/';
    return join ' ', sort @items;
}

sub total {
    my $sum = 0;
    $sum += $_ for $_[0] =~ /=(-?\d+)/g;
    return $sum;
}

my @times  = map { $began + rand($ended - $began) } 1 .. $TIMES;
my @points = (@snapshots, map { strftime('%Y-%m-%dT%H:%M:%S', gmtime int) . sprintf '.%06dZ', ($_ - int) * 1e6 } @times);
my @first  = by_sql(@points);
is(scalar @first, scalar @points, 'SQL reads every point') or diag @first;
is_deeply([map {"$points[$_]: $first[$_]"} grep { total($first[$_]) != $TOTAL } 0 .. $#first], [],
    "the total is exact at $TIMES random times and " . @snapshots . ' snapshots');
my %states = map { $_ => 1 } @first;
cmp_ok(scalar keys %states, '>', scalar @snapshots, 'the points show different states');

# Other replicas must give the same answers.
move_partition();
$cluster->kill9($cluster->primary_of('bank/accounts/1'));
is_deeply([by_sql(@points)], \@first, 'a second reading, after more faults, is the same');
my $directory = POSIX::getcwd();
is_deeply([map { by_mount($_) } @points], \@first, 'and so is a reading through the mount');
chdir $directory;

is($mount->unmount, 0, 'the mount ends well');
done_testing;
