#!/usr/bin/perl
# Shows that a unique index binds the writers of two PostgreSQL servers: when they have not heard of
# it yet, while it is being created, and while nodes are killed. NAMES sets how many names each of
# the eight clients inserts, and KILLS how many nodes are killed meanwhile.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $names = $ENV{NAMES} // 150;
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'") } 1, 2;
for my $name (qw(late busy users)) {
    $_->select->value("CREATE FOREIGN TABLE $name (id int OPTIONS (key '1'), name text) SERVER cairn OPTIONS (prefix '$name/', format 'json')") for @servers;
}
my ($near, $far) = map { $_->select->session } @servers;
$_->ask("LOAD 'cairn_fdw'") for $near, $far;
my $duplicate = qr/23505: duplicate key value violates unique constraint/;

sub rows_of { return $near->ask("SELECT count(*), count(DISTINCT name) FROM $_[0]") =~ /(\d+)\|(\d+)/ }

subtest 'a server that has not heard of the index' => sub {
    my $create = sub { is($near->ask('CREATE UNIQUE INDEX late_name ON late (name)'), '', 'the other server creates the index') };
    $near->ask("INSERT INTO late VALUES (1, 'ann')");
    $far->ask("BEGIN; INSERT INTO late VALUES (2, 'ann')");
    $create->();
    like($far->ask('COMMIT'), $duplicate, 'an older transaction cannot commit a duplicate');
    $near->ask('DROP INDEX late_name');
    is($far->ask("INSERT INTO late VALUES (2, 'ann'); DELETE FROM late WHERE id = 2"), '', 'a dropped index refuses nothing');
    $far->ask("BEGIN; INSERT INTO late VALUES (3, 'bob')");
    $create->();
    is($far->ask('COMMIT'), '', 'an older transaction commits a new value');
    $near->ask('DROP INDEX late_name');
    is($far->ask("INSERT INTO late VALUES (4, 'bob') ON CONFLICT DO NOTHING RETURNING id; DELETE FROM late WHERE id = 4"), "4\n", 'a dropped index skips no row');
    $create->();
    is($far->ask("INSERT INTO late VALUES (4, 'bob') ON CONFLICT DO NOTHING RETURNING id"), '', 'a new one does');
    $near->ask('DROP INDEX late_name');
    $far->ask('SELECT FROM cairn_indexes');
    $create->();
    is($far->ask("INSERT INTO late VALUES (4, 'bob') ON CONFLICT (name) DO NOTHING RETURNING id"), '', 'and is a conflict target at once');
    is(join('|', rows_of('late')), '2|2', 'no duplicate was stored');
};

subtest 'a writer waits for one on the other server' => sub {
    my $pid = $far->ask('SELECT pg_backend_pid()') + 0;
    $near->ask("BEGIN; INSERT INTO late VALUES (5, 'cy')");
    $far->send("INSERT INTO late VALUES (6, 'cy')");
    $servers[1]->select;
    wait_until('the lock wait', sub { $servers[1]->value("SELECT wait_event FROM pg_stat_activity WHERE pid = $pid") eq 'tuple' });
    is($near->ask('COMMIT'), '', 'the first commits');
    like($far->receive, $duplicate, 'and the second is refused');
};

subtest 'a lock that is lost with its node' => sub {
    $near->ask("BEGIN; INSERT INTO late VALUES (7, 'dee')");
    $cluster->kill9($_) for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    is($far->ask("INSERT INTO late VALUES (8, 'dee')"), '', 'another writer takes the value');
    like($near->ask('COMMIT'), qr/40001|23505/, 'and the first holder cannot commit');
    is(join('|', rows_of('late')), '4|4', 'no duplicate was stored');
};

# Starts four clients on each server. Each runs the statements that `script` returns for its number,
# and the returned function gives the SQLSTATEs of all their errors.
sub start_clients {
    my ($script) = @_;
    my @clients = map {
        my $file = $cluster->folder . "/client$_.sql";
        open my $out, '>', $file or die "$file: $!";
        print $out join ";\n", "LOAD 'cairn_fdw'", $script->($_), '';
        close $out;
        $servers[ $_ % 2 ]->select;
        open my $run, '-|', "timeout 280 psql -XqAt -v VERBOSITY=sqlstate -f $file >$file.out 2>&1" or die "psql: $!";
        [ $run, "$file.out" ]
    } 0 .. 7;
    return sub {
        my %errors;
        for (@clients) {
            my ($run, $file) = @$_;
            close $run or $errors{"exit $?"}++;
            $errors{$_}++ for do { local (@ARGV, $/) = $file; <> // '' } =~ /ERROR:  (\w+)/g;
        }
        return \%errors;
    };
}

# Each client inserts a row, with one of few names, and deletes it again. Whenever CREATE UNIQUE INDEX
# succeeds, no later state may have a duplicate.
subtest 'creation beside writers' => sub {
    my $finish = start_clients(sub {
        my ($client) = @_;
        return map { ("INSERT INTO busy VALUES ($client, 'n@{[ ($_ * 7 + $client * $_) % 12 ]}')", "DELETE FROM busy WHERE id = $client") } 1 .. 15;
    });
    my ($created, $violations) = (0, 0);
    for (1 .. 5) {
        my $answer = $near->ask('CREATE UNIQUE INDEX busy_name ON busy (name)');
        like($answer, qr/^$|could not create unique index/, 'it succeeds or finds a duplicate');
        next if $answer;
        $created++;
        $violations += grep { my ($rows, $distinct) = rows_of('busy'); $rows != $distinct } 1 .. 5;
        $near->ask('DROP INDEX busy_name');
    }
    is_deeply([ grep { $_ ne '23505' } keys %{ $finish->() } ], [], 'the writers get no other error');
    is($violations, 0, "no duplicate under any of the $created indexes");
};

subtest "eight clients insert the same $names names while nodes are killed" => sub {
    is($near->ask('CREATE UNIQUE INDEX ON users (name)'), '', 'the index');
    my @endings = ('', '', ' ON CONFLICT (name) DO NOTHING', ' ON CONFLICT (name) DO UPDATE SET name = excluded.name');
    my $finish = start_clients(sub {
        my ($client) = @_;
        return map { "INSERT INTO users VALUES (@{[ $_ * 8 + $client ]}, 'name$_')$endings[$client / 2]" } 1 .. $names;
    });
    my $kills = $ENV{KILLS} // 2;
    for my $kill (1 .. $kills) {
        my $node = $kill % 3 + 1;
        wait_until('more names', sub { ((rows_of('users'))[0] // 0) >= $names * $kill / ($kills + 2) }, 200);
        $cluster->kill9($node);
        $cluster->start($node);
        $cluster->wait_ready;
    }
    my $errors = $finish->();
    note join ', ', map {"$errors->{$_} x $_"} sort keys %$errors;
    is_deeply([ grep { !/^(23505|40001)$/ } keys %$errors ], [], 'the errors are duplicates, or can be retried');
    cmp_ok($errors->{23505}, '>=', $names, 'most plain inserts are refused');
    is(join('|', rows_of('users')), "$names|$names", 'each name exists once');
    is(($cluster->cairn(qw(index check)))[0], 0, '`cairn index check` agrees');
};

done_testing;
