#!/usr/bin/perl
# Shows that SELECT and UPDATE by key take no more round trips than with the wrapper of the latest
# release: on a plain table, on a published one, and on an imported copy.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Upgrade qw(latest_release release_of released_build);
use List::Util qw(min);
use Test::More;

my $released = released_build();
my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);

my @tables = qw(plain published imported.published);
my %statements = (
    'SELECT'            => 'SELECT n FROM %s WHERE id = 1',
    'UPDATE'            => 'UPDATE %s SET n = n + 1 WHERE id = 1',
    'SELECT in a block' => 'BEGIN; SELECT n FROM %s WHERE id = 1; COMMIT',
    'UPDATE in a block' => 'BEGIN; UPDATE %s SET n = n + 1 WHERE id = 1; COMMIT',
);

sub start_postgres {
    my ($directory) = @_;
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s'");
    is($postgres->value(join '', map({ <<SQL } qw(plain published)), <<SQL), '', "the $directory tables");
CREATE FOREIGN TABLE $_ (id int OPTIONS (key '1'), n int) SERVER cairn
    OPTIONS (prefix '$directory/$_/', format 'json', keep_fields 'true');
INSERT INTO $_ VALUES (1, 0);
SQL
SELECT FROM cairn_publish('published');
CREATE SCHEMA imported;
IMPORT FOREIGN SCHEMA $directory LIMIT TO (published) FROM SERVER cairn INTO imported;
SQL
    return $postgres;
}

# Returns the round trips of a session's first statement, and those of its next ten. Each is the least
# of three sessions, because a stall can add a retry, or a check that is due every ten seconds.
sub round_trips {
    my ($postgres, $sql) = @_;
    my $count = "SELECT 'trips', sum(round_trips) FROM cairn_connections;\n";
    my (@first, @next);
    for (1 .. 3) {
        my $output = $postgres->select->value("$sql;\n$count" . "$sql;\n" x 10 . $count);
        my ($one, $eleven) = $output =~ /^trips\|(\d+)$/mg or die "$sql: $output";
        push @first, $one;
        push @next,  $eleven - $one;
    }
    return min(@first), min(@next);
}

my $new = start_postgres('new');
my $old = do { local $ENV{BUILD} = $released; start_postgres('old') };
is($old->value("SELECT extversion FROM pg_extension WHERE extname = 'cairn_fdw'"),
    release_of(latest_release())->{extension}, 'a server has the released wrapper');

for my $table (@tables) {
    for my $name (sort keys %statements) {
        my $sql = sprintf $statements{$name}, $table;
        my @now = round_trips($new, $sql);
        my @before = round_trips($old, $sql);
        cmp_ok($now[0], '<=', $before[0], "$table, the first $name: $now[0] round trips");
        ok(10 <= $now[1] && $now[1] <= $before[1],
            "$table, the next ten: $now[1] round trips, and $before[1] in the release");
    }
}

done_testing;
